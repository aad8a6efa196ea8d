//! Changes the replicas of a running group. A new replica joins as a learner and becomes a voter once it has the log.
//! Only then is an old replica removed. The leader is never removed: it transfers its leadership first.
//!
//! Each call does the next step and returns whether the change is complete. So the caller may disappear at any time,
//! and another one may continue. **Invariant:** the library goes from one voter set to the next through joint
//! consensus, so any two majorities overlap at every moment.

pub(crate) mod encoding;
pub(crate) mod forced;
pub(crate) mod joining;

use std::collections::BTreeSet;
use std::time::Duration;

use anabranch_domain::ReplicaId;
use anabranch_store::LogError;
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::timeout;

use crate::group_state::GroupState;
use crate::leadership_transfer::LeadershipTransfer;
use crate::lifecycle::Lifecycle;
use crate::types::hosts;

/// How long one step may take: a majority commits two entries.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// The membership changes of one group. See the [module](self).
#[derive(Clone, Copy)]
pub struct MembershipChange<'a>(pub(crate) &'a GroupState);

impl MembershipChange<'_> {
    /// Does the next step towards the replicas `desired`. Returns whether the change is complete.
    pub async fn step(self, desired: &[ReplicaId]) -> Result<bool, LogError> {
        if desired.is_empty() {
            let reason = "a shard needs at least one replica";
            return Err(LogError::InvalidReplicas(reason.to_owned()));
        }
        Lifecycle(self.0).start().await?;
        let Some(running) = self.0.running().clone() else {
            return Err(LogError::Reloading);
        };
        let raft = &running.raft;
        let (voters, members, is_joint, is_committed) = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            let membership = metrics.membership_config.membership();
            let voters: BTreeSet<u64> = membership.voter_ids().collect();
            let members: BTreeSet<u64> = membership.nodes().map(|(node, _)| *node).collect();
            let is_joint = membership.get_joint_config().len() > 1;
            let is_committed = metrics.committed_membership_config == metrics.membership_config;
            (voters, members, is_joint, is_committed)
        };
        let desired_hosts = hosts(desired);
        let ids: BTreeSet<u64> = desired_hosts.keys().copied().collect();
        if voters == ids && members == ids && !is_joint {
            // Until the commit, the others may have only the joint membership, which needs the old majority too.
            return Ok(is_committed);
        }
        let missing = |(node, _): &(u64, _)| !members.contains(node);
        if let Some((node, host)) = desired_hosts.into_iter().find(missing) {
            in_time(raft.add_learner(node, host, false)).await?;
            return Ok(false);
        }
        let learners = ids.difference(&voters).copied().collect();
        if !running.are_caught_up(&learners).await {
            return Ok(false);
        }
        for replica in desired.iter().filter(|it| !voters.contains(&it.node)) {
            if !joining::has_joined(self.0, replica).await {
                return Ok(false);
            }
        }
        let own = self.0.settings.node;
        if !ids.contains(&own) && ids.is_subset(&voters) && !is_joint {
            // The others would follow a removed leader until its log is deleted, and then have no leader. So another
            // replica leads first, and removes this one.
            let matched = raft.metrics().borrow_watched().replication.clone();
            let matched = matched.unwrap_or_default();
            let target = ids.iter().max_by_key(|node| matched.get(node).copied());
            let target = target.copied().unwrap_or(own);
            LeadershipTransfer(self.0).to(target).await?;
            return Ok(false);
        }
        let next = ids.into_iter().chain([own]).collect();
        in_time(raft.change_membership(ChangeMembers::ReplaceAllVoters(next), false)).await?;
        Ok(false)
    }
}

async fn in_time<T, E: std::fmt::Display>(
    step: impl Future<Output = Result<T, E>>,
) -> Result<(), LogError> {
    match timeout(STEP_TIMEOUT, step).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(LogError::Raft(error.to_string())),
        Err(_) => Err(LogError::NoMajority(STEP_TIMEOUT)),
    }
}
