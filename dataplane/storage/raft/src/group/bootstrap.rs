//! Writes the initial state of a new group: its vote, its membership and its first entry.
//!
//! They are the same on the disk of every initial member. So the group has a leader from its first message on, and a
//! group with one voter never holds an election.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use anabranch_domain::Bootstrap;
use anabranch_store::entry::{EntryBuilder, Position};
use anabranch_store::keys::{LogKey, RaftItem};
use anabranch_store::{Family, LogError, WriteSet, commit};

use crate::ShardSnapshot;
use crate::group::membership::joining;
use crate::group::state::GroupState;
use crate::values::members::{Host, Membership, StoredMembership, hosts, invalid_replicas};
use crate::values::membership_encoding::encode_membership;
use crate::values::stored::{encode_initial_state, encode_position, encode_vote};
use crate::values::types::Vote;

/// The term of the initial leader. There is no election before it.
pub(crate) const FIRST_TERM: u64 = 1;

/// Writes the initial state of `group`, whose log is loaded and empty.
pub(crate) async fn bootstrap(group: &GroupState) -> Result<(), LogError> {
    let journal = &group.journal;
    let shard = journal.shard();
    let node = group.settings.node;
    let (voters, leader) = match &group.bootstrap {
        Bootstrap::JoinExisting => return joining::begin(group).await,
        Bootstrap::SingleVoter => (BTreeMap::from([(node, Host::default())]), node),
        Bootstrap::InitialMembers(replicas) => {
            let leader = replicas.first().map_or(node, |first| first.node);
            (hosts(replicas), leader)
        }
    };
    let has_peers = voters.len() > 1;
    let first = Position {
        term: FIRST_TERM,
        leader,
        index: 0,
    };
    let vote = Vote::new_committed(FIRST_TERM, leader);
    let membership = Membership::of_voters(voters).ok_or_else(invalid_replicas)?;
    let entry_position = journal.entry_position().expect("the log is loaded");
    let builder = EntryBuilder::membership(entry_position, &encode_membership(&membership));
    let (entry, bytes) = builder.place_as_entry(shard, first);
    let snapshot = ShardSnapshot {
        position: Some(first),
        next_ordinal: entry_position.first_ordinal,
        last_arrival: entry_position.time,
        phase: entry_position.phase,
        epoch: entry_position.epoch,
        children: Vec::new(),
        membership: StoredMembership {
            position: Some(first),
            members: membership,
        },
        cold: None,
    };
    let mut set = WriteSet::new();
    let mut put = |item, bytes: Vec<u8>| {
        set.put_critical(Family::Raft, journal.key(item), bytes);
    };
    put(
        RaftItem::InitialState,
        encode_initial_state(shard, journal.initial_state(), node),
    );
    put(RaftItem::Vote, encode_vote(shard, &vote));
    put(RaftItem::Snapshot, snapshot.encode(shard));
    if has_peers {
        put(RaftItem::Committed, encode_position(shard, first));
    }
    set.put_critical(Family::Log, LogKey::new(shard, 0).encode(), bytes);
    commit(&**journal.store(), set).await?;
    journal.with_mut(|state| {
        state.vote = Some(vote);
        state.append(entry);
        state.note_stored_through(0);
        state.applied = Some(first);
        state.committed = has_peers.then_some(first);
        state.membership = snapshot.membership;
    });
    // A new replica has lost nothing, so the initial leader leads without an election.
    let is_new = !group.may_have_run.load(Ordering::Acquire);
    group.is_cleanly_stopped.store(is_new, Ordering::Release);
    Ok(())
}
