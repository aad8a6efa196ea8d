//! Writes the voters of shards to their status, together with the first leader. The health publisher writes later leaders.
//!
//! The writes run beside the changes, so the repair of hundreds of shards does not wait for each of them.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use anabranch_catalog_kube::{HEALTH_WRITES_MAX, VoterReport, with_causes};
use anabranch_domain::{PodName, ReplicaId, ShardUid};
use anabranch_shard_api::ShardTarget;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::warn;

use super::plan::ShardDisks;
use crate::context::Context;

/// Names the work in the text of a failure.
const WORK: &str = "writing the voters of a Shard";

/// The newest report of each shard that waits for a write.
#[derive(Default)]
struct Pending {
    reports: HashMap<ShardUid, VoterReport>,
    order: VecDeque<ShardUid>,
}

pub(super) struct VoterWriter {
    context: Arc<Context>,
    pending: Mutex<Pending>,
    added: Notify,
}

impl VoterWriter {
    pub(super) fn new(context: Arc<Context>) -> Self {
        Self {
            context,
            pending: Mutex::default(),
            added: Notify::new(),
        }
    }

    /// Queues the write of `voters`, if the status needs one.
    pub(super) fn report(
        &self,
        target: ShardTarget<'_>,
        leader: Option<&PodName>,
        voters: Vec<PodName>,
    ) {
        let uid = target.shard.uid;
        let report = report_of(target, leader, voters);
        let is_new = self.context.catalog.replicas().has_new_voters(&report);
        let mut pending = self.pending.lock();
        if let Some(earlier) = pending.reports.get_mut(&uid) {
            *earlier = report;
        } else if is_new {
            pending.reports.insert(uid, report);
            pending.order.push_back(uid);
            self.added.notify_one();
        }
    }

    /// Whether the status needs a write for `voters`, and none is queued.
    pub(super) fn needs_report(&self, target: ShardTarget<'_>, voters: Vec<PodName>) -> bool {
        let is_queued = self.pending.lock().reports.contains_key(&target.shard.uid);
        let report = report_of(target, None, voters);
        !is_queued && self.context.catalog.replicas().has_new_voters(&report)
    }

    /// Runs until dropped. After a failed write, the next check of all shards finds the status outdated.
    pub(super) async fn run(&self) {
        let failures = &self.context.failures;
        loop {
            let batch = self.next_batch();
            if batch.is_empty() {
                self.added.notified().await;
                continue;
            }
            let written = self.context.catalog.replicas().report_voters(&batch).await;
            let streams = batch.iter().map(|report| Some(report.stream.as_str()));
            if let Err(failure) = written {
                warn!(%failure, "voters not written to status, retrying");
                let error = with_causes(&failure);
                streams.for_each(|stream| failures.record(stream, WORK, &error, Instant::now()));
            } else {
                streams.for_each(|stream| failures.end(stream, WORK));
            }
        }
    }

    fn next_batch(&self) -> Vec<VoterReport> {
        let Pending { reports, order } = &mut *self.pending.lock();
        let oldest = order.drain(..order.len().min(HEALTH_WRITES_MAX));
        oldest.filter_map(|uid| reports.remove(&uid)).collect()
    }
}

fn report_of(
    target: ShardTarget<'_>,
    leader: Option<&PodName>,
    voters: Vec<PodName>,
) -> VoterReport {
    VoterReport {
        stream: target.stream.clone(),
        shard: target.shard.id,
        leader: leader.cloned(),
        voters,
    }
}

/// Pods of `voters`, without placeholders and those whose disk was replaced and no longer has the vote. It does no I/O.
pub(super) fn voters_with_disk(voters: &[ReplicaId], disks: &ShardDisks) -> Vec<PodName> {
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
    use super::*;
    use crate::replicas::plan::ShardDisk;

    #[test]
    fn the_vote_of_a_lost_disk_is_not_reported() {
        let pod = |ordinal: u64| -> PodName { format!("p-{ordinal}").parse().expect("a name") };
        let voters = [2, 1, 0].map(|ordinal| ReplicaId {
            node: 10 + ordinal,
            pod: pod(ordinal),
        });
        let disk = |node| ShardDisk {
            node,
            has_log: false,
        };
        // Pod 0 has its disk, pod 1 has a new one, and pod 2 does not answer.
        let disks = ShardDisks::from([(pod(0), disk(10)), (pod(1), disk(77))]);
        assert_eq!(voters_with_disk(&voters, &disks), [pod(0), pod(2)]);
        let placeholder = ReplicaId::placeholder(0, pod(2));
        assert_eq!(voters_with_disk(&[placeholder], &disks), []);
    }
}
