//! Reconciles all pools: observes them, plans, applies the plan and writes their status.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::{Assignment, KubernetesCatalog, with_causes};
use anabranch_crds::condition::{
    Condition, ConditionStatus, ConditionType, ConditionUpdate, Reason, find,
};
use anabranch_crds::{ShardPool, Time, labels};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::{PodName, ShardUid};
use anabranch_process::{Clock as _, SystemClock};
use anabranch_shard_api::RemoteShards;
use anyhow::Context as _;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::core::NamespaceResourceScope;
use kube::{Resource, ResourceExt as _};
use serde_json::Value;
use tracing::{info, warn};

use super::candidates::{ObservedPods, PodHealthTracker, foreign_candidates};
use super::children::{PlacingCatalog, ReconciledPools};
use super::claim_writes::LISTING_STREAMS;
use super::free_capacity::FreeCapacity;
use super::metrics::PoolMetrics;
use super::observe::{ObservedPool, observe};
use super::overload::{GROW_AFTER, LoadPlan, PoolLoad, plan_for_load};
use super::placement::{Candidate, Occupancy, PodHealth};
use super::plan::{Plan, candidate_count, current_pods, plan};
use super::replacement::{desired_class, is_class_changed, is_outdated};
use super::status::{Outcome, VolumeState};
use super::volumes::{VolumeExpansion, volume_expansion};
use super::{apply, status, volumes};
use crate::apply_cache::ApplyCache;
use crate::disks::{DiskMonitor, DiskReport};
use crate::events::{EventMessage, EventRecorder, Severity, condition_events};
use crate::failures::{Failures, overrule};
use crate::health::HealthMonitor;
use crate::recovery::without_used_children;
use crate::resources::{ShardPodSettings, network_policy, service, set_name, stateful_set};
use crate::rollouts::{RolloutTracker, stop_rolling_update};
use crate::streams::PlacementSpec;

const FIELD_MANAGER: &str = "anabranch-operator-pools";
/// In the text of a failure.
const READING: &str = "reading the ShardPool";
const APPLYING: &str = "applying the ShardPool";
const PLACING_CHILDREN: &str = "assigning child shards to pods";
const WRITING_STATUS: &str = "writing the status";

/// Disks from an older report count as unknown.
const DISK_REPORT_AGE_MAX: Duration = Duration::from_secs(15);

/// Delays before replicas move.
#[derive(Debug, Clone, Copy)]
pub struct PoolTimeouts {
    /// How long the health of a pool's pods must be unchanged before its shards are rebalanced. `None` disables it.
    pub rebalance_after: Option<Duration>,
    /// How long a pod must be lost before its replicas are replaced on other pods. `None` disables it.
    pub replace_after: Option<Duration>,
}

pub struct PoolController {
    pub client: kube::Client,
    pub namespace: String,
    pub catalog: Arc<KubernetesCatalog>,
    pub pod_settings: ShardPodSettings,
    pub events: EventRecorder,
    pub apply_cache: ApplyCache,
    pub disks: Arc<DiskMonitor>,
    pub health: Arc<HealthMonitor>,
    pub remote: Arc<RemoteShards>,
    pub failures: Arc<Failures>,
    pub timeouts: PoolTimeouts,
    pub metrics: PoolMetrics,
    pub free_capacity: Arc<FreeCapacity>,
    pub placing_catalog: Arc<PlacingCatalog>,
    pod_health: Mutex<PodHealthTracker>,
    /// Pools whose last plan emptied pods.
    draining: Mutex<BTreeSet<String>>,
    pub(super) rollouts: Mutex<RolloutTracker>,
}

struct PoolPods {
    candidates: Vec<Candidate>,
    lost_pods: Vec<(PodName, &'static str)>,
    is_steady: bool,
}

impl PoolController {
    #[allow(clippy::too_many_arguments)] // One of each.
    pub fn new(
        client: kube::Client,
        namespace: String,
        catalog: Arc<KubernetesCatalog>,
        pod_settings: ShardPodSettings,
        events: EventRecorder,
        (disks, health, remote): (Arc<DiskMonitor>, Arc<HealthMonitor>, Arc<RemoteShards>),
        failures: Arc<Failures>,
        timeouts: PoolTimeouts,
        metrics: PoolMetrics,
    ) -> Self {
        Self {
            client,
            namespace,
            placing_catalog: Arc::new(PlacingCatalog::new(Arc::clone(&catalog))),
            catalog,
            pod_settings,
            events,
            apply_cache: ApplyCache::default(),
            disks,
            health,
            remote,
            failures,
            timeouts,
            metrics,
            free_capacity: Arc::default(),
            pod_health: Mutex::default(),
            draining: Mutex::default(),
            rollouts: Mutex::default(),
        }
    }

    fn observe_pods(&self, observed: &ObservedPool, disk_report: Option<&DiskReport>) -> PoolPods {
        let no_disks = BTreeMap::new();
        let name = observed.pool.name_any();
        let observed_pods = ObservedPods {
            current_pods: current_pods(observed),
            pods: &observed.pods,
            claims: &observed.claims,
            disks: disk_report.map_or(&no_disks, |disk_report| &disk_report.disks),
        };
        let now = Instant::now();
        let pod_health = self.pod_health.lock();
        let mut pod_health = pod_health.unwrap_or_else(PoisonError::into_inner);
        let replace_after = self.timeouts.replace_after;
        let pods = candidate_count(observed);
        let set = set_name(&name);
        let (candidates, lost_pods) =
            pod_health.candidates(&set, pods, &observed_pods, replace_after, now);
        let period = self.timeouts.rebalance_after;
        let is_steady = pod_health.is_steady(&name, &candidates, period, now);
        PoolPods {
            candidates,
            lost_pods,
            is_steady,
        }
    }

    /// `all` has the pods of every pool, because a stream can arrive from any.
    fn plan(&self, observed: &ObservedPool, own: &PoolPods, all: &[PoolPods]) -> Plan {
        let name = observed.pool.name_any();
        let known = all.iter();
        let known = known.flat_map(|it| &it.candidates);
        let mut candidates = own.candidates.clone();
        candidates.extend(foreign_candidates(
            &set_name(&name),
            &observed.shards,
            &known,
        ));
        let mut draining = self.draining.lock().unwrap_or_else(PoisonError::into_inner);
        let plan = plan(
            observed,
            candidates,
            own.lost_pods.clone(),
            own.is_steady,
            draining.remove(&name),
        );
        if !plan.moves.leaving_pods.is_empty() {
            draining.insert(name);
        }
        plan
    }

    /// Applies an object of a pool if that is due. Returns whether it was sent.
    pub(super) async fn apply(
        &self,
        object: &Value,
        generation: Option<i64>,
    ) -> Result<bool, kube::Error> {
        let place = (&self.client, self.namespace.as_str());
        let cache = &self.apply_cache;
        cache.apply(place, FIELD_MANAGER, object, generation).await
    }

    pub(super) fn api<T>(&self) -> kube::Api<T>
    where
        T: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        kube::Api::namespaced(self.client.clone(), &self.namespace)
    }
}

/// Conditions by pool name.
pub type Conditions = BTreeMap<String, Vec<Condition>>;

/// Reconciles all pools. A failure of one pool does not affect the others. Returns their conditions, or `None` if the
/// list of pools fails.
pub async fn reconcile(
    pools: &PoolController,
    placements: &BTreeMap<String, PlacementSpec>,
) -> Option<Conditions> {
    let snapshot = pools.catalog.snapshot();
    // The last report is recent enough. A new one would wait for unreachable pods.
    let disk_report = pools
        .disks
        .latest()
        .filter(|report| report.finished_at.elapsed() < DISK_REPORT_AGE_MAX);
    let guarded = pools.api();
    let claims = pools.api();
    let pods = (&pools.api(), &pools.api());
    let load = |shard| pools.disks.write_rate(shard);
    let start = Instant::now();
    let work = "listing the pools";
    let skip = |pool: &str, error: &str| {
        for (stream, _) in placements.iter().filter(|(_, it)| it.pool == pool) {
            let failures = &pools.failures;
            failures.record(Some(stream), READING, &error, Instant::now());
        }
    };
    let mut observed = match observe(
        &guarded,
        pods,
        &claims,
        &pools.catalog,
        placements,
        (load, skip),
    )
    .await
    {
        Ok(observed) => observed,
        Err(failure) => {
            warn!(%failure, "list of pools failed, retrying");
            pools
                .failures
                .record(None, work, &with_causes(&failure), Instant::now());
            return None;
        }
    };
    pools.failures.end(None, work);
    let mut all_conditions = Conditions::new();
    let mut free_capacity = BTreeMap::new();
    observed.retain(|it| it.pool.metadata.deletion_timestamp.is_none());
    let all_pods = observed.iter();
    let all_pods = all_pods.map(|it| pools.observe_pods(it, disk_report.as_deref()));
    let all_pods: Vec<_> = all_pods.collect();
    let mut reconciled = ReconciledPools::new(&snapshot, placements);
    for (observed, own_pods) in observed.into_iter().zip(&all_pods) {
        let name = observed.pool.name_any();
        let mut plan = pools.plan(&observed, own_pods, &all_pods);
        pools
            .list_streams(&observed, disk_report.as_deref(), &mut plan.placements)
            .await;
        let outcome = reconcile_pool(pools, &observed, &plan, &snapshot).await;
        if outcome == Outcome::Paused {
            free_capacity.insert(name.clone(), 0);
        } else {
            pools.metrics.count(&name, &plan.moves);
            free_capacity.insert(name.clone(), plan.free_replicas);
        }
        let for_load = load_plan(&observed, &plan, own_pods, disk_report.as_deref());
        let conditions = match write_status(pools, &observed, (&plan, for_load), &outcome).await {
            Ok(conditions) => conditions,
            Err(failure) => {
                warn!(pool = name, %failure, "status of pool not written, retrying");
                let error = with_causes(failure.as_ref());
                pools.failures.record_pool(&name, WRITING_STATUS, &error);
                let previous = observed.pool.status.as_ref();
                let mut conditions = previous.map(|it| it.conditions.clone()).unwrap_or_default();
                if let Ok(now) = Time::from_millis(SystemClock.now().as_millis()) {
                    add_failure(pools, &observed.pool, &mut conditions, now);
                }
                conditions
            }
        };
        if matches!(outcome, Outcome::Applied { .. }) {
            reconciled.add(&name, plan.pool);
        }
        all_conditions.insert(name, conditions);
    }
    pools.placing_catalog.update(reconciled);
    for work in [READING, LISTING_STREAMS, PLACING_CHILDREN, WRITING_STATUS] {
        pools.failures.end_round(work, start);
    }
    pools.free_capacity.set(free_capacity);
    pools
        .rollouts()
        .retain_pools(|pool| all_conditions.contains_key(pool));
    let pod_health = pools.pod_health.lock();
    let mut pod_health = pod_health.unwrap_or_else(PoisonError::into_inner);
    for deleted in pod_health.retain_pools(|pool| all_conditions.contains_key(pool)) {
        pools.metrics.remove_pool(&deleted);
        let draining = pools.draining.lock();
        draining
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&deleted);
    }
    Some(all_conditions)
}

async fn reconcile_pool(
    pools: &PoolController,
    observed: &ObservedPool,
    plan: &Plan,
    snapshot: &Snapshot,
) -> Outcome {
    let paused = observed.pool.annotations();
    let paused = paused.get(labels::RECONCILIATION_PAUSED);
    let applied = if paused.is_some_and(|it| it == "true") {
        Ok(None)
    } else {
        apply_pool(pools, observed, plan, snapshot).await.map(Some)
    };
    // The next requests may hang. Meanwhile, `write_health` shows the failure.
    let name = observed.pool.name_any();
    let failures = &pools.failures;
    match &applied {
        Ok(_) => failures.end_pool(&name, APPLYING),
        Err(error) => failures.report_pool(&name, APPLYING, &with_causes(error.as_ref())),
    }
    // The budget follows the health of the pods also while the pool is paused or fails.
    let applied_set = applied.as_ref().ok().and_then(|it| it.as_ref()?.1.as_ref());
    let set = applied_set.or(observed.set.as_ref());
    let rollout = pools
        .roll_out(observed, plan, set, applied_set.is_some())
        .await;
    match (applied, rollout.context("rollout or disruption budget")) {
        (Err(failure), _) | (_, Err(failure)) => {
            let failure = with_causes(failure.as_ref());
            warn!(pool = name, failure, "reconcile of pool failed, retrying");
            Outcome::Failed(failure)
        }
        (Ok(None), Ok(_)) => Outcome::Paused,
        (Ok(Some((volumes, _))), Ok(rollout)) => Outcome::Applied {
            volumes,
            rollout,
            image: pools.pod_settings.image.clone(),
        },
    }
}

/// Applies the pool's objects, and assigns its shards. Returns the `StatefulSet`, unless it is being recreated.
async fn apply_pool(
    pools: &PoolController,
    observed: &ObservedPool,
    plan: &Plan,
    snapshot: &Snapshot,
) -> anyhow::Result<(VolumeState, Option<StatefulSet>)> {
    let pool = &observed.pool;
    let settings = &pools.pod_settings;
    let volumes = expand_volumes(pools, observed).await;
    let volumes = volumes.context("expand the volumes")?;
    // Pods lose their addresses if the Service is deleted.
    let set_name = set_name(&pool.name_any());
    let health = pools.health.latest();
    if health.is_some_and(|it| {
        it.unreachable
            .iter()
            .any(|pod| pod.stateful_set() == set_name)
    }) {
        pools.apply_cache.forget("Service", &set_name);
    }
    // The Service comes first: pods need it for their DNS names.
    let applied = pools.apply(&service(pool, settings.port), None).await;
    applied.context("apply the Service")?;
    if settings.network_policies {
        let applied = pools.apply(&network_policy(pool, settings), None).await;
        applied.context("apply the NetworkPolicy")?;
    }
    let mut set = None;
    if volumes != VolumeState::RecreatingStatefulSet {
        let size = match &volumes {
            VolumeState::Refused { .. } => volumes::template_size(observed.set.as_ref()),
            _ => None,
        };
        let size = size.as_deref().unwrap_or(&pool.spec.pods.storage.size);
        let desired = stateful_set(pool, settings, plan.pods, size);
        let applied = apply_set(pools, observed, &desired).await;
        set = Some(applied.context("apply the StatefulSet")?);
    }
    let (placements, held) =
        without_used_children(&*pools.remote, snapshot, &plan.placements).await;
    for it in held {
        warn!(stream = %it.stream, reason = it.reason, "child shards not assigned to pods, retrying");
        pools.failures.record(
            Some(it.stream.as_str()),
            PLACING_CHILDREN,
            &it.reason,
            Instant::now(),
        );
    }
    let assigned = assign_pods(pools, snapshot, &placements).await;
    assigned.context("assign shards to pods")?;
    let removed = pools.remove_volumes(observed, plan).await;
    removed.context("delete the emptied volumes")?;
    Ok((volumes, set))
}

async fn apply_set(
    pools: &PoolController,
    observed: &ObservedPool,
    desired: &Value,
) -> Result<StatefulSet, kube::Error> {
    let known = observed.set.as_ref();
    if let Some(set) = known {
        stop_rolling_update(&pools.api(), set).await?;
    }
    let generation = known.and_then(|set| set.metadata.generation);
    let is_sent = pools.apply(desired, generation).await?;
    match known {
        Some(set) if !is_sent => Ok(set.clone()),
        _ => pools.read_set(&set_name(&observed.pool.name_any())).await,
    }
}

fn load_plan(
    observed: &ObservedPool,
    plan: &Plan,
    own: &PoolPods,
    report: Option<&DiskReport>,
) -> LoadPlan {
    let pods = current_pods(observed);
    let current = || own.candidates.iter().take(pods as usize);
    let open = (observed.shards.iter()).filter(|it| it.occupancy != Occupancy::Closed);
    let used: BTreeSet<_> = open.flat_map(|it| &it.replicas).collect();
    let is_overloaded = |pod: &PodName| report.is_some_and(|it| it.is_overloaded(pod, GROW_AFTER));
    let load = PoolLoad {
        overloaded: (current().map(|it| it.pod.clone()).filter(is_overloaded)).collect(),
        write_bytes_per_second: observed.shards.iter().map(|it| it.load).sum(),
        pods,
        bounds: observed.pool.spec.bounds(),
        is_balanced: own.is_steady
            && plan.pods == pods
            && plan.placements.is_empty()
            && plan.moves.moving_shards == 0
            && current().all(|it| it.health == PodHealth::Up),
        has_idle_pod: current().any(|it| !used.contains(&it.pod)),
    };
    let before = observed.pool.status.as_ref().and_then(|it| it.overload);
    plan_for_load(&load, before, SystemClock.now())
}

async fn write_status(
    pools: &PoolController,
    observed: &ObservedPool,
    (plan, for_load): (&Plan, LoadPlan),
    outcome: &Outcome,
) -> anyhow::Result<Vec<Condition>> {
    let pool = &observed.pool;
    let now = Time::from_millis(SystemClock.now().as_millis())?;
    let health = pools.health.latest();
    let mut status = status::status(observed, plan, outcome, health.as_deref(), now);
    add_failure(pools, pool, &mut status.conditions, now);
    let previous = pool.status.as_ref();
    let previous = previous.map_or(&[][..], |status| &status.conditions);
    let is_applied = matches!(outcome, Outcome::Applied { .. });
    if is_applied {
        status.overload = for_load.kept;
    }
    let kind = ConditionType::ScalingLimited;
    let is_limited = find(&status.conditions, kind).map(|it| it.status);
    if let Some(text) = (for_load.limit).filter(|_| is_limited != Some(ConditionStatus::True)) {
        let update = ConditionUpdate::holds(kind, Reason::LimitReached, text);
        let generation = pool.metadata.generation;
        overrule(&mut status.conditions, previous, update, generation, now);
    }
    apply::write_status(&pools.api(), pool, &status).await?;
    if let Some(text) = for_load.growth.filter(|_| is_applied) {
        info!(pool = pool.name_any(), reason = text, "adding pods");
        let message = EventMessage {
            severity: Severity::Normal,
            reason: "PodsOverloaded".to_owned(),
            action: "Autoscale".to_owned(),
            text,
        };
        pools.events.emit(&pool.object_ref(&()), message);
    }
    for message in condition_events(previous, &status.conditions) {
        pools.events.emit(&pool.object_ref(&()), message);
    }
    Ok(status.conditions)
}

/// Shows a lasting failure of the work beside the reconcile, unless that has a problem itself.
fn add_failure(
    pools: &PoolController,
    pool: &ShardPool,
    conditions: &mut Vec<Condition>,
    now: Time,
) {
    if let Some(update) = pools.failure(&pool.name_any(), conditions) {
        let stored = pool.status.as_ref().map_or(&[][..], |it| &it.conditions);
        overrule(conditions, stored, update, pool.metadata.generation, now);
    }
}

/// Expands the pool's volumes to the requested size, if the API server accepts it, and gives new volumes the requested class.
async fn expand_volumes(
    pools: &PoolController,
    observed: &ObservedPool,
) -> anyhow::Result<VolumeState> {
    let size = &observed.pool.spec.pods.storage.size;
    if let Some(set) = observed.set.as_ref().filter(|_| is_class_changed(observed)) {
        pools.mark_claims(observed).await?;
        if set.metadata.deletion_timestamp.is_none() {
            apply::delete_without_pods(&pools.api(), set).await?;
        }
        return Ok(VolumeState::RecreatingStatefulSet);
    }
    let class = desired_class(observed);
    let kept = observed.claims.iter().filter(|it| !is_outdated(it, class));
    let VolumeExpansion {
        to_expand,
        expanding,
        is_template_outdated,
    } = volume_expansion(size, observed.set.as_ref(), kept);
    if let Some(refusal) = apply::expand_volumes(&pools.api(), &to_expand, size).await? {
        return Ok(VolumeState::Refused { refusal });
    }
    if let Some(set) = &observed.set {
        let is_terminating = set.metadata.deletion_timestamp.is_some();
        if is_template_outdated && !is_terminating {
            apply::delete_without_pods(&pools.api(), set).await?;
        }
        if is_template_outdated || is_terminating {
            return Ok(VolumeState::RecreatingStatefulSet);
        }
    }
    let claims = to_expand.into_iter().chain(expanding).collect();
    Ok(VolumeState::Expanding { claims })
}

/// Writes the assigned pods to the `Shard` objects.
async fn assign_pods(
    pools: &PoolController,
    snapshot: &Snapshot,
    placements: &[(ShardUid, Vec<PodName>)],
) -> anyhow::Result<()> {
    let placements: HashMap<_, _> = placements.iter().map(|(uid, pods)| (uid, pods)).collect();
    let mut assignments = Vec::new();
    for stream in snapshot.streams.values().filter(|_| !placements.is_empty()) {
        assignments.extend(stream.shards.values().filter_map(|shard| {
            Some(Assignment {
                stream: &stream.name,
                shard: shard.id,
                from: &shard.replicas,
                to: placements.get(&shard.uid)?,
            })
        }));
    }
    pools.catalog.assign_replicas(&assignments).await?;
    for it in assignments {
        let pods: Vec<_> = it.to.iter().map(PodName::as_str).collect();
        info!(stream = %it.stream, shard = %it.shard, ?pods, "assigned shard to pods");
    }
    Ok(())
}
