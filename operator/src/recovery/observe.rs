//! Reads the logs on volumes from their pods, and lists the claims and pools of the namespace.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use anabranch_crds::{DataStream, ShardPool};
use anabranch_domain::PodName;
use futures_util::future::join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use kube::api::ListParams;
use kube::core::DeserializeGuard;

use super::controller::{Listing, RecoveryController};
use super::unread::Inventory;
use super::volumes::Volumes;

impl RecoveryController {
    pub(super) async fn read_volumes(&self, pods: Vec<PodName>) -> Volumes {
        let answers = join_all(pods.iter().map(|pod| self.volumes.stored_logs(pod))).await;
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

    /// The pools that this release can read, and that are not being deleted.
    async fn pools(&self) -> kube::Result<Vec<ShardPool>> {
        let api = self.context.api::<DeserializeGuard<ShardPool>>();
        let listed = api.list(&ListParams::default()).await?;
        Ok(listed
            .into_iter()
            .filter_map(|guarded| guarded.0.ok())
            .filter(|pool| pool.metadata.deletion_timestamp.is_none())
            .collect())
    }

    /// Lists the claims, `StatefulSet`s and pools once for each reconcile. It lists them again if a stream is newer
    /// than the list, because the list may lack the claims of that stream.
    pub(super) async fn inventory(&self) -> kube::Result<Arc<Inventory>> {
        let mut listing = self.listing.lock().await;
        let objects = self.context.catalog.data_streams();
        let streams: HashSet<_> = objects.iter().filter_map(DataStream::uid).collect();
        if let Some(known) = listing
            .as_ref()
            .filter(|known| streams.is_subset(&known.streams))
        {
            return Ok(Arc::clone(&known.inventory));
        }

        let all = ListParams::default();
        let claims = self
            .context
            .api::<PersistentVolumeClaim>()
            .list(&all)
            .await?
            .items;
        let sets = self
            .context
            .api::<StatefulSet>()
            .list(&all)
            .await?
            .into_iter()
            .filter_map(|set| Some((set.name_any(), set.spec.replicas?.try_into().ok()?)));
        let inventory = Arc::new(Inventory {
            claims,
            sets: sets.collect(),
            pools: self.pools().await?,
        });

        self.findings.lock().never_read = Some(inventory.never_read(|_| false));
        let listing = listing.insert(Listing { inventory, streams });
        Ok(Arc::clone(&listing.inventory))
    }
}
