//! Compares the volumes of each pool with the custom resources.
//!
//! It runs in the loop of the stream controller, so no adoption uses logs while they are deleted.

use std::collections::{BTreeMap, HashSet};
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anabranch_catalog_kube::KubernetesCatalog;
use anabranch_crds::condition::{Condition, ConditionType, ConditionUpdate, Reason, record};
use anabranch_crds::data_stream::StreamPhase;
use anabranch_crds::{DataStream, DesiredStream, ShardPool, Time, labels};
use anabranch_domain::catalog::{Shard, ShardStatus, Stream};
use anabranch_domain::{PodName, ShardUid, StreamName, StreamUid};
use anabranch_shard_api::{Disk, RemoteShards};
use kube::api::{ListParams, Patch, PatchParams};
use kube::core::{DeserializeGuard, NamespaceResourceScope};
use kube::{Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use serde_json::json;
use tracing::warn;

use super::forced::{force_command, is_forced};
use super::incarnations::Incarnation;
use super::majority::{describe, lost_majorities};
use super::observe::{Volumes, disks_of};
use super::orphans::orphans;
use super::rebuild::{Survey, delete_command};
use crate::disks::{DiskMonitor, DiskReport};
use crate::events::{EventMessage, EventRecorder, Severity};
use crate::streams::PlacementSpec;

/// The loop runs after each change of the catalog. A round visits all shards.
const ROUND_INTERVAL_MIN: Duration = Duration::from_secs(2);

pub struct RecoveryController {
    client: kube::Client,
    namespace: String,
    pub(super) catalog: Arc<KubernetesCatalog>,
    pub(super) remote: Arc<RemoteShards>,
    pub(super) disks: Arc<DiskMonitor>,
    events: EventRecorder,
    /// By pool. Valid for the `DataStream` objects of one reconcile.
    pub(super) surveys: tokio::sync::Mutex<BTreeMap<String, Arc<Survey>>>,
    findings: Mutex<Findings>,
}

/// The result of the last round.
#[derive(Default)]
struct Findings {
    at: Option<Instant>,
    /// The condition `RecoveryNeeded`, by `DataStream` object.
    needs: BTreeMap<String, (Reason, String)>,
}

/// A `DataStream` whose creation is complete.
struct Running {
    object: DataStream,
    name: StreamName,
    uid: StreamUid,
    /// Whether its objects contradict each other, as after a restore that has dropped some or their status.
    is_broken: bool,
}

impl RecoveryController {
    pub fn new(
        (client, namespace): (kube::Client, String),
        catalog: Arc<KubernetesCatalog>,
        remote: Arc<RemoteShards>,
        disks: Arc<DiskMonitor>,
        events: EventRecorder,
    ) -> Self {
        Self {
            client,
            namespace,
            catalog,
            remote,
            disks,
            events,
            surveys: tokio::sync::Mutex::default(),
            findings: Mutex::default(),
        }
    }

    /// Called before each reconcile of the streams.
    pub async fn reconcile(&self) {
        self.surveys.lock().await.clear();
        let last = self.findings().at;
        let is_due = last.is_none_or(|at| at.elapsed() >= ROUND_INTERVAL_MIN);
        let Some(report) = self.disks.latest().filter(|_| is_due) else {
            return;
        };
        let pools = self.api::<DeserializeGuard<ShardPool>>();
        let pools = match pools.list(&ListParams::default()).await {
            Ok(pools) => pools.into_iter().filter_map(|guarded| guarded.0.ok()),
            Err(failure) => return warn!(%failure, "list of pools failed, retrying"),
        };
        let mut streams = BTreeMap::<String, Vec<Running>>::new();
        for running in self
            .catalog
            .data_streams()
            .into_iter()
            .filter_map(|it| self.running(it))
        {
            let pool = PlacementSpec::of(&running.object).pool;
            streams.entry(pool).or_default().push(running);
        }
        let in_use = self.catalog.shards_in_use();
        let mut needs = BTreeMap::new();
        // Collected first: the future would not be `Send` with a closure inside the iterator.
        let pools: Vec<_> = pools
            .filter(|pool| pool.metadata.deletion_timestamp.is_none())
            .collect();
        for pool in pools {
            let name = pool.name_any();
            let streams = streams.remove(&name).unwrap_or_default();
            let reconciled = self.reconcile_pool(&pool, &streams, &report, &in_use, &mut needs);
            if let Err(failure) = reconciled.await {
                warn!(pool = name, %failure, "orphaned logs not listed or deleted, retrying");
            }
        }
        let at = Some(Instant::now());
        *self.findings() = Findings { at, needs };
    }

    /// Adds or removes the condition `RecoveryNeeded`.
    pub fn amend(&self, object: &DataStream, conditions: &mut Vec<Condition>, now: Time) {
        let (findings, kind) = (self.findings(), ConditionType::RecoveryNeeded);
        if let Some((reason, text)) = findings.needs.get(&object.name_any()) {
            let update = ConditionUpdate::holds(kind, *reason, text.clone());
            record(conditions, update, object.metadata.generation, now);
        } else if findings.at.is_some() {
            conditions.retain(|it| it.kind != kind);
        }
    }

    fn running(&self, object: DataStream) -> Option<Running> {
        let status = object.status.as_ref()?;
        let uid = status.stream_uid.as_ref()?.parse().ok()?;
        let name: StreamName = DesiredStream::of(&object).ok()?.stream_name.parse().ok()?;
        let is_running = status.phase != StreamPhase::Creating
            && object.metadata.deletion_timestamp.is_none()
            && self.catalog.owns_stream_name(&object.name_any());
        let stream = self.catalog.stream_of(&object.name_any());
        let is_broken =
            self.catalog.is_inconsistent(&name) || stream.is_none_or(|it| is_stuck(&it));
        is_running.then_some(Running {
            object,
            name,
            uid,
            is_broken,
        })
    }

    async fn reconcile_pool(
        &self,
        pool: &ShardPool,
        streams: &[Running],
        report: &DiskReport,
        in_use: &HashSet<ShardUid>,
        needs: &mut BTreeMap<String, (Reason, String)>,
    ) -> anyhow::Result<()> {
        let disks = disks_of(report, &pool.name_any());
        let answered: Vec<PodName> = disks.keys().copied().cloned().collect();
        let to_delete = pool.annotations().get(labels::DELETE_LOGS);
        let needs_look = |it: &Running| {
            let stream = report.catalog_before.streams.get(&it.name);
            let mut shards = stream.into_iter().flat_map(|stream| stream.shards.values());
            it.is_broken || is_forced(&it.object) || shards.any(|it| lacks_majority(it, &disks))
        };
        if to_delete.is_none()
            && disks.values().all(|disk| disk.shards.is_subset(in_use))
            && !streams.iter().any(needs_look)
        {
            return self.list_orphans(pool, &[], &answered).await;
        }
        let volumes = self.read_volumes(answered).await;
        if volumes.by_pod.is_empty() || volumes.older_pod().is_some() {
            return Ok(());
        }
        let unused = volumes.logs().filter(|log| !in_use.contains(&log.uid));
        let unused: HashSet<_> = unused.map(|log| &log.stream).collect();
        let affected: Vec<_> = streams
            .iter()
            .filter(|it| unused.contains(&it.name) || needs_look(it))
            .collect();
        for running in affected {
            let name = running.object.name_any();
            let need = self.reconcile_stream(running, &volumes).await;
            let need = need.unwrap_or_else(|failure| {
                warn!(stream = name, %failure, "recovery of stream failed, retrying");
                Some((
                    Reason::Refused,
                    format!("the recovery has failed, and is retried: {failure}"),
                ))
            });
            needs.extend(need.map(|need| (name, need)));
        }
        // Read after the volumes: a shard has its object before it has a log.
        let (in_use, origins) = (self.catalog.shards_in_use(), self.catalog.shard_origins());
        let orphans = orphans(&volumes, &in_use, &origins);
        for running in streams {
            if let Some(text) = earlier_records(running, &orphans, &volumes, &pool.name_any()) {
                let need = needs.entry(running.object.name_any());
                need.or_insert((Reason::OrphanedLogs, text));
            }
        }
        let answered: Vec<PodName> = volumes.by_pod.keys().cloned().collect();
        match to_delete {
            Some(id) => self.delete_orphans(pool, id, &orphans, &answered).await,
            None => self.list_orphans(pool, &orphans, &answered).await,
        }
    }

    /// Returns what the stream needs from its owner.
    async fn reconcile_stream(
        &self,
        running: &Running,
        volumes: &Volumes,
    ) -> anyhow::Result<Option<(Reason, String)>> {
        let Running {
            object,
            name,
            uid,
            is_broken,
        } = running;
        if let Some(text) = self
            .repair(object, (name, *uid), volumes, *is_broken)
            .await?
        {
            return Ok(Some((Reason::Unsafe, text)));
        }
        let Some(stream) = self.catalog.stream_of(&object.name_any()) else {
            return Ok(None);
        };
        if is_forced(object) {
            self.force(object, &stream, volumes).await?;
        }
        let lost = lost_majorities(&stream, volumes);
        if lost.is_empty() {
            return Ok(None);
        }
        let text = format!(
            "{} shards have lost the majority of their volumes. {}. Restore a volume, or continue with what is left: {}",
            lost.len(),
            describe(&lost),
            force_command(object)
        );
        Ok(Some((Reason::DiskLost, text)))
    }

    fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn api<T>(&self) -> kube::Api<T>
    where
        T: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        kube::Api::namespaced(self.client.clone(), &self.namespace)
    }

    pub(super) fn report(
        &self,
        object: &impl Resource<DynamicType = ()>,
        reason: &str,
        text: String,
    ) {
        let message = EventMessage {
            severity: Severity::Warning,
            reason: reason.to_owned(),
            action: "Recover".to_owned(),
            text,
        };
        self.events.emit(&object.object_ref(&()), message);
    }

    /// Only if the object is unchanged: the annotation may have another value by now.
    pub(super) async fn remove_annotation<T>(&self, object: &T, name: &str) -> kube::Result<()>
    where
        T: Resource<DynamicType = (), Scope = NamespaceResourceScope>
            + Clone
            + Debug
            + DeserializeOwned,
    {
        let version = object.resource_version();
        let metadata = json!({ "resourceVersion": version, "annotations": { name: null } });
        let (patch, params) = (
            Patch::Merge(json!({ "metadata": metadata })),
            PatchParams::default(),
        );
        match self
            .api::<T>()
            .patch(&object.name_any(), &params, &patch)
            .await
        {
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
            patched => patched.map(drop),
        }
    }
}

/// Whether the stream has no shards, or a split or merge that no reshard continues.
fn is_stuck(stream: &Stream) -> bool {
    let mut shards = stream.shards.values();
    stream.shards.is_empty()
        || (stream.running_reshard().is_none()
            && shards.any(|it| it.status == ShardStatus::Sealing))
}

/// Whether half of the assigned pods answer without the log. That is also so while replicas are added.
fn lacks_majority(shard: &Shard, disks: &BTreeMap<&PodName, &Disk>) -> bool {
    let assigned = shard.replicas.iter().filter_map(|pod| disks.get(pod));
    let without = assigned.filter(|disk| !disk.shards.contains(&shard.uid));
    shard.replicas.len() > 1 && without.count() * 2 >= shard.replicas.len()
}

/// The text for a stream that runs beside records of another stream with its name.
fn earlier_records(
    running: &Running,
    orphans: &[(&StreamName, Incarnation<'_>)],
    volumes: &Volumes,
    pool: &str,
) -> Option<String> {
    let (_, found) = orphans.iter().rfind(|(name, found)| {
        **name == running.name
            && found.uid != running.uid
            && found.last_write().is_some()
            && found
                .logs
                .iter()
                .any(|log| !volumes.deleted.contains(&log.uid))
    })?;
    Some(format!(
        "the volumes have records of another stream with this name, which this one does not serve. To get them instead of its own, \
         delete this DataStream with deletionPolicy Delete and create it again. To delete them: {}",
        delete_command(pool, found.uid)
    ))
}
