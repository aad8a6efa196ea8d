//! Compares the volumes with the custom resources.
//!
//! It runs in the loop of the stream controller, so no adoption uses logs while they are deleted.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anabranch_catalog_kube::{KubernetesCatalog, with_causes};
use anabranch_crds::condition::{Condition, Reason};
use anabranch_crds::data_stream::StreamPhase;
use anabranch_crds::shard_pool::set_name;
use anabranch_crds::{DataStream, DesiredStream, ShardPool, Time, labels};
use anabranch_domain::catalog::{ShardStatus, Stream};
use anabranch_domain::retention::trim_horizon;
use anabranch_domain::{PodName, ShardId, ShardUid, StreamName, StreamUid};
use anabranch_process::{Clock as _, SystemClock};
use anabranch_shard_api::RemoteShards;
use kube::api::{Patch, PatchParams};
use kube::core::NamespaceResourceScope;
use kube::{Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use serde_json::json;
use tracing::warn;

use super::archived::missing_parents;
use super::forced::{force_command, is_forced};
use super::incarnations::Incarnation;
use super::majority::{describe, lost_majorities};
use super::needs::{Findings, Need, closed_logs, may_need_recovery};
use super::observe::{Listing, Volumes, disks_of};
use super::orphans::orphans;
use super::rebuild::{Survey, delete_command};
use super::unread::{Inventory, late_claim};
use crate::disks::{DiskMonitor, DiskReport};
use crate::events::{EventMessage, EventRecorder, Severity};
use crate::failures::Failures;
use crate::pools::lists_stream;

/// The loop runs after each change of the catalog. A round visits all shards.
const ROUND_INTERVAL_MIN: Duration = Duration::from_secs(2);
/// In the text of a failure.
const LISTING: &str = "listing the claims and pools for a recovery";
const ORPHANS: &str = "listing or deleting orphaned logs";

pub struct RecoveryController {
    client: kube::Client,
    namespace: String,
    pub(super) catalog: Arc<KubernetesCatalog>,
    pub(super) remote: Arc<RemoteShards>,
    pub(super) disks: Arc<DiskMonitor>,
    events: EventRecorder,
    failures: Arc<Failures>,
    /// Valid for one reconcile.
    pub(super) listing: tokio::sync::Mutex<Option<Listing>>,
    /// Valid for the `DataStream` objects of one reconcile.
    pub(super) survey: tokio::sync::Mutex<Option<Arc<Survey>>>,
    findings: Mutex<Findings>,
    /// The missing parents of each stream, once it is known that no volume has them as archived shards.
    expired_parents: Mutex<HashMap<StreamUid, BTreeSet<ShardId>>>,
}

/// A `DataStream` whose creation is complete.
struct Running {
    object: DataStream,
    name: StreamName,
    uid: StreamUid,
    stream: Option<Arc<Stream>>,
    /// Whether its objects contradict each other, as after a restore that has dropped some or their status.
    is_broken: bool,
    missing_parents: BTreeSet<ShardId>,
}

impl RecoveryController {
    pub fn new(
        (client, namespace): (kube::Client, String),
        catalog: Arc<KubernetesCatalog>,
        remote: Arc<RemoteShards>,
        disks: Arc<DiskMonitor>,
        events: EventRecorder,
        failures: Arc<Failures>,
    ) -> Self {
        Self {
            client,
            namespace,
            catalog,
            remote,
            disks,
            events,
            failures,
            listing: tokio::sync::Mutex::default(),
            survey: tokio::sync::Mutex::default(),
            findings: Mutex::default(),
            expired_parents: Mutex::default(),
        }
    }

    /// Called before each reconcile of the streams.
    pub async fn reconcile(&self) {
        *self.survey.lock().await = None;
        *self.listing.lock().await = None;
        let last = self.findings().at;
        let is_due = last.is_none_or(|at| at.elapsed() >= ROUND_INTERVAL_MIN);
        let Some(report) = self.disks.latest().filter(|_| is_due) else {
            return;
        };
        match self.inventory().await {
            Ok(inventory) => {
                self.failures.end(None, LISTING);
                self.round(&inventory, &report).await;
            }
            Err(failure) => {
                warn!(%failure, "list of pools and claims failed, retrying");
                let error = with_causes(&failure);
                self.failures.record(None, LISTING, &error, Instant::now());
            }
        }
    }

    async fn round(&self, inventory: &Inventory, report: &DiskReport) {
        let pools = &inventory.pools;
        let restored = inventory.restored_without_pool();
        let streams = self.catalog.data_streams().into_iter();
        let streams: Vec<_> = streams.filter_map(|it| self.running(it)).collect();
        let uids: HashSet<_> = streams.iter().map(|it| it.uid).collect();
        self.expired_parents().retain(|uid, _| uids.contains(uid));
        let (volumes, affected) = self.read_affected(pools, &streams, report).await;
        let mut needs = BTreeMap::new();
        for running in affected {
            let name = running.object.name_any();
            let need = self.reconcile_stream(running, &volumes).await;
            let need = need.unwrap_or_else(|failure| {
                warn!(stream = name, %failure, "recovery of stream failed, retrying");
                let text = format!("the recovery has failed, and is retried: {failure}");
                Some(Need::new(Reason::Refused, text))
            });
            needs.extend(need.map(|need| (name, need)));
        }
        // Read after the volumes: a shard has its object before it has a log.
        let in_use = self.catalog.shards_in_use();
        let has_logs = volumes.logs().next().is_some();
        let origins = has_logs.then(|| self.catalog.shard_origins());
        let origins = origins.unwrap_or_default();
        let all_orphans = orphans(&volumes, &in_use, &origins);
        for running in streams.iter().filter(|_| volumes.older_pod().is_none()) {
            let name = running.object.name_any();
            let text = earlier_records(running, &all_orphans, &volumes, pools)
                .or_else(|| late_claim(&restored, &name, running.name.as_str()));
            if let Some(text) = text {
                let need = needs.entry(name);
                need.or_insert(Need::new(Reason::OrphanedLogs, text));
            }
        }
        let start = Instant::now();
        for pool in pools {
            let name = pool.name_any();
            let own = volumes.of_pool(&pool.name_any());
            let orphans = orphans(&own, &in_use, &origins);
            let done = self.reconcile_pool((pool, inventory), &own, &orphans, report, &in_use);
            let error = done.await.err().map(|it| with_causes(it.as_ref()));
            let mut unread = volumes.errors.iter();
            let unread = unread.find(|(pod, _)| pod.stateful_set() == set_name(&name));
            if let Some(failure) = error.as_ref().or(unread.map(|(_, error)| error)) {
                warn!(
                    pool = name,
                    failure, "orphaned logs not listed or deleted, retrying"
                );
                self.failures.record_pool(&name, ORPHANS, failure);
            }
        }
        self.failures.end_round(ORPHANS, start);
        let is_read = |pod: &_| report.disks.contains_key(pod) && !volumes.errors.contains_key(pod);
        let mounted = pools.iter().flat_map(|pool| inventory.mounted(pool));
        let silent: Vec<_> = mounted.filter(|(pod, _)| !is_read(pod)).collect();
        let unobserved = streams.iter().filter(|running| {
            let shards = running.stream.iter().flat_map(|it| it.shards.values());
            let mut claims = silent.iter().map(|(_, claim)| claim);
            shards.flat_map(|it| &it.replicas).any(|pod| !is_read(pod))
                || claims.any(|claim| lists_stream(claim, running.name.as_str()))
        });
        let mut findings = self.findings();
        findings.unobserved = unobserved.map(|it| it.object.name_any()).collect();
        findings.at = Some(Instant::now());
        findings.needs = needs;
    }

    /// Adds or removes the condition `RecoveryNeeded`.
    pub fn amend(&self, object: &DataStream, conditions: &mut Vec<Condition>, now: Time) {
        self.findings().amend(object, conditions, now);
    }

    /// Whether `status.startedEmpty` of `object` is outdated.
    pub fn ends_empty_start(&self, object: &DataStream) -> bool {
        self.findings().ends_empty_start(object)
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
            self.catalog.is_inconsistent(&name) || stream.as_deref().is_none_or(is_stuck);
        let missing_parents = stream.as_ref().map(|stream| {
            let horizon = trim_horizon(SystemClock.now(), stream.retention_hours);
            let shards: Vec<_> = stream.shards.values().map(Arc::as_ref).collect();
            missing_parents(shards.into_iter(), horizon)
        });
        is_running.then_some(Running {
            missing_parents: missing_parents.unwrap_or_default(),
            object,
            name,
            uid,
            stream,
            is_broken,
        })
    }

    /// Reads the pools that have logs without a stream, and those of the streams that may need a recovery. Returns these
    /// streams. A stream that moves has logs in two pools.
    async fn read_affected<'a>(
        &self,
        pools: &[ShardPool],
        streams: &'a [Running],
        report: &DiskReport,
    ) -> (Volumes, Vec<&'a Running>) {
        let in_use = self.catalog.shards_in_use();
        let pods = pools
            .iter()
            .filter(|it| has_unused_logs(it, report, &in_use));
        let pods = pods.flat_map(|it| disks_of(report, &it.name_any()).into_keys());
        let pods: Vec<_> = pods.cloned().collect();
        let mut volumes = self.read_volumes(pods).await;
        let unused = volumes.logs().filter(|log| !in_use.contains(&log.uid));
        let unused: HashSet<_> = unused.map(|log| log.stream.clone()).collect();
        let mut affected = Vec::new();
        let mut sets = HashSet::new();
        for running in streams {
            let stream = report.catalog_before.streams.get(&running.name);
            let shards = || stream.into_iter().flat_map(|stream| stream.shards.values());
            if unused.contains(&running.name)
                || running.is_broken
                || self.may_lack_parents(running)
                || may_need_recovery(&running.object, stream.map(|it| &**it), &report.disks)
            {
                let disks = report.disks.iter();
                let holders = disks.filter(|(_, it)| it.streams.contains(running.name.as_str()));
                let pods = shards()
                    .flat_map(|it| &it.replicas)
                    .chain(holders.map(|it| it.0));
                sets.extend(pods.map(PodName::stateful_set));
                affected.push(running);
            }
        }
        let more = report
            .disks
            .keys()
            .filter(|pod| sets.contains(pod.stateful_set()));
        let more: Vec<_> = more
            .filter(|pod| !volumes.by_pod.contains_key(*pod) && !volumes.errors.contains_key(*pod))
            .cloned()
            .collect();
        volumes.extend(self.read_volumes(more).await);
        if volumes.by_pod.is_empty() || volumes.older_pod().is_some() {
            affected.clear();
        }
        (volumes, affected)
    }

    /// `volumes` and `orphans` are those of the pool, if they were read.
    async fn reconcile_pool(
        &self,
        (pool, inventory): (&ShardPool, &Inventory),
        volumes: &Volumes,
        orphans: &[(&StreamName, Incarnation<'_>)],
        report: &DiskReport,
        in_use: &HashSet<ShardUid>,
    ) -> anyhow::Result<()> {
        let pods = inventory.mounted(pool).map(|(pod, _)| pod);
        let answered = disks_of(report, &pool.name_any());
        if answered.is_empty() {
            return Ok(());
        }
        if !has_unused_logs(pool, report, in_use) {
            let silent = pods.filter(|pod| !answered.contains_key(pod)).collect();
            return self.list_orphans(pool, &[], &silent).await;
        }
        if volumes.by_pod.is_empty() || volumes.older_pod().is_some() {
            return Ok(());
        }
        let silent = pods
            .filter(|pod| !volumes.by_pod.contains_key(pod))
            .collect();
        match pool.annotations().get(labels::DELETE_LOGS) {
            Some(id) => self.delete_orphans(pool, id, orphans, &silent).await,
            None => self.list_orphans(pool, orphans, &silent).await,
        }
    }

    /// Returns what the stream needs from its owner.
    async fn reconcile_stream(
        &self,
        running: &Running,
        volumes: &Volumes,
    ) -> anyhow::Result<Option<Need>> {
        let Running {
            object,
            name,
            uid,
            stream,
            is_broken,
            missing_parents,
        } = running;
        if let Some(text) = self
            .repair(object, (name, *uid), volumes, *is_broken)
            .await?
        {
            return Ok(Some(Need {
                closed: stream
                    .as_ref()
                    .map(|it| closed_logs(it, volumes))
                    .unwrap_or_default(),
                ..Need::new(Reason::Unsafe, text)
            }));
        }
        if self.may_lack_parents(running) && volumes.logs_of(name).next().is_some() {
            let shards = self.with_archived(&[], *uid, volumes).await?;
            let mut expired = missing_parents.clone();
            for shard in &shards {
                expired.remove(&shard.id);
            }
            self.expired_parents().insert(*uid, expired);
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
        Ok(Some(Need::new(Reason::DiskLost, text)))
    }

    fn expired_parents(&self) -> MutexGuard<'_, HashMap<StreamUid, BTreeSet<ShardId>>> {
        self.expired_parents
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn may_lack_parents(&self, running: &Running) -> bool {
        let expired = self.expired_parents();
        let none = BTreeSet::new();
        !running
            .missing_parents
            .is_subset(expired.get(&running.uid).unwrap_or(&none))
    }

    pub(super) fn findings(&self) -> MutexGuard<'_, Findings> {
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
        let patch = Patch::Merge(json!({ "metadata": metadata }));
        let params = PatchParams::default();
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

/// Also true while logs are to be deleted.
fn has_unused_logs(pool: &ShardPool, report: &DiskReport, in_use: &HashSet<ShardUid>) -> bool {
    let disks = disks_of(report, &pool.name_any());
    pool.annotations().contains_key(labels::DELETE_LOGS)
        || disks.values().any(|disk| !disk.shards.is_subset(in_use))
}

/// The text for a stream that runs beside records of another stream with its name.
fn earlier_records(
    running: &Running,
    orphans: &[(&StreamName, Incarnation<'_>)],
    volumes: &Volumes,
    pools: &[ShardPool],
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
        delete_command(found, pools)
    ))
}
