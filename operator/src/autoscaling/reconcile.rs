//! One round of the operator's autoscaler: measures all streams at once, then decides for each stream by itself. A
//! failure of one stream does not affect the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_autoscale::{Overloaded, Policy, Sketches, WriteLimits};
use anabranch_catalog::Catalog as _;
use anabranch_catalog::autoscaler::{
    ConsumerLags, Observation, PersistSchedule, ScalingAction, ScalingTarget, StreamAutoscaler,
    headroom, opened_at,
};
use anabranch_catalog_kube::{KubernetesCatalog, with_causes};
use anabranch_crds::DataStream;
use anabranch_crds::data_stream::AutoscalingStatus;
use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::{ShardId, StreamUid, Timestamp};
use anabranch_process::Clock;
use anabranch_shard_api::RemoteShards;
use kube::{Resource as _, ResourceExt};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::metrics::AutoscalingMetrics;
use super::observe::{MeasuredShard, Observer};
use super::prometheus::Prometheus;
use super::status_cache::{StatusCache, StreamReport};
use super::{policy, status};
use crate::disks::DiskMonitor;
use crate::events::{EventMessage, EventRecorder, Severity};
use crate::failures::Failures;
use crate::pools::FreeCapacity;
use crate::streams::PlacementSpec;

/// Histories are persisted in the status of the `DataStream`, so a short interval would load the Kubernetes API.
const PERSIST_INTERVAL: Duration = Duration::from_mins(5);
/// An older report does not say which pods are overloaded.
const DISK_REPORT_AGE_MAX: Duration = Duration::from_secs(15);
/// In the text of a failure.
const WORK: &str = "starting a reshard of the autoscaler";

/// Scales all streams of a namespace.
pub struct Autoscaling {
    catalog: Arc<KubernetesCatalog>,
    clock: Arc<dyn Clock>,
    events: EventRecorder,
    failures: Arc<Failures>,
    status_cache: Arc<StatusCache>,
    capacities: Arc<FreeCapacity>,
    disks: Arc<DiskMonitor>,
    lags: Arc<ConsumerLags>,
    metrics: AutoscalingMetrics,
    observer: Observer,
    streams: BTreeMap<StreamUid, StreamState>,
}

/// An autoscaled stream at the start of a round.
struct ScaledStream<'a> {
    object: &'a DataStream,
    stream: Arc<Stream>,
    policy: Policy,
    limits: WriteLimits,
    shards: BTreeMap<ShardId, MeasuredShard>,
    overloaded: Option<Overloaded>,
}

/// What the streams share, so that each reshard leaves less for the streams after it.
struct Free {
    account_shards: u32,
    pool_replicas: BTreeMap<String, u32>,
}

struct StreamState {
    autoscaler: StreamAutoscaler,
    persist_schedule: PersistSchedule,
    /// The history as JSON, as `status.autoscaling.memory` has it.
    persisted: Option<String>,
}

impl Autoscaling {
    #[allow(clippy::too_many_arguments)] // Each argument has a type of its own.
    pub fn new(
        (events, failures): (EventRecorder, Arc<Failures>),
        catalog: Arc<KubernetesCatalog>,
        clock: Arc<dyn Clock>,
        prometheus: Option<Prometheus>,
        pods: Arc<RemoteShards>,
        status_cache: Arc<StatusCache>,
        (capacities, disks): (Arc<FreeCapacity>, Arc<DiskMonitor>),
        lags: Arc<ConsumerLags>,
        metrics: AutoscalingMetrics,
    ) -> Self {
        Self {
            catalog,
            clock,
            events,
            failures,
            status_cache,
            capacities,
            disks,
            lags,
            metrics,
            observer: Observer::new(prometheus, pods),
            streams: BTreeMap::new(),
        }
    }

    /// Runs one round per `round_interval` until `stop` is cancelled.
    pub async fn run(mut self, round_interval: Duration, stop: CancellationToken) {
        let mut ticks = interval(round_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let rounds = async {
            loop {
                ticks.tick().await;
                let start = Instant::now();
                self.scale_all().await;
                self.failures.end_round(WORK, start);
            }
        };
        stop.run_until_cancelled(rounds).await;
    }

    async fn scale_all(&mut self) {
        let objects = self.catalog.data_streams();
        let names: BTreeSet<_> = objects.iter().map(ResourceExt::name_any).collect();
        self.status_cache.retain(&names);
        let scaled: Vec<_> = objects.iter().filter_map(|it| self.scaled(it)).collect();
        let snapshot = self.catalog.snapshot();
        let uids: BTreeSet<_> = snapshot.streams.values().map(|stream| stream.uid).collect();
        self.streams.retain(|stream, _| uids.contains(stream));
        let shards: Vec<_> = scaled.iter().flat_map(|it| it.shards.values()).collect();
        let measurement = self.observer.measure(&shards, &*self.clock).await;
        self.metrics.count(&measurement);
        let mut free = Free {
            account_shards: self.catalog.snapshot().shards_left(),
            pool_replicas: self.capacities.all(),
        };
        let observations = self.observe(&scaled, &free);
        let to_sketch = scaled
            .iter()
            .zip(&observations)
            .flat_map(|(it, observation)| {
                let ids = observation.shards_to_sketch.iter();
                ids.filter_map(|id| it.shards.get(id))
            });
        let to_sketch: Vec<_> = to_sketch.collect();
        let mut sketches = self.observer.sketches(&to_sketch, self.clock.now()).await;
        for (stream, observation) in scaled.iter().zip(observations) {
            let own = observation
                .shards_to_sketch
                .iter()
                .filter_map(|id| Some((*id, sketches.remove(&stream.shards.get(id)?.uid)?)));
            let own = own.collect();
            self.scale(stream, observation, &own, &mut free).await;
        }
        let labels = scaled.iter().map(|it| it.stream.name.as_str().to_owned());
        self.metrics.streams.retain(&labels.collect());
    }

    /// The stream of `object`, if it is serving, intact and autoscaled. Clears the report of a stream that is not autoscaled.
    fn scaled<'a>(&self, object: &'a DataStream) -> Option<ScaledStream<'a>> {
        let name = object.name_any();
        let stream = self.catalog.stream_of(&name).filter(|it| it.is_serving())?;
        if policy::has_lost_data(object) {
            return None;
        }
        let limits = policy::limits(object);
        let Some(policy) = policy::settings(object).policy(&stream, &limits, self.clock.now())
        else {
            self.status_cache.write(&name, StreamReport::default());
            return None;
        };
        let mut voters = self.catalog.reported_voters(&stream.name);
        let open = stream.open_shards.iter().filter_map(|(_, id)| {
            let shard = stream.shards.get(&id)?;
            // While replicas move, the leader may be on a pod that the shard is leaving.
            let mut pods = voters.remove(&id).unwrap_or_default();
            pods.retain(|pod| !shard.replicas.contains(pod));
            pods.extend(shard.replicas.iter().cloned());
            let measured = MeasuredShard {
                uid: shard.uid,
                opened_at: opened_at(shard, self.clock.now()),
                pods,
            };
            Some((id, measured))
        });
        let shards: BTreeMap<_, _> = open.collect();
        let report = self.disks.latest();
        let report = report.filter(|it| it.finished_at.elapsed() < DISK_REPORT_AGE_MAX);
        let overloaded = report.and_then(|report| {
            let pods = shards.values().flat_map(|it| &it.pods);
            let pods = pods.filter(|pod| report.is_overloaded(pod, Overloaded::AFTER));
            pods.min().cloned().map(Overloaded::Pod)
        });
        Some(ScaledStream {
            object,
            stream,
            policy,
            limits,
            shards,
            overloaded,
        })
    }

    /// Gives each stream's autoscaler the readings of its shards, and the lag of its consumers if that is new.
    fn observe(&mut self, scaled: &[ScaledStream<'_>], free: &Free) -> Vec<Observation> {
        let snapshot = self.catalog.snapshot();
        let now = self.clock.now();
        let mut lags = self.lags.take_new();
        let observations = scaled.iter().map(|it| {
            let state = self.streams.entry(it.stream.uid);
            let state = state.or_insert_with(|| StreamState::resume(it.object, now));
            if let Some(lags) = &mut lags {
                let lags = lags.remove(&it.stream.name).unwrap_or_default();
                state.autoscaler.observe_lags(lags, now);
            }
            let reading = |shard: &Shard| self.observer.reading(it.shards.get(&shard.id)?);
            let target = it.target(&snapshot, free);
            state.autoscaler.observe(&target, reading, now)
        });
        observations.collect()
    }

    async fn scale(
        &mut self,
        scaled: &ScaledStream<'_>,
        observation: Observation,
        sketches: &Sketches,
        free: &mut Free,
    ) {
        let object = scaled.object;
        let stream = &scaled.stream;
        let name = object.name_any();
        let now = self.clock.now();
        let target = scaled.target(&self.catalog.snapshot(), free);
        let state = self.streams.entry(stream.uid);
        let state = state.or_insert_with(|| StreamState::resume(object, now));
        let decision = state.autoscaler.decide(&target, observation, sketches, now);
        let label = stream.name.as_str();
        self.metrics.streams.show(label, &decision.plan);
        let must_persist = decision.has_observed_change || state.persisted.is_none();
        if state.persist_schedule.should_persist(must_persist, now) {
            state.persisted = serde_json::to_string(&state.autoscaler.persisted()).ok();
        }
        let previous = self.status_cache.read(&name);
        let reported = previous.as_ref().and_then(|report| report.status.as_ref());
        let report = status::report(
            &decision,
            &self.observer.sources(scaled.shards.values(), now),
            policy::settings(object).windows(now),
            state.persisted.clone(),
            reported.or(status_of(object)),
            now,
        );
        self.status_cache.write(&name, report);
        let ScalingAction::Reshard(change) = decision.action else {
            return;
        };
        let placement = PlacementSpec::of(object);
        if let Some(replicas) = free.pool_replicas.get_mut(&placement.pool) {
            let plan = &decision.plan;
            let added = plan.shards_after().saturating_sub(plan.open_shards);
            *replicas = replicas.saturating_sub(added.saturating_mul(placement.factor));
        }
        let reason = change.reason.clone();
        match self.catalog.commit(change.into()).await {
            Ok(_) => {
                self.metrics.streams.resharded(label);
                info!(stream = name, reason, "resharding");
                self.events.emit(&object.object_ref(&()), event(reason));
            }
            Err(failure) => {
                warn!(stream = name, %failure, reason, "reshard failed, retrying");
                let error = with_causes(&failure);
                self.failures
                    .record(Some(label), WORK, &error, Instant::now());
            }
        }
        free.account_shards = self.catalog.snapshot().shards_left();
    }
}

impl ScaledStream<'_> {
    fn target(&self, snapshot: &Snapshot, free: &Free) -> ScalingTarget<'_> {
        let placement = PlacementSpec::of(self.object);
        let free_replicas = free.pool_replicas.get(&placement.pool);
        let free_shards = free_replicas.map(|free| free / placement.factor.max(1));
        ScalingTarget {
            stream: &self.stream,
            policy: self.policy.clone(),
            limits: self.limits,
            headroom: headroom(snapshot, &self.stream, free.account_shards, free_shards),
            overloaded: self.overloaded.clone(),
            is_dry_run: policy::settings(self.object).is_dry_run(),
        }
    }
}

impl StreamState {
    /// Continues with the history in the status of the object. An unreadable history is dropped: merges then wait
    /// longer.
    fn resume(object: &DataStream, now: Timestamp) -> Self {
        let persisted = status_of(object).and_then(|status| status.memory.clone());
        let history = persisted
            .as_deref()
            .and_then(|json| serde_json::from_str(json).ok());
        Self {
            autoscaler: history.map_or_else(StreamAutoscaler::default, StreamAutoscaler::resume),
            persist_schedule: PersistSchedule::new(PERSIST_INTERVAL, now),
            persisted,
        }
    }
}

fn status_of(object: &DataStream) -> Option<&AutoscalingStatus> {
    object.status.as_ref()?.autoscaling.as_ref()
}

fn event(reason: String) -> EventMessage {
    EventMessage {
        severity: Severity::Normal,
        reason: "Autoscaling".to_owned(),
        action: "Autoscale".to_owned(),
        text: reason,
    }
}
