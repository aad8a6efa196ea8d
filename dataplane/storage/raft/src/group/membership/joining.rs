//! Keeps a replica that joins an existing group out of elections until it has caught up.
//!
//! Its log is filled from the front, and it adopts each voter set that it finds there. One of these may
//! contain this replica itself: a disk that had the shard before, was removed and comes back has the same node id. A
//! half-filled log may even name this replica as the only voter. It would then elect itself, and entries that the
//! others acknowledged since would be lost. It must not vote either, because it no longer knows its earlier votes.
//!
//! **Invariant:** while [`RaftItem::Joining`] is on disk, this replica neither votes, campaigns nor reports a voter
//! set. The marker is written before the first entry. It is deleted once this replica has applied everything that a
//! leader, in its own term, reported as committed. This includes all entries that were committed before the replica
//! was added, and so the voter sets without it. (Ongaro, *Consensus: Bridging Theory and Practice*, §4: server ids
//! are never reused, or servers keep their disks.)

use std::time::Duration;

use anabranch_domain::ReplicaId;
use anabranch_store::entry::Position;
use anabranch_store::keys::RaftItem;
use anabranch_store::{Family, LogError, WriteSet, commit};
use tokio::time::{Instant, timeout, timeout_at};

use crate::core::log_state::LogState;
use crate::group::state::GroupState;
use crate::values::messages;
use crate::values::proto::response::Answer;
use crate::values::types::{LeaderId, Vote};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the loop may take to apply entries that are committed and on disk.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Marks this replica as joining. Called before anything of the group is on disk.
pub(crate) async fn begin(group: &GroupState) -> Result<(), LogError> {
    let journal = &group.journal;
    let mut set = WriteSet::new();
    set.put_critical(Family::Raft, journal.key(RaftItem::Joining), Vec::new());
    commit(&**journal.store(), set).await?;
    journal.with_mut(|state| state.is_joining = true);
    Ok(())
}

/// Ends the joining if this replica has everything up to `committed`, the commit index of `leader`.
/// Called after each message with entries.
pub(crate) async fn finish_if_caught_up(
    group: &GroupState,
    leader: LeaderId,
    committed: Option<Position>,
) -> Result<(), LogError> {
    let journal = &group.journal;
    // A leader that has not committed an entry of its own term may not know the newest commit index.
    let Some(committed) = committed.filter(|at| LeaderId::of(*at) == leader) else {
        return Ok(());
    };
    let is_reached = |at: Option<Position>| at.is_some_and(|at| at.index >= committed.index);
    let has_all = journal.with(|state| state.is_joining && is_reached(state.last));
    if has_all != Some(true) {
        return Ok(());
    }
    let deadline = Instant::now() + APPLY_TIMEOUT;
    loop {
        let applied_end = journal
            .with(LogState::visible_end)
            .ok_or(LogError::Reloading)?;
        if applied_end > committed.index {
            break;
        }
        if timeout_at(deadline, journal.wait_past(applied_end))
            .await
            .is_err()
        {
            // The leader then sends the message again.
            return Err(LogError::Raft(format!(
                "not applied within {APPLY_TIMEOUT:?}"
            )));
        }
    }
    let mut set = WriteSet::new();
    set.delete(Family::Raft, journal.key(RaftItem::Joining));
    commit(&**journal.store(), set).await?;
    journal.with_mut(|state| state.is_joining = false);
    tracing::info!(shard = %journal.shard(), index = committed.index, "replica joined");
    Ok(())
}

/// What a replica reports about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JoinState {
    /// The replica must not become a voter yet: a majority would count it, but it would not vote.
    Joining,
    Joined,
    /// The replica has not answered.
    Unknown,
}

pub(super) async fn state_of(group: &GroupState, replica: &ReplicaId) -> JoinState {
    let Some(peers) = &group.settings.peers else {
        return JoinState::Unknown;
    };
    // Term 0 can win no election: only `is_joining` in the answer matters.
    let vote = Vote::new(0, replica.node);
    let call = messages::pre_vote_to_proto(vote, None);
    let request = messages::request(group.journal.shard(), replica.node, call);
    let answer = timeout(ANSWER_TIMEOUT, peers.link(&replica.pod).call(request)).await;
    match answer {
        Ok(Ok(Answer::Voted(voted))) if voted.is_joining => JoinState::Joining,
        Ok(Ok(Answer::Voted(_))) => JoinState::Joined,
        _ => JoinState::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use anabranch_domain::Bootstrap;
    use anabranch_store::MemoryStore;

    use super::*;
    use crate::ShardLimits;
    use crate::replica_test::{group, replicas};

    #[tokio::test]
    async fn a_joining_replica_does_not_vote() {
        let replicas = replicas(Arc::new(MemoryStore::new()), ShardLimits::default());
        let group = group(&replicas, 42, Bootstrap::JoinExisting);
        let candidate = |node| messages::RequestVote {
            vote: Vote::new(5, node),
            last: None,
            is_transfer: false,
        };
        let gets_vote = async |node| {
            let answer = group.receiver().vote(candidate(node)).await;
            answer.expect("the group runs").is_granted
        };
        let answer = group
            .receiver()
            .pre_vote(candidate(8))
            .await
            .expect("the group runs");
        assert_eq!((answer.is_granted, answer.leader), (false, None));
        assert!(!gets_vote(8).await);
        group.journal().with_mut(|state| state.is_joining = false);
        let answer = group
            .receiver()
            .pre_vote(candidate(9))
            .await
            .expect("the group runs");
        assert_eq!((answer.is_granted, answer.leader), (true, None));
        assert!(gets_vote(9).await);
        assert!(!gets_vote(8).await, "it has one vote per term");
        group.end().await;
    }
}
