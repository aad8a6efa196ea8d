//! Changes the replicas of a running group. A new replica joins as a learner and becomes a voter once it has the log.
//! The same joint consensus removes the old replica. The leader is never removed: it transfers its leadership first.
//!
//! Each call does the next step and returns whether the change is complete. So the caller may disappear at any time,
//! and another one may continue. **Invariant:** a group goes from one voter set to the next through joint
//! consensus, so any two majorities overlap at every moment.

mod first_snapshot;
pub(crate) mod forced;
pub(crate) mod joining;

use std::collections::BTreeSet;
use std::time::Duration;

use anabranch_domain::ReplicaId;
use anabranch_store::LogError;
use tokio::time::Instant;

pub use self::first_snapshot::InBucket;
use self::joining::JoinState;
use crate::core::consensus::{ChangeRefused, Consensus};
use crate::group::leadership_transfer::LeadershipTransfer;
use crate::group::lifecycle::Lifecycle;
use crate::group::running::Running;
use crate::group::state::GroupState;
use crate::values::members::{Host, Membership, invalid_replicas};

/// How long a majority may take to commit a membership.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// The membership changes of one group. See the [module](self).
#[derive(Clone, Copy)]
pub struct MembershipChange<'a>(pub(crate) &'a GroupState);

impl MembershipChange<'_> {
    /// Does the next step towards the replicas `desired`. Returns whether the change is complete.
    ///
    /// `in_bucket` finds the entries that a new replica need not copy. Only a step that adds a learner awaits it.
    pub async fn step(
        self,
        desired: &[ReplicaId],
        in_bucket: impl Future<Output = Option<InBucket>>,
    ) -> Result<bool, LogError> {
        if desired.is_empty() {
            let reason = "a shard needs at least one replica";
            return Err(LogError::InvalidReplicas(reason.to_owned()));
        }
        let running = self.lead().await?;
        let (voters, members, is_joint, is_committed) = running.replica.look(|replica| {
            let members = replica.members();
            let is_committed = replica.is_membership_applied();
            let nodes: BTreeSet<u64> = members.hosts().keys().copied().collect();
            (members.voters(), nodes, members.is_joint(), is_committed)
        })?;
        let ids: BTreeSet<u64> = desired.iter().map(|it| it.node).collect();
        if voters == ids && members == ids && !is_joint {
            // Until the commit, the others may have only the joint membership, which needs the old majority too.
            return Ok(is_committed);
        }
        if let Some(new) = desired.iter().find(|it| !members.contains(&it.node)) {
            self.add_learner(new, in_bucket).await?;
            return Ok(false);
        }
        for replica in desired.iter().filter(|it| !voters.contains(&it.node)) {
            if joining::state_of(self.0, replica).await != JoinState::Joined {
                return Ok(false);
            }
        }
        let learners = ids.difference(&voters).copied().collect();
        if !running.are_caught_up(&learners).await {
            return Ok(false);
        }
        let own = self.0.settings.node;
        let matched = |node: &&u64| running.replica.look(|replica| replica.matched(**node)).ok();
        if !ids.contains(&own)
            && let Some(&target) = ids.intersection(&voters).max_by_key(matched)
        {
            // The others would follow a removed leader until its log is deleted, and then have no leader. So a voter that
            // stays leads first, and makes the change. If this replica voted beside its successor, a zone could have half
            // of the votes.
            LeadershipTransfer(self.0).to(target).await?;
            return Ok(false);
        }
        let next = ids.into_iter().chain([own]).collect();
        commit(&running, |members| members.towards(&next)).await?;
        if running
            .replica
            .look(|replica| replica.members().is_joint())?
        {
            commit(&running, |members| members.towards(&next)).await?;
        }
        Ok(false)
    }

    async fn lead(self) -> Result<Running, LogError> {
        Lifecycle(self.0).start().await?;
        self.0.running().ok_or(LogError::Reloading)
    }

    async fn add_learner(
        self,
        new: &ReplicaId,
        in_bucket: impl Future<Output = Option<InBucket>>,
    ) -> Result<(), LogError> {
        match joining::state_of(self.0, new).await {
            JoinState::Joining => {
                if let Some(in_bucket) = in_bucket.await
                    && let Some(leader) = self.lead().await?.leader
                {
                    first_snapshot::send(self.0, leader, new, in_bucket).await;
                }
            }
            // A former voter keeps its log.
            JoinState::Joined => {}
            // As a learner, the replica would get the whole log once it answers.
            JoinState::Unknown => {
                let reason = format!("the new replica on {} does not answer the leader", new.pod);
                return Err(LogError::Raft(reason));
            }
        }
        // An idle group may have stopped during the waits for the bucket and the replica.
        let running = self.lead().await?;
        let host = Host(Some(new.pod.clone()));
        commit(&running, |members| members.with_learner(new.node, host)).await
    }
}

/// Proposes the membership that `change` makes of the newest one, and waits until it is applied.
async fn commit(
    running: &Running,
    change: impl FnOnce(&Membership) -> Option<Membership>,
) -> Result<(), LogError> {
    let not_leader = || LogError::NotLeader { leader: None };
    let replica = &running.replica;
    let leader = running.leader.ok_or_else(not_leader)?;
    match replica.try_change(|replica| replica.propose_members(leader, change))? {
        Ok(()) => {}
        Err(ChangeRefused::NotLeading) => return Err(not_leader()),
        Err(ChangeRefused::Invalid) => return Err(invalid_replicas()),
        Err(refused @ ChangeRefused::InProgress) => {
            return Err(LogError::Raft(refused.to_string()));
        }
    }
    let result = |replica: &Consensus| match replica.leadership() {
        now if now == Some(leader) => replica.is_membership_applied().then_some(Ok(())),
        _ => Some(Err(not_leader())),
    };
    let result = replica
        .wait_for(Instant::now() + STEP_TIMEOUT, result)
        .await;
    result.unwrap_or_else(|| match replica.leadership() {
        Some(_) => Err(LogError::NoMajority(STEP_TIMEOUT)),
        None => Err(not_leader()),
    })
}
