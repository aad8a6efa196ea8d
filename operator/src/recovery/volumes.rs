//! The logs that the shard pods have found on their volumes. It does no I/O.

use std::collections::{BTreeMap, HashSet};

use anabranch_crds::shard_pool::set_name;
use anabranch_domain::{PodName, ShardUid, StreamName};
use anabranch_shard_api::{Disk, StoredLog, StoredLogs};

use crate::disks::DiskReport;

/// The volumes of the pods that were asked.
#[derive(Debug, Clone, Default)]
pub(super) struct Volumes {
    pub(super) by_pod: BTreeMap<PodName, StoredLogs>,
    /// Shards that any of the volumes knows to be deleted.
    pub(super) deleted: HashSet<ShardUid>,
    /// The error of each pod that did not answer.
    pub(super) errors: BTreeMap<PodName, String>,
}

impl Volumes {
    pub(super) fn new(by_pod: BTreeMap<PodName, StoredLogs>) -> Self {
        let deleted = by_pod.values().flat_map(|volume| &volume.deleted);
        Self {
            deleted: deleted.copied().collect(),
            by_pod,
            errors: BTreeMap::new(),
        }
    }

    pub(super) fn extend(&mut self, other: Self) {
        self.by_pod.extend(other.by_pod);
        self.deleted.extend(other.deleted);
        self.errors.extend(other.errors);
    }

    pub(super) fn logs(&self) -> impl Iterator<Item = &StoredLog> {
        self.by_pod.values().flat_map(|volume| &volume.logs)
    }

    /// The logs of `stream`, without leftover replicas of deleted shards.
    pub(super) fn logs_of<'a>(
        &'a self,
        stream: &'a StreamName,
    ) -> impl Iterator<Item = &'a StoredLog> {
        let logs = self.logs();
        logs.filter(move |log| log.stream == *stream && !self.deleted.contains(&log.uid))
    }

    /// The volumes of `pool`, without the logs that are `in_use`.
    pub(super) fn unused_in_pool(&self, pool: &str, in_use: &HashSet<ShardUid>) -> Self {
        let set = set_name(pool);
        let volumes = self
            .by_pod
            .iter()
            .filter(|(pod, _)| pod.stateful_set() == set);
        let unused = volumes.map(|(pod, volume)| {
            let logs = volume.logs.iter().filter(|log| !in_use.contains(&log.uid));
            let unused = StoredLogs {
                logs: logs.cloned().collect(),
                deleted: volume.deleted.clone(),
                ..*volume
            };
            (pod.clone(), unused)
        });
        Self::new(unused.collect())
    }
}

/// The disks of the pods of `pool` that have answered.
pub(super) fn disks_of<'a>(report: &'a DiskReport, pool: &str) -> BTreeMap<&'a PodName, &'a Disk> {
    let set = set_name(pool);
    report
        .disks
        .iter()
        .filter(|(pod, _)| pod.stateful_set() == set)
        .collect()
}
