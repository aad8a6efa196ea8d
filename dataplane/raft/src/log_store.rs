//! Implements the log storage of the Raft library over a [`Journal`].
//!
//! An append returns as soon as the store has queued it. The store's group commit, which all shards share, reports
//! its completion to the library. An entry is read from memory until it is applied.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, ControlFlow, Range, RangeBounds};
use std::sync::Arc;

use anabranch_store::entry::{Entry, EntryBuilder, EntryKind, EntryPosition, Position};
use anabranch_store::keys::{LogKey, RaftItem};
use anabranch_store::{Family, LogError, Order, StoreError, WriteSet, commit};
use bytes::Bytes;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogState as LibraryLogState, OptionalSend, RaftLogReader};

use super::{FollowerThrottle, Journal, Proposal, RepairAttempts, Types};
use crate::bootstrap::FIRST_TERM;
use crate::log_state::{LogState, entry_position_after};
use crate::membership::encoding::{decode_membership, encode_membership};
use crate::repair::LogRepair;
use crate::stored_values::{encode_position, encode_vote};
use crate::throttle::budget::{FollowerReads, Permit};
use crate::types::{LogEntry, LogId, Payload, Vote, log_id, position};

/// A message to a follower takes no more entries once it has this size.
pub(crate) const MESSAGE_TARGET_BYTES: usize = 2 << 20;

#[derive(Clone, Debug)]
pub(crate) struct LogStore {
    journal: Arc<Journal>,
    log_repair: LogRepair,
    /// The library clones this type for each follower, so this state belongs to one follower.
    throttle: FollowerReads,
}

impl LogStore {
    /// `journal` must be loaded.
    pub(crate) fn new(
        journal: Arc<Journal>,
        log_repair: LogRepair,
        follower_throttle: Arc<FollowerThrottle>,
    ) -> Self {
        Self {
            journal,
            log_repair,
            throttle: FollowerReads::new(follower_throttle),
        }
    }

    fn state<T>(&self, look: impl FnOnce(&LogState) -> T) -> T {
        self.journal
            .with(look)
            .expect("the log is loaded while its group runs")
    }

    /// Places `entry` in the log in memory. Returns its bytes for the disk.
    fn place(&self, entry: LogEntry) -> Result<Bytes, io::Error> {
        let entry_position = self.state(|state| state.entry_position);
        let builder = match entry.payload {
            EntryPayload::Blank => EntryBuilder::blank(entry_position),
            EntryPayload::Membership(membership) => {
                EntryBuilder::membership(entry_position, &encode_membership(&membership))
            }
            EntryPayload::Normal(Proposal::New(builder)) => builder,
            EntryPayload::Normal(Proposal::Read(stored)) => {
                return self.place_replicated(stored, entry_position);
            }
        };
        Ok(self.journal.place(builder, position(&entry.log_id)))
    }

    /// Adds an entry of the leader to the log in memory. Returns its bytes for the disk.
    fn place_replicated(
        &self,
        entry: Entry,
        entry_position: EntryPosition,
    ) -> Result<Bytes, io::Error> {
        let envelope = entry.envelope();
        if envelope.first_ordinal != entry_position.first_ordinal {
            return Err(io::Error::other(format!(
                "entry {} of shard {} starts at ordinal {}, expected {}",
                entry.key().index,
                self.journal.shard(),
                envelope.first_ordinal,
                entry_position.first_ordinal
            )));
        }
        let bytes = entry.to_bytes();
        // Memory and disk share this copy. So the message that contained the entry can be freed.
        let entry = entry.with_bytes(&bytes);
        self.journal.append(entry, bytes.len());
        Ok(bytes)
    }

    /// The stored value of the commit index, to be written with the next entries. A group needs it from its second
    /// replica on: from then, entries on disk may be uncommitted.
    fn commit_index_value(&self, gets_peers: bool) -> Option<Vec<u8>> {
        let committed = self.journal.with_mut(|state| {
            if gets_peers && state.committed.is_none() {
                state.committed = Some(state.applied.unwrap_or_default());
            }
            state.committed
        });
        let committed = committed.flatten()?;
        Some(encode_position(self.journal.shard(), committed))
    }

    /// Reads entries for a follower or the state machine, and repairs damaged ones. Takes no more entries once they have
    /// `target_bytes`.
    async fn read(
        &self,
        indexes: Range<u64>,
        target_bytes: usize,
    ) -> Result<Vec<LogEntry>, io::Error> {
        let mut attempts = RepairAttempts::default();
        loop {
            let is_on_disk = self.state(|state| {
                indexes.start.max(state.first_index()) < indexes.end.min(state.tail_start())
            });
            let read = if is_on_disk {
                let (journal, indexes) = (Arc::clone(&self.journal), indexes.clone());
                let read = move || read_entries(&journal, indexes, target_bytes);
                self.journal.read_blocking(read).await
            } else {
                read_entries(&self.journal, indexes.clone(), target_bytes)
            };
            match read {
                Err(error) if self.log_repair.repair_after(&error, &mut attempts).await => {}
                Err(error) => {
                    let blank = self.blank_for_lost(&indexes, &error);
                    return Ok(vec![blank.ok_or_else(|| io::Error::other(error))?]);
                }
                Ok(entries) => return Ok(entries),
            }
        }
    }

    /// At a start, the library reads the first entry only for its log ID. A single server knows that ID without the entry,
    /// because its whole log has one term. The blank entry reaches nothing else: it is applied already, and there is no follower.
    fn blank_for_lost(&self, indexes: &Range<u64>, error: &LogError) -> Option<LogEntry> {
        let index = error.damaged_entry()?.index;
        let applied = self.state(|state| state.applied)?;
        let is_known = self.log_repair.is_single_server()
            && *indexes == (index..index + 1)
            && index <= applied.index
            && applied.term == FIRST_TERM;
        is_known.then(|| LogEntry {
            log_id: log_id(Position { index, ..applied }),
            payload: Payload::Blank,
        })
    }

    async fn write(&self, set: WriteSet) -> Result<(), io::Error> {
        let written = commit(&*self.journal.store, set).await;
        written.map_err(|error| self.record_failure(&error))
    }

    fn record_failure(&self, error: &StoreError) -> io::Error {
        self.journal.record_failure(error);
        io::Error::other(error.clone())
    }

    /// The position of the last entry before `end`, and where the entry after it is placed.
    async fn end_at(&self, end: u64) -> Result<Option<(Position, EntryPosition)>, io::Error> {
        let Some(last) = end.checked_sub(1) else {
            return Ok(None);
        };
        let journal = Arc::clone(&self.journal);
        let envelope = self.journal.read_blocking(move || journal.envelope(last));
        let envelope = envelope.await.map_err(io::Error::other)?;
        Ok(envelope.map(|envelope| (envelope.position, entry_position_after(&envelope))))
    }
}

/// Blocks for the entries that are not in memory.
fn read_entries(
    journal: &Journal,
    indexes: Range<u64>,
    target_bytes: usize,
) -> Result<Vec<LogEntry>, LogError> {
    let ends = journal.with(|state| (state.first_index(), state.tail_start(), state.next_index()));
    let (first, tail_start, end) = ends.ok_or(LogError::Reloading)?;
    let (from, to) = (indexes.start.max(first), indexes.end.min(end));
    let mut message = Message {
        entries: Vec::new(),
        bytes: 0,
        target_bytes,
    };
    message.read_disk(journal, from, to.min(tail_start))?;
    for index in from.max(tail_start)..to {
        if message.is_full() {
            break;
        }
        // `None`: evicted meanwhile, so it is on disk.
        match journal
            .with(|state| state.in_tail(index).cloned())
            .flatten()
        {
            Some(entry) => message.push(library_entry(entry)?),
            None => message.read_disk(journal, index, index + 1)?,
        }
    }
    Ok(message.entries)
}

/// The entries of one read.
struct Message {
    entries: Vec<LogEntry>,
    bytes: usize,
    target_bytes: usize,
}

impl Message {
    fn push(&mut self, entry: LogEntry) {
        self.bytes += payload_bytes(&entry);
        self.entries.push(entry);
    }

    fn is_full(&self) -> bool {
        self.bytes >= self.target_bytes
    }

    fn read_disk(&mut self, journal: &Journal, from: u64, to: u64) -> Result<(), LogError> {
        if from >= to {
            return Ok(());
        }
        let mut decoded = Ok(());
        let mut visit = |key: &[u8], value: Bytes| {
            decoded = decode(key, &value).map(|entry| self.push(entry));
            if decoded.is_err() || self.is_full() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        let range = LogKey::between(journal.shard(), from, to);
        let store = &journal.store;
        store.scan(Family::Log, &range, Order::Forward, &mut visit)?;
        decoded
    }
}

fn payload_bytes(entry: &LogEntry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(Proposal::Read(stored)) => stored.payload().len(),
        _ => 0,
    }
}

fn decode(key: &[u8], value: &Bytes) -> Result<LogEntry, LogError> {
    library_entry(Entry::decode(LogKey::decode(key)?, value)?)
}

fn library_entry(entry: Entry) -> Result<LogEntry, LogError> {
    let log_id = log_id(entry.envelope().position);
    let payload = match entry.envelope().kind {
        EntryKind::Blank => Payload::Blank,
        EntryKind::Membership => {
            let membership = decode_membership(entry.payload());
            let damaged = || LogError::DamagedValue("invalid membership entry".to_owned());
            Payload::Membership(membership.ok_or_else(damaged)?)
        }
        EntryKind::Append | EntryKind::Close | EntryKind::Activate => {
            Payload::Normal(Proposal::Read(entry))
        }
    };
    Ok(LogEntry { log_id, payload })
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<LogEntry>, io::Error> {
        let from = match range.start_bound() {
            Bound::Included(from) => *from,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(to) => *to,
            Bound::Unbounded => u64::MAX,
        };
        self.read(from..to, usize::MAX).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.state(|state| state.vote))
    }

    /// Limits the size of each message to a follower, and the rate at which a lagging follower is sent old entries.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<LogEntry>, io::Error> {
        let is_lagging = start < self.state(LogState::tail_start);
        let permit = if is_lagging {
            self.throttle.acquire(&self.journal).await
        } else {
            self.throttle.reset();
            Permit::Free
        };
        let entries = self.read(start..end, MESSAGE_TARGET_BYTES).await?;
        if permit == Permit::Charged {
            let bytes: usize = entries.iter().map(payload_bytes).sum();
            self.throttle.charge(bytes as u64);
        }
        Ok(entries)
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LibraryLogState<Types>, io::Error> {
        Ok(self.state(|state| LibraryLogState {
            last_purged_log_id: state.purged.map(log_id),
            last_log_id: state.last.map(log_id),
        }))
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let mut set = WriteSet::new();
        set.put_critical(
            Family::Raft,
            self.journal.key(RaftItem::Vote),
            encode_vote(self.journal.shard(), vote),
        );
        self.write(set).await?;
        self.journal.with_mut(|state| state.vote = Some(*vote));
        Ok(())
    }

    /// Kept in memory: it is written with the next entries. After a restart with an older value, the next leader
    /// sends the newer one.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let committed = committed.as_ref().map(position);
        self.journal.with_mut(|state| {
            if state.committed.is_some() {
                state.committed = state.committed.max(committed);
            }
        });
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let committed = self.state(|state| state.committed);
        Ok(committed
            .filter(|committed| *committed != Position::default())
            .map(log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut set = WriteSet::new();
        let (mut gets_peers, mut last) = (false, None);
        for entry in entries {
            last = Some(entry.log_id.index);
            if let EntryPayload::Membership(membership) = &entry.payload {
                gets_peers |= membership.nodes().count() > 1;
            }
            let key = LogKey::new(self.journal.shard(), entry.log_id.index);
            // Critical: the shard has already checked the free space, and a refused write would leave a gap in the log.
            set.put_critical(Family::Log, key.encode(), self.place(entry)?);
        }
        if let Some(committed) = self.commit_index_value(gets_peers) {
            set.put_critical(
                Family::Raft,
                self.journal.key(RaftItem::Committed),
                committed,
            );
        }
        if self.journal.has_async_durability() {
            set.allow_async_durability();
        }
        let in_flight = self.journal.in_flight.begin();
        let this = self.clone();
        let done = move |written: Result<(), StoreError>| {
            if let (Some(last), Ok(())) = (last, &written) {
                this.journal
                    .with_mut(|state| state.note_stored_through(last));
            }
            callback.io_completed(written.map_err(|error| this.record_failure(&error)));
            drop(in_flight);
        };
        self.journal.store.submit(set, Box::new(done));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let end = last.map_or(0, |last| last.index + 1);
        if end >= self.state(LogState::next_index) {
            return Ok(());
        }
        let mut set = WriteSet::new();
        set.delete_range(Family::Log, LogKey::from(self.journal.shard(), end));
        let kept = self.end_at(end).await?;
        self.write(set).await?;
        let initial_state = LogState::uninitialized(self.journal.initial_state()).entry_position;
        self.journal.with_mut(|state| {
            // If no entry is left after the trimmed ones, the applied state defines where the next entry is placed.
            let trimmed = state.purged.map(|_| state.applied_entry_position());
            let entry_position = kept.map(|(_, entry_position)| entry_position).or(trimmed);
            let entry_position = entry_position.unwrap_or(initial_state);
            state.truncate(
                kept.map(|(position, _)| position).or(state.purged),
                entry_position,
            );
        });
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let purged = self.journal.purge_through(position(&log_id)).await;
        purged.map_err(|error| self.record_failure(&error))
    }
}

#[cfg(test)]
#[path = "log_store_test.rs"]
mod log_store_test;
