//! Plans a pool's pod count, the placement of new shards, and replica moves. It does no I/O.

use anabranch_crds::shard_pool::set_name;
use anabranch_domain::{PodName, ShardUid};
use kube::ResourceExt as _;

use super::candidates::LostPod;
use super::claims::{has_volume, is_unread_restore, pod_of_claim};
use super::observe::ObservedPool;
use super::placement::{
    self, Candidate, MoveCause, PlacedShard, PodHealth, PodRole, Pool, PoolLimits, ShardStage,
    Sizing,
};
use super::replacement::{Replacement, plan_replacement, retired_pods};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) pods: u32,
    /// The new list of pods for each shard whose assignment changes.
    pub(super) placements: Vec<(ShardUid, Vec<PodName>)>,
    /// Number of new shards that do not fit on the pool's pods.
    pub(super) unassigned_shards: usize,
    /// How many more replicas of open shards fit.
    pub(super) free_replicas: u32,
    pub(super) moves: Moves,
    pub(super) replacement: Replacement,
    /// `Some` if the pool is to be deleted. It lists the pods whose claims are deleted with the pool.
    pub(super) retired_pods: Option<Vec<PodName>>,
    /// What the placements are based on.
    pub(super) pool: Pool,
}

/// What a plan needs to know about earlier reconciles.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct PoolHistory {
    /// Whether the health of all pods has been unchanged for a while.
    pub(super) is_steady: bool,
    /// Whether the previous plan emptied pods.
    pub(super) is_draining: bool,
}

/// Moves in a pool, for its status and metrics.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Moves {
    /// Causes of the moves that start now.
    pub(super) causes: Vec<MoveCause>,
    /// Number of replicas on pods that will be removed.
    pub(super) leaving_replicas: usize,
    pub(super) leaving_pods: Vec<PodName>,
    /// Number of shards that are moving, for any cause.
    pub(super) moving_shards: usize,
    /// Number of shards that wait for room to leave another pool, or a volume that is replaced.
    pub(super) blocked_shards: usize,
    /// Number of replicas on lost pods.
    pub(super) lost_replicas: usize,
    /// The pods whose replicas are replaced on other pods.
    pub(super) lost_pods: Vec<LostPod>,
}

/// Number of pods in the current `StatefulSet`.
pub(super) fn current_pods(observed: &ObservedPool) -> u32 {
    let current_pods = observed.set.as_ref().and_then(|set| set.spec.replicas);
    current_pods.map_or(0, |replicas| u32::try_from(replicas).unwrap_or(0))
}

/// The number of pods that must run so that the operator can read volumes whose content it cannot know otherwise. These
/// are all volumes if the pool starts, retires, or has streams without shards. At any other time, they are the restored
/// volumes. Pods that turn out to have logs then stay.
fn pods_for_volumes(observed: &ObservedPool) -> u32 {
    let has_no_shards = observed.shards.is_empty();
    let is_starting = observed.set.is_none() && (has_no_shards || observed.pods.is_empty());
    let reads_all =
        is_starting || observed.is_retiring() || (has_no_shards && observed.streams > 0);
    let set = set_name(&observed.pool.name_any());
    let claims = observed
        .claims
        .iter()
        .filter(|claim| (reads_all && has_volume(claim)) || is_unread_restore(claim));

    // A `StatefulSet` that is recreated keeps its pods.
    let kept = observed
        .pods
        .iter()
        .filter(|_| observed.set.is_none())
        .filter_map(|pod| pod.name_any().parse().ok());
    let pods = claims.filter_map(|claim| pod_of_claim(claim, &set));
    pods.chain(kept)
        .map(|pod: PodName| pod.ordinal().saturating_add(1))
        .max()
        .unwrap_or(0)
}

/// The shards, each with only those of its pods that are in this pool. A shard that arrives from another pool thus
/// needs room as a new shard does.
fn own_part(observed: &ObservedPool) -> Vec<PlacedShard> {
    let set = set_name(&observed.pool.name_any());
    let mut shards = observed.shards.clone();
    shards.retain_mut(|shard| {
        let was_assigned = !shard.replicas.is_empty();
        shard.replicas.retain(|pod| pod.stateful_set() == set);
        shard.voters.retain(|pod| pod.stateful_set() == set);
        !(was_assigned && shard.replicas.is_empty() && shard.stage == ShardStage::Retained)
    });
    shards
}

/// Number of pods to consider: those that exist, that the pool could need, or that have replicas.
pub(super) fn candidate_count(observed: &ObservedPool) -> u32 {
    let current_pods = current_pods(observed);
    let sizing = sizing(observed, PoolHistory::default());
    let pods = placement::required_pods(&own_part(observed), &[], limits(observed), sizing).total;
    // Each pod can be lost or full, and need a replacement.
    pods.saturating_add(pods.max(current_pods))
}

fn limits(observed: &ObservedPool) -> PoolLimits {
    let (pods_min, pods_max) = observed.pool.spec.bounds();
    let for_load = observed
        .pool
        .status
        .as_ref()
        .and_then(|status| status.overload);
    PoolLimits {
        pods_min: for_load.map_or(pods_min, |overload| {
            overload.pods.min(pods_max).max(pods_min)
        }),
        pods_max,
        shards_per_pod: observed.pool.spec.pods.shards_per_pod,
    }
}

fn sizing(observed: &ObservedPool, history: PoolHistory) -> Sizing {
    Sizing {
        current_pods: current_pods(observed),
        planned_replicas: observed.planned_replicas,
        is_draining: history.is_draining,
    }
}

/// Plans the next step for one pool. `candidates` are its own pods, followed by the foreign ones.
pub(super) fn plan(
    observed: &ObservedPool,
    mut candidates: Vec<Candidate>,
    lost_pods: Vec<LostPod>,
    history: PoolHistory,
) -> Plan {
    let limits = limits(observed);
    let current_pods = current_pods(observed);
    let sizing = sizing(observed, history);

    let own_count = candidates.partition_point(|candidate| candidate.role != PodRole::Foreign);
    let own = &mut candidates[..own_count];
    let replacement = plan_replacement(observed, own, current_pods);
    let retired_pods = retired_pods(observed, own);
    let required = placement::required_pods(&own_part(observed), own, limits, sizing);
    let pods = required.total.max(replacement.pods);
    let mut target_pods = required.target;
    // New shards must not wait for a pod whose storage class may never give it a volume.
    let spare = own[..replacement.pods as usize].last();
    if spare.is_some_and(|spare| spare.health == PodHealth::Up || spare.may_have_logs) {
        target_pods = target_pods.max(replacement.pods);
    }

    let pool = Pool {
        shards: observed.shards.clone(),
        candidates,
        target_pods,
        shards_per_pod: limits.shards_per_pod,
    };
    let placements = placement::assign_new_shards(&pool);
    let new_shards = pool.shards.iter().filter(|shard| shard.replicas.is_empty());
    let unassigned_shards = new_shards.count() - placements.len();
    let extended = placement::add_missing_replicas(&pool);
    let changes = if placements.is_empty() && extended.is_empty() {
        placement::plan_moves(&pool, history.is_steady)
    } else {
        // Moves start after all shards are assigned.
        Vec::new()
    };

    let displaced = pool.displaced_replicas();
    let causes = changes.iter().map(|change| change.cause).collect();
    let moved = changes
        .into_iter()
        .map(|change| (change.shard, change.pods));
    let is_leaving = |candidate: &&Candidate| {
        let ordinal = candidate.pod.ordinal();
        (target_pods.max(replacement.pods)..pods.min(current_pods)).contains(&ordinal)
            && candidate.role != PodRole::Foreign
            && candidate.health != PodHealth::Lost
    };
    Plan {
        pods: pods.max(pods_for_volumes(observed)),
        unassigned_shards,
        free_replicas: placement::free_replicas(&pool, limits, sizing),
        moves: Moves {
            causes,
            leaving_replicas: displaced.leaving,
            leaving_pods: pool
                .candidates
                .iter()
                .filter(is_leaving)
                .map(|candidate| candidate.pod.clone())
                .collect(),
            moving_shards: pool.moving_shards(),
            blocked_shards: placement::blocked_shards(&pool),
            lost_replicas: displaced.lost,
            lost_pods,
        },
        placements: placements
            .into_iter()
            .chain(extended)
            .chain(moved)
            .collect(),
        replacement,
        retired_pods,
        pool,
    }
}
