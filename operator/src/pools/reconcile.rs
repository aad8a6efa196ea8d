//! Reconciles all pools: observes them, plans, applies the plan and writes their status.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::KubernetesCatalog;
use anabranch_crds::condition::Condition;
use anabranch_crds::{ShardPoolStatus, Time};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::{PodName, ShardUid};
use anabranch_process::{Clock as _, SystemClock};
use kube::core::NamespaceResourceScope;
use kube::{Resource, ResourceExt as _};
use tracing::{info, warn};

use super::candidates::{ObservedPods, PodHealthTracker};
use super::free_capacity::FreeCapacity;
use super::metrics::PoolMetrics;
use super::observe::{ObservedPool, observe};
use super::placement::PlacedShard;
use super::plan::{Plan, candidate_count, current_pods, plan};
use super::status::VolumeState;
use super::volumes::{VolumeExpansion, volume_expansion};
use super::{apply, status, volumes};
use crate::apply_cache::ApplyCache;
use crate::disks::{DiskMonitor, DiskReport};
use crate::events::{EventRecorder, condition_events};
use crate::resources::{
    ShardPodSettings, network_policy, pod_disruption_budget, service, set_name, stateful_set,
};
use crate::streams::PlacementSpec;

const FIELD_MANAGER: &str = "anabranch-operator-pools";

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
    pub timeouts: PoolTimeouts,
    pub metrics: PoolMetrics,
    pub free_capacity: Arc<FreeCapacity>,
    pod_health: Mutex<PodHealthTracker>,
    /// Pools whose last plan emptied pods.
    draining: Mutex<BTreeSet<String>>,
}

impl PoolController {
    #[allow(clippy::too_many_arguments)] // One of each.
    pub fn new(
        client: kube::Client,
        namespace: String,
        catalog: Arc<KubernetesCatalog>,
        pod_settings: ShardPodSettings,
        events: EventRecorder,
        disks: Arc<DiskMonitor>,
        timeouts: PoolTimeouts,
        metrics: PoolMetrics,
    ) -> Self {
        Self {
            client,
            namespace,
            catalog,
            pod_settings,
            events,
            apply_cache: ApplyCache::default(),
            disks,
            timeouts,
            metrics,
            free_capacity: Arc::default(),
            pod_health: Mutex::default(),
            draining: Mutex::default(),
        }
    }

    fn plan(&self, observed: &ObservedPool, disk_report: Option<&DiskReport>) -> Plan {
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
        let (pods, set) = (candidate_count(observed), set_name(&name));
        let (candidates, lost_pods) =
            pod_health.candidates(&set, pods, &observed_pods, replace_after, now);
        let period = self.timeouts.rebalance_after;
        let is_steady = pod_health.is_steady(&name, &candidates, period, now);
        let mut draining = self.draining.lock().unwrap_or_else(PoisonError::into_inner);
        let plan = plan(
            observed,
            candidates,
            lost_pods,
            is_steady,
            draining.remove(&name),
        );
        if !plan.moves.leaving_pods.is_empty() {
            draining.insert(name);
        }
        plan
    }

    fn api<T>(&self) -> kube::Api<T>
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
    let (guarded, claims) = (pools.api(), pools.api());
    let pods = (&pools.api(), &pools.api());
    let load = |shard| pools.disks.write_rate(shard);
    let observed = match observe(&guarded, pods, &claims, &pools.catalog, placements, load).await {
        Ok(observed) => observed,
        Err(failure) => {
            warn!(%failure, "list of pools failed, retrying");
            return None;
        }
    };
    let (mut all_conditions, mut free_capacity) = (Conditions::new(), BTreeMap::new());
    for observed in observed {
        let name = observed.pool.name_any();
        if observed.pool.metadata.deletion_timestamp.is_some() {
            continue;
        }
        let plan = pools.plan(&observed, disk_report.as_deref());
        pools.metrics.count(&name, &plan.moves);
        free_capacity.insert(name.clone(), plan.free_replicas);
        let conditions = match reconcile_pool(pools, &observed, &plan, &snapshot).await {
            Ok(status) => status.conditions,
            Err(failure) => {
                warn!(pool = name, %failure, "reconcile of pool failed, retrying");
                let previous = observed.pool.status;
                previous.map(|status| status.conditions).unwrap_or_default()
            }
        };
        all_conditions.insert(name, conditions);
    }
    pools.free_capacity.set(free_capacity);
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
) -> anyhow::Result<ShardPoolStatus> {
    let pool = &observed.pool;
    let volumes = expand_volumes(pools, observed).await?;
    // The Service comes first: pods need it for their DNS names.
    let tolerates_eviction = observed.shards.iter().all(PlacedShard::tolerates_eviction);
    let mut objects = vec![
        service(pool, pools.pod_settings.port),
        pod_disruption_budget(pool, tolerates_eviction),
    ];
    if pools.pod_settings.network_policies {
        objects.push(network_policy(pool, &pools.pod_settings));
    }
    if volumes != VolumeState::RecreatingStatefulSet {
        let size = match &volumes {
            VolumeState::Refused { .. } => volumes::template_size(observed.set.as_ref()),
            _ => None,
        };
        let size = size.as_deref().unwrap_or(&pool.spec.pods.storage.size);
        objects.push(stateful_set(pool, &pools.pod_settings, plan.pods, size));
    }
    for object in objects {
        let is_set = object["kind"] == "StatefulSet";
        let current = observed.set.as_ref().filter(|_| is_set);
        let generation = current.and_then(|set| set.metadata.generation);
        let objects = (&pools.client, pools.namespace.as_str());
        let applying = pools
            .apply_cache
            .apply(objects, FIELD_MANAGER, &object, generation);
        applying.await?;
    }
    assign_pods(pools, snapshot, &plan.placements).await?;
    let now = Time::from_millis(SystemClock.now().as_millis())?;
    let status = status::status(observed, plan, &volumes, now);
    let previous = pool.status.as_ref();
    let previous = previous.map_or(&[][..], |status| &status.conditions);
    apply::write_status(&pools.api(), pool, &status).await?;
    for message in condition_events(previous, &status.conditions) {
        pools.events.emit(&pool.object_ref(&()), message);
    }
    Ok(status)
}

/// Expands the pool's volumes to the requested size, if the API server accepts it.
async fn expand_volumes(
    pools: &PoolController,
    observed: &ObservedPool,
) -> anyhow::Result<VolumeState> {
    let size = &observed.pool.spec.pods.storage.size;
    let VolumeExpansion {
        to_expand,
        expanding,
        is_template_outdated,
    } = volume_expansion(size, observed.set.as_ref(), &observed.claims);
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
    for (uid, assigned_pods) in placements {
        let found = snapshot.streams.values().find_map(|stream| {
            let shard = stream.shards.values().find(|shard| shard.uid == *uid)?;
            Some((stream.name.clone(), shard.id, shard.replicas.clone()))
        });
        if let Some((stream, shard, from)) = found {
            pools
                .catalog
                .assign_replicas(&stream, shard, &from, assigned_pods)
                .await?;
            let pods: Vec<_> = assigned_pods.iter().map(PodName::as_str).collect();
            info!(%stream, %shard, ?pods, "assigned shard to pods");
        }
    }
    Ok(())
}
