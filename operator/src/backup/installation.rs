//! Implements [`Installation`] for a namespace, which gives a round of the backup the catalog, the manifests, the
//! Secrets and the shard pods.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use anabranch_backup::{Installation, Resources};
use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::{BucketStates, OperatorCatalog, with_causes};
use anabranch_domain::backup::{TailError, TailReport, TailRequest};
use anabranch_domain::catalog::{Snapshot, StreamStatus};
use anabranch_domain::names::QUEUES_STREAM;
use anabranch_domain::{PodName, ShardUid, StreamUid, Timestamp};
use anabranch_shard_api::{KeyFile, RemoteBackup};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use k8s_openapi::api::core::v1::Namespace;
use kube::ResourceExt as _;
use parking_lot::Mutex;
use tracing::{info, warn};

use super::{manifests, secrets};
use crate::context::Context;
use crate::recovery;

/// How many deleted streams are remembered. A round asks about a deleted stream within seconds, unless the bucket is
/// down. If a stream is forgotten, its chunks stay until the collector finds them unused.
const DELETED_MAX: usize = 100_000;

pub(super) struct ClusterInstallation {
    pub(super) client: kube::Client,
    pub(super) namespace: String,
    pub(super) catalog: Arc<OperatorCatalog>,
    pub(super) context: Arc<Context>,
    pub(super) pods: RemoteBackup,
    pub(super) has_recovery_key: bool,
    pub(super) keys_secret: Option<String>,
    pub(super) observed: Mutex<Observed>,
}

/// What the operator has learned between rounds.
#[derive(Default)]
pub(super) struct Observed {
    /// The streams whose records were deleted.
    deleted: HashSet<StreamUid>,
    /// The fingerprints of the keys that the pods use. `None` until a pod has answered.
    pub(super) key_fingerprints: Option<BTreeSet<String>>,
    /// Why a pod has not found records in the bucket.
    pub(super) unreadable: Option<String>,
    /// Each pod reports a time that has certainly been reached. This is the earliest of them.
    pub(super) earliest: Option<Timestamp>,
    /// The last text of the key file that the pods would load.
    key_file: Option<String>,
}

impl Observed {
    /// Chooses the key file for the restore point, and gives `resources` its fingerprints. The pods load a changed
    /// Secret only later, so their fingerprints may differ.
    fn choose_keys(&mut self, name: &str, resources: &mut Resources) -> Result<(), String> {
        let text = self.key_file_in_use(name, resources.secrets.key_file.take())?;
        let keys = KeyFile::parse(&text, name.as_ref()).map_err(|error| with_causes(&error))?;
        resources.key_fingerprints = keys.fingerprints();
        resources.secrets.key_file = Some(text);
        Ok(())
    }

    /// The key file with the keys in use. `text` is the content of the Secret `name`. If it is invalid, the pods keep
    /// their keys, and so the last valid text counts.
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
            fingerprints(text)
                .is_some_and(|keys| in_use.is_none_or(|in_use| in_use.is_subset(&keys)))
        };
        let last = self.key_file.clone().filter(has_keys_in_use);
        last.ok_or_else(|| format!("the Secret {name} has no valid key file: correct it"))
    }
}

impl ClusterInstallation {
    /// Notes the streams whose records are being deleted. One that retains them just leaves the catalog. Runs until dropped.
    pub(super) async fn follow_deletions(&self) {
        let mut versions = self.catalog.subscribe();
        loop {
            let snapshot = self.catalog.snapshot();
            let deleting = snapshot
                .streams
                .values()
                .filter(|stream| stream.status == StreamStatus::Deleting);
            {
                let deleted = &mut self.observed.lock().deleted;
                if deleted.len() > DELETED_MAX {
                    deleted.clear();
                }
                deleted.extend(deleting.map(|stream| stream.uid));
            }
            if versions.changed().await.is_err() {
                return;
            }
        }
    }

    fn states(&self) -> BucketStates {
        BucketStates::new(self.client.clone(), &self.namespace)
    }

    /// Fails if the namespace is being deleted. That deletes its streams, which no restore point may record.
    async fn check_namespace(&self) -> Result<(), String> {
        let namespaces = kube::Api::<Namespace>::all(self.client.clone());
        let found = namespaces.get_metadata(&self.namespace).await;
        match found
            .map_err(|error| with_causes(&error))?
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
        streams.retain(|object| self.catalog.owns_stream_name(&object.name_any()));
        for object in &streams {
            let name = object.name_any();
            let has_shards = object
                .status
                .as_ref()
                .is_some_and(|status| status.stream_uid.is_some());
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
            let listed = self.catalog.queues().check_queues_are_listed();
            listed.map_err(|error| with_causes(&error))?;
        }

        let queues = self.catalog.queues().queue_objects();
        let manifests = manifests::read(client, namespace, &streams, &queues).await;
        let mut resources = Resources {
            manifests: manifests.map_err(|error| with_causes(&error))?,
            key_fingerprints: self
                .observed
                .lock()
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
            resources.secrets = read.await.map_err(|error| with_causes(&error))?;
            if let Some(name) = &self.keys_secret {
                self.observed.lock().choose_keys(name, &mut resources)?;
            }
        }
        Ok(resources)
    }

    /// Asks all replicas, because any may lead. It does not wait for a pod whose shards others have uploaded.
    async fn upload_tails(&self, catalog: &Snapshot, request: TailRequest) -> TailReport {
        let asked: HashMap<_, _> = request
            .shards
            .iter()
            .map(|shard| (shard.uid, shard))
            .collect();
        let mut by_pod = BTreeMap::<PodName, Vec<_>>::new();
        for stream in catalog.streams.values() {
            let voters = self.catalog.replicas().reported_voters(&stream.name);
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
                let failed = |error: anabranch_shard_api::PodCallError| {
                    request
                        .shards
                        .iter()
                        .map(|shard| (shard.uid, Err(error.to_string().into())))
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
        self.observed.lock().deleted.contains(&stream)
    }

    async fn unused_shards(
        &self,
        shards: BTreeSet<ShardUid>,
    ) -> Result<BTreeSet<ShardUid>, String> {
        recovery::unused_shards(Arc::clone(&self.context), shards)
            .await
            .map_err(|error| with_causes(&error))
    }

    fn unreadable(&self) -> Option<String> {
        self.observed.lock().unreadable.clone()
    }

    fn earliest(&self, _own: Timestamp) -> Option<Timestamp> {
        self.observed.lock().earliest
    }

    fn are_keys_known(&self) -> bool {
        self.observed.lock().key_fingerprints.is_some()
    }

    async fn is_loss_accepted(&self) -> bool {
        (self.states().read().await).is_ok_and(|stored| stored.is_loss_accepted)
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
