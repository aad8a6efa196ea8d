//! Compares the volumes with the custom resources: repairs streams, finds what they need from their owners, and lists
//! orphaned logs.
//!
//! It runs in the loop of the stream controller, so no adoption uses logs while they are deleted.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_catalog_kube::{ShardOrigin, with_causes};
use anabranch_crds::condition::{Condition, Reason};
use anabranch_crds::data_stream::StreamPhase;
use anabranch_crds::shard_pool::set_name;
use anabranch_crds::{DataStream, DesiredStream, ShardPool, Time, labels};
use anabranch_domain::catalog::{ShardStatus, Stream};
use anabranch_domain::retention::trim_horizon;
use anabranch_domain::{PodName, ShardId, ShardUid, StreamName, StreamUid};
use anabranch_process::{Clock as _, SystemClock};
use kube::ResourceExt as _;
use tracing::{instrument, warn};

use super::archived::missing_parents;
use super::controller::RecoveryController;
use super::force_request::{force_command, has_request};
use super::majority::{describe, lost_majorities};
use super::needs::{Need, closed_logs, may_need_recovery};
use super::orphans::{Orphan, orphans};
use super::rebuild::delete_command;
use super::unread::{Inventory, late_claim};
use super::volumes::{Volumes, disks_of};
use crate::disks::DiskReport;
use crate::pools::lists_stream;

/// The minimum time between two rounds. The stream controller runs after each change of the catalog, and a round visits
/// all shards.
const ROUND_INTERVAL_MIN: Duration = Duration::from_secs(2);
/// A round may read every log, so with thousands of them the time between two rounds grows: to 15 seconds with 30,000.
const ROUND_INTERVAL_PER_LOG: Duration = Duration::from_micros(500);
/// These name the work in the text of a failure.
const LISTING: &str = "listing the claims and pools for a recovery";
const ORPHANS: &str = "listing or deleting orphaned logs";

/// A `DataStream` whose creation is complete.
struct RunningStream {
    object: DataStream,
    name: StreamName,
    uid: StreamUid,
    stream: Option<Arc<Stream>>,
    /// Whether its objects contradict each other, as after a restore that has dropped some or their status.
    is_broken: bool,
    missing_parents: BTreeSet<ShardId>,
}

/// The volumes that a round has read, and the streams that may need a recovery.
struct Affected<'a> {
    volumes: Volumes,
    streams: Vec<&'a RunningStream>,
}

impl RecoveryController {
    /// Clears the caches, and runs a round if one is due. Call it before each reconcile of the streams.
    pub async fn reconcile(&self) {
        *self.scan.lock().await = None;
        *self.listing.lock().await = None;
        let last = self.findings.lock().at;
        let is_due =
            |report: &Arc<DiskReport>| last.is_none_or(|at| at.elapsed() >= round_interval(report));
        let Some(report) = self.context.disks.latest().filter(is_due) else {
            return;
        };
        match self.inventory().await {
            Ok(inventory) => {
                self.context.failures.end(None, LISTING);
                self.round(&inventory, &report).await;
            }
            Err(failure) => {
                warn!(%failure, "list of pools and claims failed, retrying");
                let error = with_causes(&failure);
                self.context
                    .failures
                    .record(None, LISTING, &error, Instant::now());
            }
        }
    }

    async fn round(&self, inventory: &Inventory, report: &DiskReport) {
        let pools = &inventory.pools;
        let restored = inventory.restored_without_pool();
        let streams: Vec<_> = self
            .context
            .catalog
            .data_streams()
            .into_iter()
            .filter_map(|object| self.running(object))
            .collect();
        let uids: HashSet<_> = streams.iter().map(|stream| stream.uid).collect();
        self.expired_parents
            .lock()
            .retain(|uid, _| uids.contains(uid));

        let Affected {
            volumes,
            streams: affected,
        } = self.read_affected(pools, &streams, report).await;
        let origins = self.origins_for(&volumes);
        let mut needs = BTreeMap::new();
        for running in affected {
            let name = running.object.name_any();
            let need = self
                .reconcile_stream(running, &volumes, &origins)
                .await
                .unwrap_or_else(|failure| {
                    warn!(stream = name, %failure, "recovery of stream failed, retrying");
                    let text = format!("the recovery has failed, and is retried: {failure}");
                    Some(Need::new(Reason::Refused, text))
                });
            needs.extend(need.map(|need| (name, need)));
        }

        // Read after the volumes: a shard has its object before it has a log.
        let in_use = self.context.catalog.recovery().shards_in_use();

        // A repair may have added objects.
        let origins = self.origins_for(&volumes);

        // A stream may run beside the records of an earlier stream with its name.
        let all_orphans = orphans(&volumes, &in_use, &origins);
        for running in &streams {
            let name = running.object.name_any();
            let text = earlier_records(running, &all_orphans, &volumes, pools)
                .or_else(|| late_claim(&restored, &name, running.name.as_str()));
            if let Some(text) = text {
                let need = needs.entry(name);
                need.or_insert(Need::new(Reason::OrphanedLogs, text));
            }
        }

        // A pool whose volumes could not be read counts as failed, as does one whose writes have failed.
        let start = Instant::now();
        for pool in pools {
            let name = pool.name_any();
            let own = volumes.unused_in_pool(&name, &in_use);
            let orphans = orphans(&own, &in_use, &origins);
            let done = self.reconcile_pool(pool, inventory, &own, &orphans, report, &in_use);
            let error = done.await.err().map(|error| with_causes(error.as_ref()));
            let unread = volumes
                .errors
                .iter()
                .find(|(pod, _)| pod.stateful_set() == set_name(&name));
            if let Some(failure) = error.as_ref().or(unread.map(|(_, error)| error)) {
                warn!(
                    pool = name,
                    failure, "orphaned logs not listed or deleted, retrying"
                );
                self.context.failures.record_pool(&name, ORPHANS, failure);
            }
        }

        self.context.failures.end_round(ORPHANS, start);

        // A stream keeps its earlier need while one of its volumes cannot be read.
        let is_read = |pod: &_| report.disks.contains_key(pod) && !volumes.errors.contains_key(pod);
        let mounted = pools.iter().flat_map(|pool| inventory.mounted(pool));
        let silent: Vec<_> = mounted.filter(|(pod, _)| !is_read(pod)).collect();
        let unobserved = streams.iter().filter(|running| {
            let shards = running
                .stream
                .iter()
                .flat_map(|stream| stream.shards.values());
            let mut claims = silent.iter().map(|(_, claim)| claim);
            shards
                .flat_map(|shard| &shard.replicas)
                .any(|pod| !is_read(pod))
                || claims.any(|claim| lists_stream(claim, running.name.as_str()))
        });

        let mut findings = self.findings.lock();
        findings.unobserved = unobserved.map(|stream| stream.object.name_any()).collect();
        findings.at = Some(Instant::now());
        findings.needs = needs;
    }

    /// The origins of all shards by stream name. They are needed only for the logs of `volumes`.
    fn origins_for(&self, volumes: &Volumes) -> BTreeMap<String, Vec<ShardOrigin>> {
        if volumes.logs().next().is_none() {
            return BTreeMap::new();
        }
        self.context.catalog.recovery().shard_origins()
    }

    /// Adds or removes the condition `RecoveryNeeded`.
    pub fn amend(&self, object: &DataStream, conditions: &mut Vec<Condition>, now: Time) {
        self.findings.lock().amend(object, conditions, now);
    }

    /// Whether `status.startedEmpty` of `object` is outdated.
    pub fn ends_empty_start(&self, object: &DataStream) -> bool {
        self.findings.lock().ends_empty_start(object)
    }

    /// `None` if the stream is being created or deleted, or is a duplicate.
    fn running(&self, object: DataStream) -> Option<RunningStream> {
        let status = object.status.as_ref()?;
        let uid = status.stream_uid.as_ref()?.parse().ok()?;
        let name: StreamName = DesiredStream::of(&object).ok()?.stream_name.parse().ok()?;
        let is_running = status.phase != StreamPhase::Creating
            && object.metadata.deletion_timestamp.is_none()
            && self.context.catalog.owns_stream_name(&object.name_any());
        let stream = self.context.catalog.stream_of(&object.name_any());
        let is_broken = self.context.catalog.recovery().is_inconsistent(&name)
            || stream.as_deref().is_none_or(is_stuck);
        let missing_parents = stream.as_ref().map(|stream| {
            let horizon = trim_horizon(SystemClock.now(), stream.retention_hours);
            let shards: Vec<_> = stream.shards.values().map(Arc::as_ref).collect();
            missing_parents(shards.into_iter(), horizon)
        });
        is_running.then_some(RunningStream {
            missing_parents: missing_parents.unwrap_or_default(),
            object,
            name,
            uid,
            stream,
            is_broken,
        })
    }

    /// Reads the volumes of the pools that have logs without a stream, and of the pools of the streams that may need a
    /// recovery. A stream that moves has logs in two pools.
    async fn read_affected<'a>(
        &self,
        pools: &[ShardPool],
        streams: &'a [RunningStream],
        report: &DiskReport,
    ) -> Affected<'a> {
        let in_use = self.context.catalog.recovery().shards_in_use();
        let pods: Vec<_> = pools
            .iter()
            .filter(|pool| has_unused_logs(pool, report, &in_use))
            .flat_map(|pool| disks_of(report, &pool.name_any()).into_keys())
            .cloned()
            .collect();
        let mut volumes = self.read_volumes(pods).await;

        let unused: HashSet<_> = volumes
            .logs()
            .filter(|log| !in_use.contains(&log.uid))
            .map(|log| log.stream.clone())
            .collect();
        let mut affected = Vec::new();
        let mut sets = HashSet::new();
        for running in streams {
            let stream = report.catalog_before.streams.get(&running.name);
            let shards = || stream.into_iter().flat_map(|stream| stream.shards.values());
            if unused.contains(&running.name)
                || running.is_broken
                || self.may_lack_parents(running)
                || may_need_recovery(
                    &running.object,
                    stream.map(|stream| &**stream),
                    &report.disks,
                    SystemClock.now(),
                )
            {
                let holders = report
                    .disks
                    .iter()
                    .filter(|(_, disk)| disk.streams.contains(running.name.as_str()));
                let pods = shards()
                    .flat_map(|shard| &shard.replicas)
                    .chain(holders.map(|(pod, _)| pod));
                sets.extend(pods.map(PodName::stateful_set));
                affected.push(running);
            }
        }

        let more: Vec<_> = report
            .disks
            .keys()
            .filter(|pod| sets.contains(pod.stateful_set()))
            .filter(|pod| !volumes.by_pod.contains_key(*pod) && !volumes.errors.contains_key(*pod))
            .cloned()
            .collect();
        volumes.extend(self.read_volumes(more).await);
        if volumes.by_pod.is_empty() {
            affected.clear();
        }
        Affected {
            volumes,
            streams: affected,
        }
    }

    /// Lists or deletes the orphaned logs of `pool`. `volumes` and `orphans` are those of the pool, if they were read.
    #[instrument(skip_all, fields(namespace = self.context.namespace, pool = pool.name_any()))]
    async fn reconcile_pool(
        &self,
        pool: &ShardPool,
        inventory: &Inventory,
        volumes: &Volumes,
        orphans: &[Orphan<'_>],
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
        if volumes.by_pod.is_empty() {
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

    /// Repairs the stream as far as possible. Returns what it needs from its owner.
    #[instrument(skip_all, fields(namespace = self.context.namespace, stream = running.object.name_any()))]
    async fn reconcile_stream(
        &self,
        running: &RunningStream,
        volumes: &Volumes,
        origins: &BTreeMap<String, Vec<ShardOrigin>>,
    ) -> anyhow::Result<Option<Need>> {
        let RunningStream {
            object,
            name,
            uid,
            stream,
            is_broken,
            missing_parents,
        } = running;
        if let Some(text) = self
            .repair(object, name, *uid, volumes, origins, *is_broken)
            .await?
        {
            return Ok(Some(Need {
                closed: stream
                    .as_ref()
                    .map(|stream| closed_logs(stream, volumes))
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
            self.expired_parents.lock().insert(*uid, expired);
        }
        let Some(stream) = self.context.catalog.stream_of(&object.name_any()) else {
            return Ok(None);
        };
        // A log that was created or moved while the volumes were read would count as lost.
        let before = running.stream.as_ref();
        if has_request(object) && before.is_some_and(|before| before.shards == stream.shards) {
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

    /// Whether the stream lacks a parent that is not known to have expired.
    fn may_lack_parents(&self, running: &RunningStream) -> bool {
        let expired = self.expired_parents.lock();
        let none = BTreeSet::new();
        !running
            .missing_parents
            .is_subset(expired.get(&running.uid).unwrap_or(&none))
    }
}

fn round_interval(report: &DiskReport) -> Duration {
    let logs: usize = report.disks.values().map(|disk| disk.shards.len()).sum();
    let logs = u32::try_from(logs).unwrap_or(u32::MAX);
    ROUND_INTERVAL_MIN.max(ROUND_INTERVAL_PER_LOG * logs)
}

/// Whether the stream has no shards, or a split or merge that no reshard continues.
fn is_stuck(stream: &Stream) -> bool {
    let mut shards = stream.shards.values();
    stream.shards.is_empty()
        || (stream.running_reshard().is_none()
            && shards.any(|shard| shard.status == ShardStatus::Sealing))
}

/// Whether a disk of `pool` has a log that no stream uses, or the pool's annotation asks for a deletion.
fn has_unused_logs(pool: &ShardPool, report: &DiskReport, in_use: &HashSet<ShardUid>) -> bool {
    let disks = disks_of(report, &pool.name_any());
    pool.annotations().contains_key(labels::DELETE_LOGS)
        || disks.values().any(|disk| !disk.shards.is_subset(in_use))
}

/// The text for a stream that runs beside records of another stream with its name.
fn earlier_records(
    running: &RunningStream,
    orphans: &[Orphan<'_>],
    volumes: &Volumes,
    pools: &[ShardPool],
) -> Option<String> {
    let orphan = orphans.iter().rfind(|orphan| {
        let found = &orphan.incarnation;
        *orphan.stream == running.name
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
        delete_command(&orphan.incarnation, pools)
    ))
}
