//! One round of the operator's autoscaler: measures all streams at once, then decides for each stream by itself. A
//! failure of one stream does not affect the others.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_autoscale::{Limit, Overloaded, Policy, Sketches, WriteLimits};
use anabranch_catalog::Catalog as _;
use anabranch_catalog::autoscaler::{
    Observation, ScalingAction, ScalingTarget, headroom, opened_at,
};
use anabranch_catalog_kube::with_causes;
use anabranch_crds::DataStream;
use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::health::OVERLOADED_AFTER;
use anabranch_domain::{ShardId, StreamUid};
use kube::ResourceExt;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tracing::{info, instrument, warn};

use super::controller::{Autoscaling, StreamState, status_of};
use super::observe::MeasuredShard;
use super::renewal::{may_renew, renewal};
use super::status_cache::StreamReport;
use super::{policy, status};
use crate::events::EventMessage;
use crate::pools::{Demand, FreeCapacity};
use crate::streams::PlacementSpec;

/// Names the work in the text of a failure.
const WORK: &str = "starting a reshard of the autoscaler";
const WAITING: &str = "a reshard waits";

/// An autoscaled stream at the start of a round.
struct ScaledStream<'a> {
    object: &'a DataStream,
    stream: Arc<Stream>,
    policy: Policy,
    limits: WriteLimits,
    shards: BTreeMap<ShardId, MeasuredShard>,
    overloaded: Option<Overloaded>,
}

/// The capacity that is left in a round. Each reshard leaves less for the streams after it.
struct SharedCapacity {
    /// How many more shards the quota of the account allows.
    account_shards: u32,
    pools: FreeCapacity,
    /// What the streams so far ask of their pools.
    demands: HashMap<StreamUid, Demand>,
}

impl Autoscaling {
    /// Runs one round per `round_interval` until `stop` is cancelled.
    pub async fn run(mut self, round_interval: Duration, stop: CancellationToken) {
        let mut ticks = interval(round_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let rounds = async {
            loop {
                ticks.tick().await;
                let start = Instant::now();
                self.scale_all().await;
                self.context.failures.end_round(WORK, start);
            }
        };
        stop.run_until_cancelled(rounds).await;
    }

    async fn scale_all(&mut self) {
        let objects = self.context.catalog.data_streams();
        let names: BTreeSet<_> = objects.iter().map(ResourceExt::name_any).collect();
        self.status_cache.retain(&names);
        let pools = self.capacity.free(&self.context.catalog.snapshot());
        let scaled: Vec<_> = objects
            .iter()
            .filter_map(|object| self.scaled(object, &pools))
            .collect();
        let snapshot = self.context.catalog.snapshot();
        let uids: BTreeSet<_> = snapshot.streams.values().map(|stream| stream.uid).collect();
        self.streams.retain(|stream, _| uids.contains(stream));

        let shards: Vec<_> = scaled
            .iter()
            .flat_map(|stream| stream.shards.values())
            .collect();
        let measurement = self.observer.measure(&shards, &*self.clock).await;
        self.metrics.count(&measurement);

        let mut free = SharedCapacity {
            account_shards: self.context.catalog.snapshot().shards_left(),
            pools: self.capacity.free(&self.context.catalog.snapshot()),
            demands: HashMap::new(),
        };
        let observations = self.observe(&scaled, &free);

        let to_sketch: Vec<_> = scaled
            .iter()
            .zip(&observations)
            .flat_map(|(stream, observation)| {
                observation
                    .shards_to_sketch
                    .iter()
                    .filter_map(|id| stream.shards.get(id))
            })
            .collect();
        let mut sketches = self.observer.sketches(&to_sketch, self.clock.now()).await;
        for (stream, observation) in scaled.iter().zip(observations) {
            let own = observation
                .shards_to_sketch
                .iter()
                .filter_map(|id| Some((*id, sketches.remove(&stream.shards.get(id)?.uid)?)))
                .collect();
            self.scale(stream, observation, &own, &mut free).await;
        }
        self.capacity.set_demands(free.demands);

        let labels = scaled
            .iter()
            .map(|scaled| scaled.stream.name.as_str().to_owned());
        self.metrics.streams.retain(&labels.collect());
    }

    /// The stream of `object`, if it is serving, intact and autoscaled. Writes the report of a stream that is not autoscaled.
    fn scaled<'a>(&self, object: &'a DataStream, pools: &FreeCapacity) -> Option<ScaledStream<'a>> {
        let name = object.name_any();
        let stream = self
            .context
            .catalog
            .stream_of(&name)
            .filter(|stream| stream.is_serving())?;
        if policy::has_lost_data(object) {
            return None;
        }

        let limits = policy::limits(object);
        let Some(policy) = policy::settings(object).policy(&stream, &limits, self.clock.now())
        else {
            let mut report = StreamReport::default();
            if pools.holds_back(&stream) {
                report.limit_by_pool(WAITING, &pools.limit(&PlacementSpec::of(object).pool));
            }
            self.status_cache.write(&name, report);
            return None;
        };

        let mut voters = self
            .context
            .catalog
            .replicas()
            .reported_voters(&stream.name);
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

        let overloaded = self.context.disks.recent().and_then(|report| {
            let pods = shards
                .values()
                .flat_map(|shard| &shard.pods)
                .filter(|pod| report.is_overloaded(pod, OVERLOADED_AFTER));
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
    fn observe(&mut self, scaled: &[ScaledStream<'_>], free: &SharedCapacity) -> Vec<Observation> {
        let snapshot = self.context.catalog.snapshot();
        let now = self.clock.now();
        let mut lags = self.lags.take_new();
        let observations = scaled.iter().map(|stream| {
            let state = self
                .streams
                .entry(stream.stream.uid)
                .or_insert_with(|| StreamState::resume(stream.object, now));
            if let Some(lags) = &mut lags {
                let lags = lags.remove(&stream.stream.name).unwrap_or_default();
                state.autoscaler.observe_lags(lags, now);
            }
            let reading = |shard: &Shard| self.observer.reading(stream.shards.get(&shard.id)?);
            let target = stream.target(&snapshot, free);
            state.autoscaler.observe(&target, reading, now)
        });
        observations.collect()
    }

    /// Decides for one stream, reports the decision, and starts its reshard.
    #[instrument(skip_all, fields(namespace = self.context.namespace, stream = scaled.object.name_any()))]
    async fn scale(
        &mut self,
        scaled: &ScaledStream<'_>,
        observation: Observation,
        sketches: &Sketches,
        free: &mut SharedCapacity,
    ) {
        let object = scaled.object;
        let stream = &scaled.stream;
        let name = object.name_any();
        let now = self.clock.now();
        let target = scaled.target(&self.context.catalog.snapshot(), free);
        let state = self
            .streams
            .entry(stream.uid)
            .or_insert_with(|| StreamState::resume(object, now));
        let mut decision = state.autoscaler.decide(&target, observation, sketches, now);
        let demand = Demand {
            shards: state.shards_to_request(&decision.plan, &target, now),
            renews_shards: !target.is_dry_run
                && !free.pools.holds_back(stream)
                && may_renew(stream, &target.policy),
        };
        free.demands.insert(stream.uid, demand);
        if demand.renews_shards
            && decision.plan.is_empty()
            && stream.running_reshard().is_none()
            && let Some(change) = renewal(stream, &self.capacity.renewals(stream))
        {
            decision.action = ScalingAction::Reshard(change);
        }
        let label = stream.name.as_str();
        self.metrics.streams.show(label, &decision.plan);

        let must_persist = decision.has_observed_change || state.persisted.is_none();
        if state.persist_schedule.should_persist(must_persist, now) {
            state.persisted = serde_json::to_string(&state.autoscaler.persisted()).ok();
        }

        let previous = self.status_cache.read(&name);
        let reported = previous.as_ref().and_then(|report| report.status.as_ref());
        let mut report = status::report(
            &decision,
            &self.observer.sources(scaled.shards.values(), now),
            policy::settings(object).windows(now),
            state.persisted.clone(),
            reported.or(status_of(object)),
            now,
        );
        let plan = &decision.plan;
        let placement = PlacementSpec::of(object);
        if free.pools.holds_back(stream) {
            report.limit_by_pool(WAITING, &free.pools.limit(&placement.pool));
        } else if plan.limited_by == Some(Limit::Pool) {
            let need = format!("the load requires {} shards", plan.desired_shards);
            report.limit_by_pool(&need, &free.pools.limit(&placement.pool));
        }
        self.status_cache.write(&name, report);

        let ScalingAction::Reshard(change) = decision.action else {
            return;
        };
        let added = plan.shards_after().saturating_sub(plan.open_shards);
        free.pools.take(&placement, added);

        let reason = change.reason.clone();
        match self.context.catalog.commit(change.into()).await {
            Ok(_) => {
                self.metrics.streams.resharded(label);
                info!(stream = name, reason, "resharding");
                let message = EventMessage::normal("Autoscaling", "Autoscale", reason);
                self.context.emit(object, message);
            }
            Err(failure) => {
                warn!(stream = name, %failure, reason, "reshard failed, retrying");
                let error = with_causes(&failure);
                self.context
                    .failures
                    .record(Some(label), WORK, &error, Instant::now());
            }
        }
        free.account_shards = self.context.catalog.snapshot().shards_left();
    }
}

impl ScaledStream<'_> {
    fn target(&self, snapshot: &Snapshot, free: &SharedCapacity) -> ScalingTarget<'_> {
        // A dry run asks for no pods, and shows what a pool that grows would allow.
        let is_dry_run = policy::settings(self.object).is_dry_run();
        let free_shards = (!is_dry_run).then(|| free.pools.shards(&PlacementSpec::of(self.object)));
        ScalingTarget {
            stream: &self.stream,
            policy: self.policy.clone(),
            limits: self.limits,
            headroom: headroom(snapshot, &self.stream, free.account_shards, free_shards),
            overloaded: self.overloaded.clone(),
            is_dry_run,
        }
    }
}
