//! Transfers the leadership of a group to another replica: before this process ends, or because the catalog asks for
//! it.

use std::collections::BTreeSet;
use std::time::Duration;

use anabranch_store::LogError;
use tokio::time::{Instant, timeout_at};

use crate::core::consensus::Consensus;
use crate::group::lifecycle::Lifecycle;
use crate::group::state::GroupState;
use crate::journal::ReplicaHandle;
use crate::values::messages;

/// How long the target may take to be elected.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(400);

/// The leadership transfers of one group. See the [module](self).
#[derive(Clone, Copy)]
pub struct LeadershipTransfer<'a>(pub(crate) &'a GroupState);

impl LeadershipTransfer<'_> {
    /// Transfers the leadership to the working voter that has most of the log, if possible to one without a recent fault. Does
    /// nothing if this replica does not lead.
    pub async fn to_any(self) {
        let (Some(replica), Some(peers)) = (self.0.replica(), &self.0.settings.peers) else {
            return;
        };
        let target = replica.look(|replica| {
            let members = replica.members();
            let others = members
                .hosts()
                .iter()
                .filter(|(node, host)| {
                    let may_lead = |pod| peers.may_lead(pod, **node, self.0.journal.shard());
                    **node != peers.node()
                        && members.has_voter(**node)
                        && host.0.as_ref().is_some_and(may_lead)
                })
                .map(|(node, _)| *node);
            others.max_by_key(|node| (self.is_proven(replica, *node), replica.matched(*node)))
        });
        if let Ok(Some(target)) = target {
            self.transfer(&replica, target).await;
        }
    }

    /// Transfers the leadership to the voter `target`. This replica keeps it if the target does not take it in time.
    pub async fn to(self, target: u64) -> Result<(), LogError> {
        Lifecycle(self.0).start().await?;
        let Some(running) = self.0.running() else {
            return Err(LogError::Reloading);
        };
        if target == self.0.settings.node {
            return Ok(());
        }
        let is_voter = running
            .replica
            .look(|replica| replica.members().has_voter(target))?;
        if !is_voter || !running.are_caught_up(&BTreeSet::from([target])).await {
            let reason = "the target is not a voter, or lacks too much of the log";
            return Err(LogError::LeadershipNotTransferred(reason));
        }
        if !running.replica.look(|it| self.is_proven(it, target))? {
            let reason = "the link to the target or its disk has stalled in the last seconds";
            return Err(LogError::LeadershipNotTransferred(reason));
        }
        if self.transfer(&running.replica, target).await {
            return Ok(());
        }
        let reason = "the target was not elected in time";
        Err(LogError::LeadershipNotTransferred(reason))
    }

    /// Transfers the leadership to a voter whose volume has room, if one says so in time.
    pub async fn to_room(self) -> Result<(), LogError> {
        Lifecycle(self.0).start().await?;
        let replica = self.0.replica().ok_or(LogError::Reloading)?;
        let deadline = Instant::now() + self.0.settings.timeout(TRANSFER_TIMEOUT, 1);
        let target = replica.wait_for(deadline, Consensus::voter_with_room).await;
        let reason = "no other voter has room";
        self.to(target.ok_or(LogError::LeadershipNotTransferred(reason))?)
            .await
    }

    fn is_proven(self, replica: &Consensus, node: u64) -> bool {
        let peers = self.0.settings.peers.as_ref();
        let known = peers.zip(replica.members().pod_of(node));
        known.is_some_and(|(peers, pod)| peers.is_proven(pod, node))
    }

    /// Whether `replica` gave up the leadership in time.
    async fn transfer(self, replica: &ReplicaHandle, target: u64) -> bool {
        let pod = replica.look(|replica| replica.members().pod_of(target).cloned());
        let (Some(peers), Ok(Some(pod))) = (&self.0.settings.peers, pod) else {
            return false;
        };
        let Ok(Some(transfer)) = replica.try_change(|it| Ok(it.begin_transfer(target))) else {
            return false;
        };
        let _abort = AbortOnDrop(replica);
        let deadline = Instant::now() + self.0.settings.timeout(TRANSFER_TIMEOUT, 1);
        let request = messages::request(self.0.journal.shard(), target, transfer.to_proto());
        // The response is ignored: only the target's vote request shows that the transfer has worked.
        let _ = timeout_at(deadline, peers.link(&pod).call(request)).await;
        let has_ended = |replica: &Consensus| replica.leadership().is_none().then_some(());
        replica.wait_for(deadline, has_ended).await;
        replica.leadership().is_none()
    }
}

/// Lets a replica that still leads take proposals again, also if the caller is cancelled.
struct AbortOnDrop<'a>(&'a ReplicaHandle);

impl Drop for AbortOnDrop<'_> {
    fn drop(&mut self) {
        // A replica that has stopped takes none anyway.
        let _ = self.0.try_change(|replica| {
            replica.abort_transfer();
            Ok(())
        });
    }
}
