//! Reads volumes, and their claims.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use anabranch_crds::ShardPool;
use anabranch_crds::shard_pool::set_name;
use anabranch_domain::{PodName, ShardUid, StreamName};
use anabranch_shard_api::{Disk, StoredLog, StoredLogs};
use futures_util::future::join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use kube::api::ListParams;
use kube::core::DeserializeGuard;
use tracing::debug;

use super::reconcile::RecoveryController;
use super::unread::Inventory;
use crate::disks::DiskReport;
use crate::pools::{has_volume, pod_of_claim};

/// Volumes whose pods have answered.
#[derive(Debug, Clone, Default)]
pub(super) struct Volumes {
    pub(super) by_pod: BTreeMap<PodName, StoredLogs>,
    /// Shards that any of the volumes knows to be deleted.
    pub(super) deleted: HashSet<ShardUid>,
}

impl Volumes {
    pub(super) fn new(by_pod: BTreeMap<PodName, StoredLogs>) -> Self {
        let deleted = by_pod.values().flat_map(|it| &it.deleted);
        Self {
            deleted: deleted.copied().collect(),
            by_pod,
        }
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
        let (set, volumes) = (set_name(pool), self.by_pod.iter());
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
    let (set, disks) = (set_name(pool), report.disks.iter());
    disks.filter(|(pod, _)| pod.stateful_set() == set).collect()
}

impl RecoveryController {
    pub(super) async fn read_volumes(&self, pods: Vec<PodName>) -> Volumes {
        let requests = pods.into_iter().map(|pod| async move {
            let logs = self.remote.stored_logs(&pod).await;
            let logs = logs.inspect_err(|failure| debug!(%failure, "logs not listed"));
            Some((pod, logs.ok()?))
        });
        Volumes::new(join_all(requests).await.into_iter().flatten().collect())
    }

    async fn pools(&self) -> kube::Result<Vec<ShardPool>> {
        let pools = self.api::<DeserializeGuard<ShardPool>>();
        let pools = pools.list(&ListParams::default()).await?;
        let pools = pools.into_iter().filter_map(|guarded| guarded.0.ok());
        Ok(pools
            .filter(|it| it.metadata.deletion_timestamp.is_none())
            .collect())
    }

    pub(super) async fn inventory(&self) -> kube::Result<Inventory> {
        let all = ListParams::default();
        let claims = self.api::<PersistentVolumeClaim>().list(&all).await?.items;
        let sets = self.api::<StatefulSet>().list(&all).await?.into_iter();
        let sets =
            sets.filter_map(|set| Some((set.name_any(), set.spec.replicas?.try_into().ok()?)));
        Ok(Inventory {
            claims,
            sets: sets.collect(),
            pools: self.pools().await?,
        })
    }

    /// The pods of `pool` that have a volume. The pool removes a pod only when its volume is empty.
    pub(super) async fn pods_with_volumes(&self, pool: &str) -> kube::Result<BTreeSet<PodName>> {
        let name = set_name(pool);
        let claims = self.api::<PersistentVolumeClaim>();
        let claims = claims.list(&ListParams::default()).await?;
        let claims = claims.iter().filter(|claim| has_volume(claim));
        let mut pods: BTreeSet<_> = claims.filter_map(|it| pod_of_claim(it, &name)).collect();
        if !pods.is_empty() {
            let set = self.api::<StatefulSet>().get_opt(&name).await?;
            if let Some(replicas) = set.and_then(|set| set.spec.replicas) {
                pods.retain(|pod| i64::from(pod.ordinal()) < i64::from(replicas));
            }
        }
        Ok(pods)
    }
}
