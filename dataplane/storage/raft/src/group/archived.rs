//! Writes the Raft state of a closed shard whose entries are only in the bucket: a group of one voter with an empty, trimmed log.

use std::collections::BTreeMap;

use anabranch_domain::ShardPhase;
use anabranch_domain::tiering::ShardEnd;
use anabranch_store::entry::Position;
use anabranch_store::keys::RaftItem;
use anabranch_store::{Family, LogError, WriteSet, commit};

use crate::ShardSnapshot;
use crate::core::log_state::LogState;
use crate::group::bootstrap::FIRST_TERM;
use crate::group::state::GroupState;
use crate::values::members::{Host, Membership, StoredMembership, invalid_replicas};
use crate::values::stored::{encode_initial_state, encode_position, encode_vote};
use crate::values::types::Vote;

pub(crate) async fn adopt(group: &GroupState, end: &ShardEnd) -> Result<(), LogError> {
    let _one_at_a_time = group.lifecycle_lock.lock().await;
    let journal = &group.journal;
    let shard = group.journal.shard();
    let node = group.settings.node;
    group.load().await?;
    if journal.with(LogState::is_uninitialized) != Some(true) {
        let known = journal.high_watermark().ok_or(LogError::Reloading)?;
        if known.phase == ShardPhase::Closed && known.next_ordinal == end.next_ordinal {
            return Ok(());
        }
        return Err(LogError::Raft(format!(
            "shard {shard} cannot be restored, because this volume has another log of it"
        )));
    }
    let last = Position {
        term: FIRST_TERM,
        leader: node,
        index: end.end_index.saturating_sub(1),
    };
    let host = Host(
        group
            .settings
            .peers
            .as_ref()
            .map(|peers| peers.pod().clone()),
    );
    let members = Membership::of_voters(BTreeMap::from([(node, host)]));
    let snapshot = ShardSnapshot {
        position: Some(last),
        next_ordinal: end.next_ordinal,
        last_arrival: end.last_arrival,
        phase: ShardPhase::Closed,
        epoch: end.epoch,
        children: end.children.clone(),
        membership: StoredMembership {
            position: Some(last),
            members: members.ok_or_else(invalid_replicas)?,
        },
        cold: end.cold_range(),
    };
    let initial_state = encode_initial_state(shard, journal.initial_state(), node);
    let vote = encode_vote(shard, &Vote::new_committed(FIRST_TERM, node));
    let mut set = WriteSet::new();
    for (item, bytes) in [
        (RaftItem::InitialState, initial_state),
        (RaftItem::Vote, vote),
        (RaftItem::Purged, encode_position(shard, last)),
        (RaftItem::Snapshot, snapshot.encode(shard)),
    ] {
        set.put_critical(Family::Raft, journal.key(item), bytes);
    }
    commit(&**journal.store(), set).await?;
    journal.unload();
    group.load().await
}
