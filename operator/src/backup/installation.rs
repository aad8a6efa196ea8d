//! A namespace, as a round of the backup sees it.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_backup::{Installation, Resources};
use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::{BucketStates, KubernetesCatalog, with_causes};
use anabranch_domain::backup::{TailError, TailReport, TailRequest};
use anabranch_domain::catalog::{Snapshot, StreamStatus};
use anabranch_domain::names::QUEUES_STREAM;
use anabranch_domain::{PodName, StreamUid, Timestamp};
use anabranch_shard_api::{KeyFile, RemoteShards};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use k8s_openapi::api::core::v1::Namespace;
use kube::ResourceExt as _;
use tracing::{info, warn};

use super::{manifests, secrets};

/// A round asks about a deleted stream within seconds, unless the bucket is down. The chunks of a forgotten one stay.
const DELETED_MAX: usize = 100_000;

pub(super) struct ClusterInstallation {
    pub(super) client: kube::Client,
    pub(super) namespace: String,
    pub(super) catalog: Arc<KubernetesCatalog>,
    pub(super) pods: Arc<RemoteShards>,
    pub(super) has_recovery_key: bool,
    pub(super) keys_secret: Option<String>,
    pub(super) observed: Mutex<Observed>,
}

#[derive(Default)]
pub(super) struct Observed {
    deleted: HashSet<StreamUid>,
    /// `None` until a pod has answered.
    pub(super) key_fingerprints: Option<BTreeSet<String>>,
    /// Why a pod has not found records in the bucket.
    pub(super) unreadable: Option<String>,
    /// The lowest of the times that have certainly come for the pods.
    pub(super) earliest: Option<Timestamp>,
    /// The last text of the key file that the pods would load.
    key_file: Option<String>,
}

impl Observed {
    /// Makes the fingerprints those of the key file that the point gets. The pods load a changed Secret only later.
    fn choose_keys(&mut self, name: &str, resources: &mut Resources) -> Result<(), String> {
        let text = self.key_file_in_use(name, resources.secrets.key_file.take())?;
        let keys = KeyFile::parse(&text, name.as_ref()).map_err(|it| with_causes(&it))?;
        resources.key_fingerprints = keys.fingerprints();
        resources.secrets.key_file = Some(text);
        Ok(())
    }

    /// The text with the keys in use, if the Secret `name` has `text`. Pods keep their keys after a bad edit.
    fn key_file_in_use(&mut self, name: &str, text: Option<String>) -> Result<String, String> {
        let in_use = self.key_fingerprints.as_ref();
        let fingerprints = |text: &str| {
            let keys = KeyFile::parse(text, name.as_ref()).ok()?;
            Some(keys.fingerprints().into_iter().collect::<BTreeSet<_>>())
        };
        // Until the pods have answered, they may have keys.
        let may_be_empty = in_use.is_some_and(BTreeSet::is_empty);
        let is_valid =
            |text: &String| fingerprints(text).is_some_and(|keys| may_be_empty || !keys.is_empty());
        if let Some(valid) = text.filter(is_valid) {
            self.key_file = Some(valid.clone());
            return Ok(valid);
        }
        // The pods may have loaded a text that no round has seen.
        let has_keys_in_use = |text: &String| {
            fingerprints(text).is_some_and(|keys| in_use.is_none_or(|it| it.is_subset(&keys)))
        };
        let last = self.key_file.clone().filter(has_keys_in_use);
        last.ok_or_else(|| format!("the Secret {name} has no valid key file: correct it"))
    }
}

impl ClusterInstallation {
    pub(super) fn observed(&self) -> MutexGuard<'_, Observed> {
        self.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes the streams whose records are being deleted. One that retains them just leaves the catalog. Runs until dropped.
    pub(super) async fn follow_deletions(&self) {
        let mut versions = self.catalog.subscribe();
        loop {
            let snapshot = self.catalog.snapshot();
            let deleting = snapshot
                .streams
                .values()
                .filter(|it| it.status == StreamStatus::Deleting);
            {
                let deleted = &mut self.observed().deleted;
                if deleted.len() > DELETED_MAX {
                    deleted.clear();
                }
                deleted.extend(deleting.map(|it| it.uid));
            }
            if versions.changed().await.is_err() {
                return;
            }
        }
    }

    fn states(&self) -> BucketStates {
        BucketStates::new(self.client.clone(), &self.namespace)
    }

    /// The deletion of a namespace deletes its streams. No point may record that.
    async fn check_namespace(&self) -> Result<(), String> {
        let namespaces = kube::Api::<Namespace>::all(self.client.clone());
        let found = namespaces.get_metadata(&self.namespace).await;
        match found
            .map_err(|it| with_causes(&it))?
            .metadata
            .deletion_timestamp
        {
            Some(_) => Err("the namespace is being deleted".to_owned()),
            None => Ok(()),
        }
    }
}

#[async_trait::async_trait]
impl Installation for ClusterInstallation {
    fn snapshot(&self) -> Arc<Snapshot> {
        self.catalog.snapshot()
    }

    async fn resources(&self) -> Result<Resources, String> {
        let client = &self.client;
        let namespace = &self.namespace;
        let mut streams = self.catalog.data_streams();
        streams.retain(|it| self.catalog.owns_stream_name(&it.name_any()));
        for object in &streams {
            let name = object.name_any();
            let status = object.status.as_ref();
            let has_shards = status.is_some_and(|it| it.stream_uid.is_some());
            if has_shards
                && object.metadata.deletion_timestamp.is_none()
                && self.catalog.stream_of(&name).is_none()
            {
                return Err(format!(
                    "the objects of the DataStream {name} are inconsistent"
                ));
            }
        }
        // The point would have the state of queues, but not the queues.
        if self.catalog.snapshot().streams.contains_key(QUEUES_STREAM) {
            let listed = self.catalog.check_queues_are_listed();
            listed.map_err(|it| with_causes(&it))?;
        }
        let queues = self.catalog.queue_objects();
        let manifests = manifests::read(client, namespace, &streams, &queues).await;
        let mut resources = Resources {
            manifests: manifests.map_err(|it| with_causes(&it))?,
            key_fingerprints: self
                .observed()
                .key_fingerprints
                .iter()
                .flatten()
                .cloned()
                .collect(),
            ..Resources::default()
        };
        if self.has_recovery_key {
            let read = secrets::read(
                client,
                namespace,
                self.keys_secret.as_deref(),
                &resources.manifests,
            );
            resources.secrets = read.await.map_err(|it| with_causes(&it))?;
            if let Some(name) = &self.keys_secret {
                self.observed().choose_keys(name, &mut resources)?;
            }
        }
        Ok(resources)
    }

    /// Asks all replicas, because any may lead. It does not wait for a pod whose shards others have uploaded.
    async fn upload_tails(&self, catalog: &Snapshot, request: TailRequest) -> TailReport {
        let asked: HashMap<_, _> = request.shards.iter().map(|it| (it.uid, it)).collect();
        let mut by_pod = BTreeMap::<PodName, Vec<_>>::new();
        for stream in catalog.streams.values() {
            let voters = self.catalog.reported_voters(&stream.name);
            for shard in stream.shards.values() {
                let Some(&known) = asked.get(&shard.uid) else {
                    continue;
                };
                let leaving = voters.get(&shard.id).into_iter().flatten();
                for pod in shard
                    .replicas
                    .iter()
                    .chain(leaving)
                    .collect::<BTreeSet<_>>()
                {
                    by_pod.entry(pod.clone()).or_default().push(known.clone());
                }
            }
        }
        let generation = request.generation;
        let round = request.round;
        let mut calls = FuturesUnordered::new();
        for (pod, shards) in by_pod {
            calls.push(async move {
                let request = TailRequest {
                    generation,
                    round,
                    shards,
                };
                let report = self.pods.upload_tail(&pod, &request).await;
                let failed = |error: String| {
                    request
                        .shards
                        .iter()
                        .map(|it| (it.uid, Err(error.clone().into())))
                        .collect()
                };
                (pod, report.unwrap_or_else(failed))
            });
        }
        let mut ends = BTreeMap::new();
        let mut errors = BTreeMap::<_, BTreeMap<_, _>>::new();
        while ends.len() < asked.len()
            && let Some((pod, report)) = calls.next().await
        {
            for (uid, end) in report {
                match end {
                    Ok(end) => drop(ends.insert(uid, end)),
                    Err(error) => drop(errors.entry(uid).or_default().insert(pod.clone(), error)),
                }
            }
        }
        errors.retain(|uid, _| !ends.contains_key(uid));
        let errors = errors
            .into_iter()
            .map(|(uid, all)| (uid, Err(TailError::of_replicas(all))));
        ends.into_iter()
            .map(|(uid, end)| (uid, Ok(end)))
            .chain(errors)
            .collect()
    }

    fn is_deleted(&self, stream: StreamUid) -> bool {
        self.observed().deleted.contains(&stream)
    }

    fn unreadable(&self) -> Option<String> {
        self.observed().unreadable.clone()
    }

    fn earliest(&self, _own: Timestamp) -> Option<Timestamp> {
        self.observed().earliest
    }

    fn are_keys_known(&self) -> bool {
        self.observed().key_fingerprints.is_some()
    }

    async fn is_loss_accepted(&self) -> bool {
        (self.states().read().await).is_ok_and(|it| it.is_loss_accepted)
    }

    async fn end_acceptance(&self) {
        match self.states().end_acceptance().await {
            Ok(()) => info!("the backup is complete after an accepted loss"),
            Err(failure) => warn!(%failure, "acceptance of a loss not removed, retrying"),
        }
    }

    async fn before_point(&self, _round: u64) -> Result<(), String> {
        self.check_namespace().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_file(letter: &str) -> String {
        format!("default: {}A=", letter.repeat(42))
    }

    fn fingerprints(text: &str) -> BTreeSet<String> {
        let keys = KeyFile::parse(text, "keys".as_ref()).unwrap();
        keys.fingerprints().into_iter().collect()
    }

    #[test]
    fn a_bad_edit_of_the_key_file_does_not_reach_the_backup() {
        let valid = key_file("A");
        for in_use in [Some(fingerprints(&valid)), None] {
            for bad in [None, Some(""), Some("{}"), Some("retired: [")] {
                let bad = bad.map(str::to_owned);
                let mut observed = Observed {
                    key_fingerprints: in_use.clone(),
                    ..Observed::default()
                };
                assert!(observed.key_file_in_use("keys", bad.clone()).is_err());
                for text in [Some(valid.clone()), bad] {
                    assert_eq!(observed.key_file_in_use("keys", text), Ok(valid.clone()));
                }
            }
        }
    }

    #[test]
    fn a_point_names_the_keys_of_its_key_file_while_the_pods_have_others() {
        let of_pods = fingerprints(&key_file("A"));
        let mut resources = Resources {
            key_fingerprints: of_pods.iter().cloned().collect(),
            ..Resources::default()
        };
        resources.secrets.key_file = Some(key_file("B"));
        let mut observed = Observed {
            key_fingerprints: Some(of_pods),
            ..Observed::default()
        };
        observed.choose_keys("keys", &mut resources).unwrap();
        assert_eq!(resources.secrets.key_file, Some(key_file("B")));
        let named: BTreeSet<_> = resources.key_fingerprints.into_iter().collect();
        assert_eq!(named, fingerprints(&key_file("B")));
    }

    #[test]
    fn an_earlier_key_file_that_lacks_a_key_in_use_does_not_reach_the_backup() {
        for earlier in ["{}".to_owned(), key_file("A")] {
            let mut observed = Observed {
                key_fingerprints: Some(fingerprints(&earlier)),
                ..Observed::default()
            };
            let accepted = observed.key_file_in_use("keys", Some(earlier.clone()));
            assert_eq!(accepted, Ok(earlier));
            observed.key_fingerprints = Some(fingerprints(&key_file("B")));
            let emptied = observed.key_file_in_use("keys", Some("{}".to_owned()));
            assert!(emptied.is_err());
        }
    }
}
