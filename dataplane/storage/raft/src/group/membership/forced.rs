//! Forces this replica to be the only voter of a group whose majority is permanently lost. This bypasses Raft: entries that
//! existed only on the lost replicas are gone, although they were committed.
//!
//! **Invariant:** the new membership and the end of the shard are one write. So no record gets the ordinal of a lost one.

use anabranch_domain::{ReplicaId, ShardPhase};
use anabranch_store::entry::{Activate, Close, EntryBuilder, Position};
use anabranch_store::keys::{LogKey, RaftItem};
use anabranch_store::{Family, LogError, WriteSet, commit};

use crate::ShardSnapshot;
use crate::core::log_state::LogState;
use crate::group::bootstrap::bootstrap;
use crate::group::state::GroupState;
use crate::values::divergence::Divergence;
use crate::values::members::{Membership, StoredMembership, hosts, invalid_replicas};
use crate::values::membership_encoding::encode_membership;
use crate::values::stored::{encode_position, encode_vote};
use crate::values::types::Vote;

/// Commits the whole log of `group`, then a membership of `own`, then `close`. The group has never been started.
pub(crate) async fn force_leader(
    group: &GroupState,
    own: &ReplicaId,
    close: Option<Close>,
) -> Result<(), LogError> {
    let _one_at_a_time = group.lifecycle_lock.lock().await;
    let journal = &group.journal;
    let shard = group.journal.shard();
    group.load().await?;
    if journal.with(LogState::is_uninitialized) == Some(true) {
        bootstrap(group).await?;
    }
    let end = journal.with(|state| {
        let voted = state.vote.map_or(0, |vote| vote.leader.term);
        let first = Position {
            term: voted.max(state.last.map_or(0, |last| last.term)) + 1,
            leader: own.node,
            index: state.next_index(),
        };
        (first, state.entry_position, state.shard.children.clone())
    });
    let (first, mut at, mut children) = end.ok_or(LogError::Reloading)?;
    let membership =
        Membership::of_voters(hosts(std::slice::from_ref(own))).ok_or_else(invalid_replicas)?;
    let mut entries = vec![EntryBuilder::membership(
        at,
        &encode_membership(&membership),
    )];
    if let Some(close) = close {
        if at.phase == ShardPhase::AwaitingActivation {
            at.phase = ShardPhase::Open;
            entries.push(EntryBuilder::activate(at, Activate { epoch: at.epoch }));
        }
        if at.phase == ShardPhase::Open {
            at.phase = ShardPhase::Closed;
            at.epoch = at.epoch.max(close.epoch);
            let close = Close {
                epoch: at.epoch,
                children: close.children.clone(),
            };
            entries.push(EntryBuilder::close(at, &close));
        }
        // Also if the log has a close that this replica has not applied.
        if children.is_empty() {
            children = close.children;
        }
    }
    let mut set = WriteSet::new();
    let mut last = first;
    for (index, entry) in (first.index..).zip(entries) {
        last.index = index;
        let key = LogKey::new(shard, index).encode();
        set.put_critical(Family::Log, key, entry.place(shard, last));
    }
    let snapshot = ShardSnapshot {
        position: Some(last),
        next_ordinal: at.first_ordinal,
        last_arrival: at.time,
        phase: at.phase,
        epoch: at.epoch,
        children,
        membership: StoredMembership {
            position: Some(first),
            members: membership,
        },
        cold: journal.cold_range(),
    };
    let vote = Vote::new_committed(first.term, own.node);
    for (item, bytes) in [
        (RaftItem::Vote, encode_vote(shard, &vote)),
        (RaftItem::Snapshot, snapshot.encode(shard)),
        (RaftItem::Committed, encode_position(shard, last)),
    ] {
        set.put_critical(Family::Raft, journal.key(item), bytes);
    }
    Divergence::add_deletion(&mut set, shard);
    Ok(commit(&**journal.store(), set).await?)
}
