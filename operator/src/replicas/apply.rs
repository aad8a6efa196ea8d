//! Changes the replicas of a shard, and writes its voters to the status.

use std::collections::BTreeMap;
use std::time::Instant;

use anabranch_catalog_kube::{HEALTH_WRITES_MAX, VoterReport, with_causes};
use anabranch_domain::{PodName, ReplicaId};
use anabranch_shard_api::{Disk, LogsError, ShardTarget};
use tokio::sync::mpsc;
use tracing::{info, warn};

use super::controller::{ReplicaController, WORK};
use super::plan::ReplicaAction;

impl ReplicaController {
    /// Carries out `action`. Returns whether the replicas of the shard are changing.
    pub(super) async fn apply(
        &self,
        target: ShardTarget<'_>,
        action: ReplicaAction,
    ) -> Result<bool, LogsError> {
        let stream = target.stream;
        let shard = target.shard.id;
        match action {
            ReplicaAction::None => Ok(false),
            ReplicaAction::ChangeReplicas { join, desired } => {
                for pod in &join {
                    self.remote.join(target, pod).await?;
                    info!(%stream, %shard, %pod, "adding replica");
                }
                if self.remote.change_replicas(target, &desired).await? {
                    let pods: Vec<_> = desired.iter().map(|replica| replica.pod.as_str()).collect();
                    info!(%stream, %shard, ?pods, "replicas match the spec");
                }
                Ok(true)
            }
            ReplicaAction::RemoveLogs(pods) => {
                for pod in &pods {
                    self.remote.remove(target, pod).await?;
                    info!(%stream, %shard, %pod, "removed replica");
                }
                Ok(true)
            }
            ReplicaAction::TransferLeadership(transfer_target) => {
                let may_transfer = self
                    .transfer_cooldown
                    .lock()
                    .start_transfer(target.shard.uid, Instant::now());
                if !may_transfer {
                    return Ok(true);
                }
                self.remote
                    .transfer_leadership(target, &transfer_target)
                    .await?;
                info!(%stream, %shard, pod = %transfer_target.pod, "transferred leadership");
                Ok(true)
            }
        }
    }

    /// Writes the voters of shards to their status, together with the first leader. The health publisher writes later
    /// leaders.
    pub(super) async fn write_voters(&self, mut reports: mpsc::Receiver<VoterReport>) {
        let mut batch = Vec::new();
        while reports.recv_many(&mut batch, HEALTH_WRITES_MAX).await > 0 {
            for reports in batch.chunk_by(|left, right| left.stream == right.stream) {
                if let Err(failure) = self.context.catalog.replicas().report_voters(reports).await {
                    let stream = &reports[0].stream;
                    warn!(%stream, %failure, "voters not written to status, retrying");
                    let stream = Some(stream.as_str());
                    let error = with_causes(&failure);
                    self.context
                        .failures
                        .record(stream, WORK, &error, Instant::now());
                }
            }
            batch.clear();
        }
    }
}

/// Pods of `voters`, without placeholders and those whose disk was replaced and no longer has the vote. It does no I/O.
pub(super) fn voters_with_disk(
    voters: &[ReplicaId],
    disks: &BTreeMap<PodName, Disk>,
) -> Vec<PodName> {
    let has_disk = |voter: &&ReplicaId| {
        let disk = disks.get(&voter.pod);
        disk.is_none_or(|disk| disk.node == voter.node) && !ReplicaId::is_placeholder(voter.node)
    };
    let present = voters.iter().filter(has_disk);
    let mut pods: Vec<_> = present.map(|replica| replica.pod.clone()).collect();
    pods.sort_unstable();
    pods
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn the_vote_of_a_lost_disk_is_not_reported() {
        let pod = |ordinal: u64| -> PodName { format!("p-{ordinal}").parse().expect("a name") };
        let voters = [2, 1, 0].map(|ordinal| ReplicaId {
            node: 10 + ordinal,
            pod: pod(ordinal),
        });
        let disk = |node| Disk {
            node,
            shards: HashSet::new(),
            ..Disk::default()
        };
        // Pod 0 has its disk, pod 1 has a new one, and pod 2 does not answer.
        let disks = BTreeMap::from([(pod(0), disk(10)), (pod(1), disk(77))]);
        assert_eq!(voters_with_disk(&voters, &disks), [pod(0), pod(2)]);
        let placeholder = ReplicaId::placeholder(0, pod(2));
        assert_eq!(voters_with_disk(&[placeholder], &disks), []);
    }
}
