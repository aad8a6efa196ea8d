//! Implements the state machine of the Raft library over a [`Journal`]. The state is a few integers.
//!
//! A snapshot contains these integers at the *start* of the trimmed log, not at its end. The log is the data, so a
//! replica that installs a snapshot still receives every record after it as log entries.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_domain::{ShardCommand, ShardUid};
use anabranch_store::entry::{Activate, Close, Entry, EntryKind, tokens};
use anabranch_store::keys::{LogKey, RaftItem};
use anabranch_store::{Family, WriteSet, commit};
use futures_util::{Stream, StreamExt};
use openraft::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot};

use super::{Journal, Outcome, Proposal, ShardSnapshot, SnapshotBytes, Types};
use crate::log_state::LogState;
use crate::stored_values::encode_position;
use crate::types::{LogEntry, LogId, StoredMembership, log_id, position};

#[derive(Clone, Debug)]
pub struct StateMachine {
    journal: Arc<Journal>,
    /// The last snapshot that was built, shared with the builder.
    built: Arc<Mutex<Option<ShardSnapshot>>>,
}

impl StateMachine {
    /// `journal` must be loaded.
    pub fn new(journal: Arc<Journal>) -> Self {
        Self {
            journal,
            built: Arc::default(),
        }
    }

    fn built(&self) -> MutexGuard<'_, Option<ShardSnapshot>> {
        self.built.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn state<T>(&self, change: impl FnOnce(&mut LogState) -> T) -> T {
        self.journal
            .with_mut(change)
            .expect("the log is loaded while its group runs")
    }

    /// Writes a snapshot of the applied state. The store writes later entries after it, so a restart never finds them
    /// without it.
    fn save_snapshot(&self) {
        let snapshot = self.state(|state| state.snapshot());
        let mut set = WriteSet::new();
        let bytes = snapshot.encode(self.journal.shard());
        set.put_critical(Family::Raft, self.journal.key(RaftItem::Snapshot), bytes);
        let (journal, in_flight) = (self.journal.clone(), self.journal.in_flight.begin());
        let done = move |written: Result<(), _>| {
            if let Err(error) = written {
                journal.record_failure(&error);
            }
            drop(in_flight);
        };
        self.journal.store.submit(set, Box::new(done));
    }

    fn apply_one(&self, entry: LogEntry) -> Result<Outcome, io::Error> {
        let at = position(&entry.log_id);
        let applied = match entry.payload {
            EntryPayload::Blank => self.journal.apply(at, None, &ShardCommand::Blank),
            EntryPayload::Membership(membership) => {
                let stored = StoredMembership::new(Some(entry.log_id), membership);
                self.state(|state| state.membership = stored);
                let applied = self.journal.apply(at, None, &ShardCommand::Blank);
                self.save_snapshot();
                applied
            }
            EntryPayload::Normal(Proposal::Read(stored)) => {
                let command = command(&stored)?;
                let applied = self.journal.apply(at, Some(stored.envelope()), &command);
                // Headers do not contain the children. With peers, other entries may follow the close, so a snapshot
                // keeps them.
                if stored.envelope().kind == EntryKind::Close
                    && self.state(|state| state.committed.is_some())
                {
                    self.save_snapshot();
                }
                applied
            }
            EntryPayload::Normal(Proposal::New(_)) => {
                return Err(io::Error::other(
                    "the entry to apply was not read from the log",
                ));
            }
        };
        Ok(Outcome { applied })
    }
}

fn command(entry: &Entry) -> Result<ShardCommand, io::Error> {
    let envelope = entry.envelope();
    Ok(match envelope.kind {
        EntryKind::Append => {
            let tokens = tokens(entry).map_err(io::Error::other)?;
            ShardCommand::Append {
                first_ordinal: envelope.first_ordinal,
                arrival: envelope.time,
                record_count: envelope.record_count,
                runs: tokens.clone().runs().collect(),
                tokens: tokens.collect(),
            }
        }
        EntryKind::Close => {
            let Close { epoch, children } = Close::decode(entry).map_err(io::Error::other)?;
            ShardCommand::Close { epoch, children }
        }
        EntryKind::Activate => {
            let Activate { epoch } = Activate::decode(entry).map_err(io::Error::other)?;
            ShardCommand::Activate { epoch }
        }
        EntryKind::Blank | EntryKind::Membership => ShardCommand::Blank,
    })
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotBytes;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok(self.state(|state| (state.applied.map(log_id), state.membership.clone())))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let outcome = self.apply_one(entry)?;
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMetaOf<Types>,
        snapshot: SnapshotBytes,
    ) -> Result<(), io::Error> {
        let shard = self.journal.shard();
        let decoded = ShardSnapshot::decode(shard, &snapshot.0).map_err(io::Error::other)?;
        let mut set = WriteSet::new();
        let purged = decoded.position.unwrap_or_default();
        set.put_critical(
            Family::Raft,
            self.journal.key(RaftItem::Snapshot),
            snapshot.0.clone(),
        );
        set.put_critical(
            Family::Raft,
            self.journal.key(RaftItem::Purged),
            encode_position(shard, purged),
        );
        set.put_critical(
            Family::Raft,
            self.journal.key(RaftItem::Committed),
            encode_position(shard, purged),
        );
        set.delete_range(Family::Log, LogKey::between(shard, 0, purged.index + 1));
        commit(&*self.journal.store, set)
            .await
            .map_err(io::Error::other)?;
        self.journal.install(&decoded);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<Types, SnapshotBytes>>, io::Error> {
        let trimmed = self.journal.trimmed_snapshot().map_err(io::Error::other)?;
        let built = self.built().clone();
        // Trimming a stopped group builds no snapshot, so the log may start later than the last one that was built.
        let snapshot = trimmed
            .into_iter()
            .chain(built)
            .max_by_key(|snapshot| snapshot.position);
        Ok(snapshot.map(|snapshot| library_snapshot(self.journal.shard(), &snapshot)))
    }
}

fn library_snapshot(shard: ShardUid, snapshot: &ShardSnapshot) -> SnapshotOf<Types, SnapshotBytes> {
    let meta = SnapshotMetaOf::<Types> {
        last_log_id: snapshot.position.map(log_id),
        last_membership: snapshot.membership.clone(),
    };
    Snapshot {
        meta,
        snapshot: SnapshotBytes(snapshot.encode(shard)),
    }
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    type SnapshotData = SnapshotBytes;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<Types, SnapshotBytes>, io::Error> {
        let snapshot = self.journal.snapshot_to_trim().map_err(io::Error::other)?;
        *self.built() = Some(snapshot.clone());
        Ok(library_snapshot(self.journal.shard(), &snapshot))
    }
}
