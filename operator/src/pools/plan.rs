//! Plans a pool's pod count, the placement of new shards, and replica moves. It does no I/O.

use std::collections::BTreeSet;

use anabranch_crds::shard_pool::set_name;
use anabranch_domain::{PodName, ShardUid};
use kube::ResourceExt as _;

use super::candidates::{Candidates, LostPod};
use super::claims::{has_volume, is_unread_restore, pod_of_claim};
use super::observe::ObservedPool;
use super::placement::{
    self, Candidate, MoveCause, PlacedShard, PodHealth, Pool, PoolLimits, Room, ShardStage, Sizing,
    Volume,
};
use super::replacement::{Replacement, plan_replacement, retired_pods};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) pods: u32,
    /// The new list of pods for each shard whose assignment changes.
    pub(super) placements: Vec<(ShardUid, Vec<PodName>)>,
    /// Number of new shards that do not fit on the pool's pods.
    pub(super) unassigned_shards: usize,
    /// Shards that the autoscaler should replace.
    pub(super) renewals: Vec<ShardUid>,
    /// The slots that are left for reshards which have not begun.
    pub(super) free_slots: Room,
    /// Whether new pods are starting.
    pub(super) is_growing: bool,
    /// Whether new shards wait for those pods.
    pub(super) awaits_pods: bool,
    /// Why the pool does not get the pods that it needs.
    pub(super) obstacle: Option<String>,
    /// Empty pods to delete, so that a pod with data gets their node.
    pub(super) evicted: Vec<PodName>,
    /// The pods without data that do not start.
    pub(super) stuck_pods: BTreeSet<PodName>,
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
    /// Number of shards that have to move, and wait for room.
    pub(super) blocked_shards: usize,
    /// Number of shards that have half of their voters or more in one of three zones.
    pub(super) exposed_shards: usize,
    /// Number of replicas on lost pods.
    pub(super) lost_replicas: usize,
    /// The pods whose replicas are replaced on other pods.
    pub(super) lost_pods: Vec<LostPod>,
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
    }
}

/// The number of pods to ask for now, on the way to the target.
///
/// Pods that are created together get their zones in any order. If the first two of six shared a zone, the pool could
/// never shrink to three. So pods come in waves that leave the zones even, and each wave waits for its nodes.
fn next_wave(pool: &Pool, own: &Candidates, current_pods: u32) -> u32 {
    let zones = pool.required_zones.max(placement::growth_step(pool));
    let mut current = own.all.iter().take(current_pods as usize);
    // An autoscaler of nodes should see all that is missing.
    if zones == 1 || !own.stuck.is_empty() {
        pool.target_pods
    } else if current.any(|pod| pod.health == PodHealth::Absent && pod.node.is_none()) {
        pool.target_pods.min(current_pods)
    } else {
        let wave = 1 + current_pods / 8;
        pool.target_pods
            .min((current_pods + wave).next_multiple_of(zones))
    }
}

/// Plans the next step for one pool. `foreign` are the pods of other pools from which streams arrive.
pub(super) fn plan(
    observed: &ObservedPool,
    own: &Candidates,
    foreign: Vec<Candidate>,
    history: PoolHistory,
) -> Plan {
    let current_pods = observed.current_pods();
    let template = &observed.pool.spec.pods;
    let mut pool = Pool {
        shards: own_part(observed),
        candidates: own.all.clone(),
        target_pods: current_pods,
        shards_per_pod: template.shards_per_pod.max(1),
        required_zones: template.required_zones.map_or(0, u32::from),
    };
    let replacement = plan_replacement(observed, &mut pool);
    let retired_pods = retired_pods(observed, &pool.candidates);
    let sizing = Sizing {
        current_pods,
        future_slots: observed.planned_slots.plus(observed.wanted_slots),
        is_draining: history.is_draining,
    };
    let required = placement::required_pods(&pool, limits(observed), sizing);
    pool.target_pods = required.target.max(replacement.pods);

    // When a pod with data restarts, the scheduler can give its node to a new pod that has been waiting for one.
    let yielding = own
        .unscheduled
        .clone()
        .filter(|_| pool.target_pods > required.occupied);
    if yielding.is_some() {
        pool.target_pods = required.occupied;
    }
    let evicted = own
        .unscheduled
        .as_ref()
        .map_or(&[][..], |_| &own.latecomers);
    for pod in evicted {
        pool.candidates[pod.ordinal() as usize].health = PodHealth::Absent;
    }
    let pods = next_wave(&pool, own, current_pods).max(required.occupied);

    let staying = || own.all.iter().take(pool.target_pods as usize);
    let obstacle = yielding.or_else(|| staying().find_map(|it| own.stuck.get(&it.pod).cloned()));
    let is_growing = staying().any(|candidate| {
        candidate.health == PodHealth::Absent && !own.stuck.contains_key(&candidate.pod)
    });
    // The pods of a new pool start one after the other, and the first must not get all shards. Nor must full ones.
    let is_new = pool.shards.iter().all(|shard| shard.replicas.is_empty());
    let has_full_pod = staying().any(|pod| pod.volume.is_some_and(Volume::is_nearly_full));
    let awaits_pods = is_growing && (is_new || has_full_pod);

    let surplus = own
        .all
        .iter()
        .take(pods.min(current_pods) as usize)
        .skip(pool.target_pods as usize);
    let leaving = surplus.filter(|candidate| candidate.health != PodHealth::Lost);
    let leaving_pods = leaving.map(|candidate| candidate.pod.clone()).collect();

    pool.shards.clone_from(&observed.shards);
    pool.candidates.extend(foreign);
    let new_shards = pool.shards.iter().filter(|shard| shard.replicas.is_empty());
    let displaced = pool.displaced_replicas();
    let mut plan = Plan {
        pods: pods.max(pods_for_volumes(observed)),
        placements: Vec::new(),
        unassigned_shards: new_shards.count(),
        renewals: Vec::new(),
        free_slots: Room::default(),
        is_growing,
        awaits_pods,
        obstacle,
        evicted: evicted.to_vec(),
        stuck_pods: own.stuck.keys().cloned().collect(),
        moves: Moves {
            leaving_replicas: displaced.leaving,
            leaving_pods,
            moving_shards: pool.moving_shards(),
            exposed_shards: placement::exposed_shards(&pool),
            lost_replicas: displaced.lost,
            lost_pods: own.lost.clone(),
            ..Moves::default()
        },
        replacement,
        retired_pods,
        pool,
    };
    if !awaits_pods {
        plan.free_slots = placement::free_slots(&plan.pool).minus(observed.planned_slots);
        plan.place_replicas();
    }
    plan
}

impl Plan {
    /// Assigns the missing replicas. Moves start after that.
    fn place_replicas(&mut self) {
        self.placements = placement::assign_new_shards(&self.pool);
        self.unassigned_shards -= self.placements.len();
        self.placements
            .extend(placement::add_missing_replicas(&self.pool));
        if !self.placements.is_empty() {
            return;
        }
        let planned = placement::plan_moves(&self.pool);
        self.renewals = planned.renewals;
        self.moves.blocked_shards = planned.blocked_shards;
        for change in planned.changes {
            self.moves.causes.push(change.cause);
            self.placements.push((change.shard, change.pods));
        }
    }

    /// Whether the pod does not run, and no shard depends on it.
    pub(super) fn is_dispensable(&self, candidate: &Candidate) -> bool {
        let is_emptied = candidate.health == PodHealth::Lost && self.moves.lost_replicas == 0;
        candidate.health == PodHealth::Absent
            || is_emptied
            || self.stuck_pods.contains(&candidate.pod)
    }
}
