//! Rewinds a diverged log to the last entry that it shares with the leader, which then sends the rest as to any follower.
//!
//! This is Raft's deletion of conflicting entries, but the state machine goes back too. If the shared part is unknown, or its
//! members are, the replica deletes the whole log and [joins](crate::group::membership::joining) again. It keeps its vote.

use std::sync::Arc;

use anabranch_domain::ShardPhase;
use anabranch_store::entry::{Envelope, Position};
use anabranch_store::keys::{LogKey, RaftItem};
use anabranch_store::{Family, LogError, WriteSet};
use tokio::time::Instant;

use crate::core::log_state::LogState;
use crate::group::lifecycle::Lifecycle;
use crate::group::state::GroupState;
use crate::journal::{ReplicaHandle, recovery};
use crate::values::divergence::{Difference, Divergence, Refusal};
use crate::values::shard_start;
use crate::values::stored::encode_position;
use crate::values::types::{LeaderId, Vote};
use crate::{Journal, ShardSnapshot};

/// Rewinds the log in which `replica` has found `difference`, unless it must keep its records. Returns the answer to the request
/// of `leader`, which has had no effect.
pub(crate) async fn repair(
    group: &GroupState,
    replica: &ReplicaHandle,
    leader: LeaderId,
    difference: Difference,
) -> LogError {
    let _one_at_a_time = group.lifecycle_lock.lock().await;
    // Several requests in flight find the same difference.
    if !group.runs(replica) {
        return LogError::Reloading;
    }
    let rewound = rewind(group, leader, difference).await;
    rewound.err().unwrap_or(LogError::Reloading)
}

async fn rewind(
    group: &GroupState,
    leader: LeaderId,
    difference: Difference,
) -> Result<(), LogError> {
    let journal = &group.journal;
    let shard = journal.shard();
    let circumstances = journal.look(|replica| replica.refusal_of(leader));
    let suffix = Suffix::read(journal, difference).await?;
    let records = suffix.records;
    let is_loss_allowed =
        circumstances.has_async_durability && matches!(difference, Difference::LostTail(_));
    if records > 0 && !is_loss_allowed {
        if group.watch(|watch| watch.refusal.replace(circumstances).is_none()) {
            tracing::error!(%shard, records, "replica has committed records that its leader lacks, keeping them");
        }
        return Err(Refusal::error());
    }
    Lifecycle(group).stop_locked().await;
    let set = journal
        .with(|state| {
            // A later leader may share this log, and rely on the entries that this replica has acknowledged to it.
            let is_current =
                state.vote == Some(Vote::for_leader(leader)) && state.divergence.is_some();
            is_current.then(|| suffix.deletion(journal, state))
        })
        .flatten()
        .ok_or(LogError::Reloading)?;
    group.watch(|watch| watch.refusal = None);
    // This precedes the write, which continues if the request is cancelled.
    if records > 0 {
        let now = Instant::now().into_std();
        group.watch(|watch| watch.gave_up_records_at = Some(now));
    }
    journal.rewind(set).await?;
    tracing::warn!(%shard, records, "replica had committed entries that its leader lacks, deleted them");
    Ok(())
}

/// The entries from the difference to the end of the log.
struct Suffix {
    /// The entry before them. `None`: they are the whole log.
    last_shared: Option<Envelope>,
    records: u64,
}

impl Suffix {
    /// The caller holds the lifecycle lock, so nothing is trimmed meanwhile.
    async fn read(journal: &Arc<Journal>, difference: Difference) -> Result<Self, LogError> {
        let first = journal
            .with(LogState::first_index)
            .ok_or(LogError::Reloading)?;
        let last_shared = match difference {
            Difference::LostTail(index) | Difference::From(index) if index > first => {
                Some(envelope(journal, index - 1).await?)
            }
            _ => None,
        };
        let end = journal.entry_position().ok_or(LogError::Reloading)?;
        let first_ordinal = match last_shared {
            Some(last_shared) => last_shared.next_ordinal(),
            None if journal.with(LogState::next_index) == Some(first) => end.first_ordinal,
            None => envelope(journal, first).await?.first_ordinal,
        };
        Ok(Self {
            last_shared,
            records: end.first_ordinal.saturating_sub(first_ordinal),
        })
    }

    fn deletion(&self, journal: &Journal, state: &LogState) -> WriteSet {
        let shard = journal.shard();
        let mut set = WriteSet::new();
        Divergence::add_deletion(&mut set, shard);
        // It may be after the shared entries. The leader sends its own.
        shard_start::add_deletion(&mut set, shard);
        let snapshot = self.last_shared.and_then(|last| snapshot_at(state, &last));
        let committed = if let (Some(last), Some(snapshot)) = (self.last_shared, snapshot) {
            set.delete_range(Family::Log, LogKey::from(shard, last.position.index + 1));
            let key = journal.key(RaftItem::Snapshot);
            set.put_critical(Family::Raft, key, snapshot.encode(shard));
            snapshot.position
        } else {
            set.delete_range(Family::Log, LogKey::all(shard));
            set.delete(Family::Raft, journal.key(RaftItem::Snapshot));
            set.delete(Family::Raft, journal.key(RaftItem::Purged));
            set.put_critical(Family::Raft, journal.key(RaftItem::Joining), Vec::new());
            None
        };
        // As on a new replica, the default position commits nothing.
        let committed: Position = committed.unwrap_or_default();
        let value = encode_position(shard, committed);
        set.put_critical(Family::Raft, journal.key(RaftItem::Committed), value);
        set
    }
}

/// The state without the entries after `last`. `None` if one of them has changed the members.
fn snapshot_at(state: &LogState, last: &Envelope) -> Option<ShardSnapshot> {
    let newest = state.snapshot();
    if newest.position?.index <= last.position.index {
        return Some(newest);
    }
    if newest.membership.position?.index > last.position.index {
        return None;
    }
    Some(ShardSnapshot {
        position: Some(last.position),
        next_ordinal: last.next_ordinal(),
        last_arrival: last.time,
        phase: last.phase,
        epoch: last.epoch,
        children: if last.phase == ShardPhase::Closed {
            newest.children
        } else {
            Vec::new()
        },
        membership: newest.membership,
        cold: newest.cold,
    })
}

async fn envelope(journal: &Arc<Journal>, index: u64) -> Result<Envelope, LogError> {
    let reading = journal.clone();
    let read = journal.read_blocking(move || reading.envelope(index));
    let missing = || recovery::missing(journal.shard(), index).into();
    read.await?.ok_or_else(missing)
}
