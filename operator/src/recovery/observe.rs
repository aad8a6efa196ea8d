//! Reads volumes, and their claims.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use anabranch_crds::shard_pool::set_name;
use anabranch_crds::{DataStream, ShardPool};
use anabranch_domain::{PodName, ShardUid, StreamName};
use anabranch_shard_api::{Disk, StoredLog, StoredLogs};
use futures_util::future::join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use kube::api::ListParams;
use kube::core::DeserializeGuard;

use super::reconcile::RecoveryController;
use super::unread::Inventory;
use crate::disks::DiskReport;

#[derive(Debug)]
pub(super) struct Listing {
    inventory: Arc<Inventory>,
    /// The UIDs of the `DataStream` objects from before the list.
    streams: HashSet<String>,
}

/// Volumes whose pods have answered.
#[derive(Debug, Clone, Default)]
pub(super) struct Volumes {
    pub(super) by_pod: BTreeMap<PodName, StoredLogs>,
    /// Shards that any of the volumes knows to be deleted.
    pub(super) deleted: HashSet<ShardUid>,
    /// The errors of the pods that were asked in vain.
    pub(super) errors: BTreeMap<PodName, String>,
}

impl Volumes {
    pub(super) fn new(by_pod: BTreeMap<PodName, StoredLogs>) -> Self {
        let deleted = by_pod.values().flat_map(|it| &it.deleted);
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

    /// Without leftover replicas of deleted shards.
    pub(super) fn logs_of<'a>(
        &'a self,
        stream: &'a StreamName,
    ) -> impl Iterator<Item = &'a StoredLog> {
        let logs = self.logs();
        logs.filter(move |log| log.stream == *stream && !self.deleted.contains(&log.uid))
    }

    pub(super) fn of_pool(&self, pool: &str) -> Self {
        let set = set_name(pool);
        let volumes = self.by_pod.iter();
        let volumes = volumes.filter(|(pod, _)| pod.stateful_set() == set);
        Self::new(volumes.map(|(pod, it)| (pod.clone(), it.clone())).collect())
    }

    /// A pod that cannot describe its logs.
    pub(super) fn older_pod(&self) -> Option<&PodName> {
        let older = self.by_pod.iter().find(|(_, it)| it.is_manifest_only);
        older.map(|(pod, _)| pod)
    }
}

/// The disks of the pods of `pool` that have answered.
pub(super) fn disks_of<'a>(report: &'a DiskReport, pool: &str) -> BTreeMap<&'a PodName, &'a Disk> {
    let set = set_name(pool);
    let disks = report.disks.iter();
    disks.filter(|(pod, _)| pod.stateful_set() == set).collect()
}

impl RecoveryController {
    pub(super) async fn read_volumes(&self, pods: Vec<PodName>) -> Volumes {
        let answers = join_all(pods.iter().map(|pod| self.remote.stored_logs(pod))).await;
        let mut by_pod = BTreeMap::new();
        let mut errors = BTreeMap::new();
        for (pod, answer) in pods.into_iter().zip(answers) {
            match answer {
                Ok(logs) => drop(by_pod.insert(pod, logs)),
                Err(failure) => drop(errors.insert(pod, failure.to_string())),
            }
        }
        Volumes {
            errors,
            ..Volumes::new(by_pod)
        }
    }

    async fn pools(&self) -> kube::Result<Vec<ShardPool>> {
        let pools = self.api::<DeserializeGuard<ShardPool>>();
        let pools = pools.list(&ListParams::default()).await?;
        let pools = pools.into_iter().filter_map(|guarded| guarded.0.ok());
        Ok(pools
            .filter(|it| it.metadata.deletion_timestamp.is_none())
            .collect())
    }

    /// Lists the objects once for each reconcile. A stream that is newer than the list may have claims that it lacks, so
    /// they are then listed again.
    pub(super) async fn inventory(&self) -> kube::Result<Arc<Inventory>> {
        let mut listing = self.listing.lock().await;
        let streams = self.catalog.data_streams();
        let streams: HashSet<_> = streams.iter().filter_map(DataStream::uid).collect();
        if let Some(known) = listing.as_ref().filter(|it| streams.is_subset(&it.streams)) {
            return Ok(Arc::clone(&known.inventory));
        }
        let all = ListParams::default();
        let claims = self.api::<PersistentVolumeClaim>().list(&all).await?.items;
        let sets = self.api::<StatefulSet>().list(&all).await?.into_iter();
        let sets =
            sets.filter_map(|set| Some((set.name_any(), set.spec.replicas?.try_into().ok()?)));
        let inventory = Arc::new(Inventory {
            claims,
            sets: sets.collect(),
            pools: self.pools().await?,
        });
        self.findings().never_read = Some(inventory.never_read(|_| false));
        let listing = listing.insert(Listing { inventory, streams });
        Ok(Arc::clone(&listing.inventory))
    }
}
