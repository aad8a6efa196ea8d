//! Indexes the reports of all pods by shard, so that a question about one shard does not visit every pod.

use std::collections::BTreeMap;

use super::{PodReport, ReplicaReport};
use crate::{PodName, ShardUid};

/// The reports of the pods that have answered.
#[derive(Debug)]
pub struct ReportIndex<'a> {
    pods: BTreeMap<&'a PodName, &'a PodReport>,
    /// Sorted by shard, and then by pod.
    logs: Vec<ReportedLog<'a>>,
}

/// The log of a shard on the disk of one pod.
#[derive(Clone, Copy, Debug)]
pub struct ReportedLog<'a> {
    shard: ShardUid,
    pub pod: &'a PodName,
    /// `None` if the pod cannot read the log, or has not read it yet.
    pub replica: Option<&'a ReplicaReport>,
}

impl<'a> ReportIndex<'a> {
    pub fn new(pods: impl IntoIterator<Item = (&'a PodName, &'a PodReport)>) -> Self {
        let pods: BTreeMap<_, _> = pods.into_iter().collect();
        let mut logs = Vec::new();
        for (&pod, &report) in &pods {
            logs.extend(report.replicas.iter().map(|(shard, replica)| ReportedLog {
                shard: *shard,
                pod,
                replica: replica.as_ref(),
            }));
        }
        logs.sort_by_key(|log| log.shard);
        Self { pods, logs }
    }

    /// `None` if the pod has not answered.
    pub fn pod(&self, pod: &PodName) -> Option<&'a PodReport> {
        self.pods.get(pod).copied()
    }

    pub(super) fn pods(&self) -> impl Iterator<Item = (&'a PodName, &'a PodReport)> {
        self.pods.iter().map(|(pod, report)| (*pod, *report))
    }

    /// All logs of `shard`, also those on pods that it is not assigned to.
    pub fn logs_of(&self, shard: ShardUid) -> &[ReportedLog<'a>] {
        let rest = &self.logs[self.logs.partition_point(|log| log.shard < shard)..];
        let count = rest.iter().take_while(|log| log.shard == shard).count();
        &rest[..count]
    }

    /// The report about `shard` of each pod that can read its log.
    pub fn replicas_of(
        &self,
        shard: ShardUid,
    ) -> impl Iterator<Item = (&'a PodName, &'a ReplicaReport)> + Clone {
        let logs = self.logs_of(shard).iter();
        logs.filter_map(|log| Some((log.pod, log.replica?)))
    }

    /// The ordinal after the last record that any replica has applied.
    pub fn highest_ordinal(&self, shard: ShardUid) -> u64 {
        let replicas = self.replicas_of(shard);
        let ordinals = replicas.map(|(_, replica)| replica.next_ordinal);
        ordinals.max().unwrap_or(0)
    }
}
