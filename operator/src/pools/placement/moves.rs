//! Moves replicas between pods.
//!
//! **Invariants.** A replica is removed only if all remaining ones vote and answer and one of them leads, or if its pod
//! is lost and a majority of the voters answers. Moves for balance start one at a time, and only while every pod
//! answers and no other move is in progress. Each of them improves the balance, so they end.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use anabranch_domain::PodName;

use super::change::{MoveCause, PlacementChange};
use super::leaders::balance_leaders;
use super::pod_loads::{PodLoads, ReplicaRole};
use super::pool::{Candidate, PlacedShard, PodHealth, PodRole, Pool, ShardStage};

/// Shards of a pool that move at the same time. A pod receives one shard at a time.
const CONCURRENT_MOVES: usize = 4;

/// The moves to start now. `is_steady` says that the health of all pods has been unchanged for a while.
pub fn plan_moves(pool: &Pool, is_steady: bool) -> Vec<PlacementChange> {
    let mut changes = Vec::new();
    let mut active = ActiveMoves::of(pool);
    let assigned_shards = || {
        pool.shards
            .iter()
            .filter(|shard| !shard.replicas.is_empty())
    };
    for shard in assigned_shards().filter(|shard| shard.stage != ShardStage::Retained) {
        let change = if shard.replicas.len() > shard.replica_count() {
            remove_replicas(pool, &active.loads, shard)
        } else {
            replace(pool, &mut active, shard)
        };
        changes.extend(change);
    }

    for shard in
        assigned_shards().filter(|shard| shard.stage == ShardStage::Serving && shard.is_stable())
    {
        changes.extend(drain(pool, &mut active, shard));
    }
    if changes.is_empty() && is_steady && pool.is_settled() {
        changes.extend(balance_replicas(pool, &active.loads));
        if changes.is_empty() {
            changes = balance_leaders(pool);
        }
    }
    changes
}

/// Moves in progress.
struct ActiveMoves<'a> {
    loads: PodLoads<'a>,
    moving_shards: usize,
    /// Pods that are receiving a replica.
    receiving: BTreeSet<usize>,
}

impl<'a> ActiveMoves<'a> {
    fn of(pool: &'a Pool) -> Self {
        let serving = pool
            .shards
            .iter()
            .filter(|shard| shard.stage == ShardStage::Serving);
        let unstable: Vec<_> = serving
            .filter(|shard| !shard.replicas.is_empty() && !shard.is_stable())
            .collect();
        let receiving = unstable.iter().flat_map(|shard| {
            let joining = shard
                .replicas
                .iter()
                .filter(|pod| !shard.voters.contains(pod));
            joining.filter_map(|pod| pool.index_of(pod))
        });
        Self {
            loads: PodLoads::of(pool),
            moving_shards: unstable.len(),
            receiving: receiving.collect(),
        }
    }

    /// Reserves the best pod for another replica of `shard`. `on` has the indexes of the pods that hold the shard.
    fn target(&mut self, shard: &PlacedShard, on: &[usize]) -> Option<usize> {
        let target = self
            .loads
            .best_target(shard, on, |candidate| self.is_free(candidate))?;
        Some(self.reserve(shard, target))
    }

    fn is_free(&self, candidate: &Candidate) -> bool {
        let index = candidate.pod.ordinal() as usize;
        candidate.health == PodHealth::Up && !self.receiving.contains(&index)
    }

    fn reserve(&mut self, shard: &PlacedShard, target: usize) -> usize {
        self.loads.add(target, shard, ReplicaRole::Follower);
        self.receiving.insert(target);
        target
    }
}

fn has_pod_with_role(pool: &Pool, on: &[usize], role: PodRole) -> bool {
    on.iter().any(|index| pool.candidates[*index].role == role)
}

/// Whether a shard that is on `on` has to leave another pool, or a volume that is replaced.
fn is_relocated(pool: &Pool, on: &[usize]) -> bool {
    has_pod_with_role(pool, on, PodRole::Foreign) || has_pod_with_role(pool, on, PodRole::Leaving)
}

/// The next pod for a shard that has to leave another pool or a replaced volume. It is never a full pod, because the
/// new volumes may be smaller than the old ones.
fn relocation_target(
    pool: &Pool,
    loads: &PodLoads<'_>,
    shard: &PlacedShard,
    is_free: impl Fn(&Candidate) -> bool,
) -> Option<usize> {
    let mut on = pool.indexes_of(&shard.replicas);
    let is_foreign = has_pod_with_role(pool, &on, PodRole::Foreign);
    on.retain(|index| pool.stays(*index));
    let has_room = |candidate: &Candidate| {
        candidate.health != PodHealth::Lost && !loads.is_full(candidate.pod.ordinal() as usize)
    };
    if is_foreign {
        return loads.best_target(shard, &on, |candidate| {
            has_room(candidate) && is_free(candidate)
        });
    }

    // Prefer a new volume, because a replica on an outdated one would be copied a second time. Places do not count,
    // because the emptied pod brings its own places back.
    let is_new = |candidate: &Candidate| candidate.role == PodRole::Stays && has_room(candidate);
    let has_new = loads.best_pod(shard, &on, is_new).is_some();
    loads.best_pod(shard, &on, |candidate| {
        is_free(candidate)
            && if has_new {
                is_new(candidate)
            } else {
                has_room(candidate)
            }
    })
}

/// Number of shards that have to leave another pool or a replaced volume, and for which no pod has room.
pub fn blocked_shards(pool: &Pool) -> usize {
    let loads = PodLoads::of(pool);
    let waiting = pool.shards.iter().filter(|shard| {
        shard.stage == ShardStage::Serving
            && shard.is_stable()
            && is_relocated(pool, &pool.indexes_of(&shard.replicas))
    });
    waiting
        .filter(|shard| relocation_target(pool, &loads, shard, |_| true).is_none())
        .count()
}

/// Removes replicas of a shard that has more than its replication factor. It removes those on lost pods first, then
/// those on pods that will be removed or are overcommitted, those that share a node or zone, and those on the pods with
/// the highest load.
fn remove_replicas(
    pool: &Pool,
    loads: &PodLoads<'_>,
    shard: &PlacedShard,
) -> Option<PlacementChange> {
    let mut remaining = pool.indexes_of(&shard.replicas);
    let leader = shard.leader.as_ref().and_then(|pod| pool.index_of(pod));
    let mut removed = Vec::new();
    while remaining.len() > shard.replica_count() {
        let next = (0..remaining.len()).max_by_key(|&position| {
            let index = remaining[position];
            let rest: Vec<_> = remaining
                .iter()
                .copied()
                .filter(|other| *other != index)
                .collect();
            (
                pool.candidates[index].health == PodHealth::Lost,
                !pool.stays(index),
                !shard.is_closed() && loads.is_overcommitted(index),
                Reverse(loads.colocated_pairs(&rest)),
                loads.weight(index),
                loads.replicas(index),
                leader != Some(index),
                position,
            )
        })?;
        removed.push(remaining.remove(next));
    }

    let pods = |indexes: &[usize]| {
        let pods = indexes
            .iter()
            .map(|index| pool.candidates[*index].pod.clone());
        pods.collect::<Vec<_>>()
    };
    let change = |pods| {
        Some(PlacementChange {
            shard: shard.shard,
            pods,
            cause: MoveCause::Finish,
        })
    };

    let remaining_pods = pods(&remaining);
    let health = |index: &usize| pool.candidates[*index].health;
    if removed.iter().all(|index| health(index) == PodHealth::Lost) {
        return change(remaining_pods).filter(|change| has_majority(pool, shard, &change.pods));
    }

    let is_ready = remaining.iter().all(|index| health(index) == PodHealth::Up)
        && remaining_pods.iter().all(|pod| shard.voters.contains(pod));
    let leader = leader.filter(|_| is_ready)?;
    if remaining.contains(&leader) || health(&leader) == PodHealth::Lost {
        return change(remaining_pods);
    }
    // A remaining pod must become the leader first.
    let all: Vec<_> = remaining.iter().chain(&removed).copied().collect();
    change(pods(&all)).filter(|change| change.pods != shard.replicas)
}

/// Whether the reachable ones of `pods` are a majority of the voters.
fn has_majority(pool: &Pool, shard: &PlacedShard, pods: &[PodName]) -> bool {
    let voting = pods
        .iter()
        .filter(|pod| shard.voters.contains(pod) && pool.has_health(pod, PodHealth::Up));
    voting.count() * 2 > shard.voters.len()
}

/// Replaces all lost pods of a shard at once. It waits while the shard has no majority, because records could be lost.
/// A new shard needs no majority: either it has no records, or `without_used_children` holds the change back.
fn replace(
    pool: &Pool,
    active: &mut ActiveMoves<'_>,
    shard: &PlacedShard,
) -> Option<PlacementChange> {
    let is_lost = |pod: &&PodName| pool.has_health(pod, PodHealth::Lost);
    let (lost, remaining_pods): (Vec<_>, Vec<_>) =
        shard.replicas.iter().partition(|pod| is_lost(pod));
    let is_safe = shard.stage == ShardStage::Creating || has_majority(pool, shard, &shard.replicas);
    if lost.is_empty() || !is_safe {
        return None;
    }

    let mut pods: Vec<PodName> = remaining_pods.into_iter().cloned().collect();
    let mut on = pool.indexes_of(&shard.replicas);
    for _ in &lost {
        let target = active.target(shard, &on)?;
        on.push(target);
        pods.push(pool.candidates[target].pod.clone());
    }
    active.moving_shards += 1;
    Some(PlacementChange {
        shard: shard.shard,
        pods,
        cause: MoveCause::Replace,
    })
}

/// Adds a pod to a shard on a pod that does not stay.
fn drain(
    pool: &Pool,
    active: &mut ActiveMoves<'_>,
    shard: &PlacedShard,
) -> Option<PlacementChange> {
    let on = pool.indexes_of(&shard.replicas);
    let is_leaving = on.iter().any(|index| !pool.stays(*index));
    let are_up = shard
        .replicas
        .iter()
        .all(|pod| pool.has_health(pod, PodHealth::Up));
    if !is_leaving || !are_up || active.moving_shards >= CONCURRENT_MOVES {
        return None;
    }

    let target = if is_relocated(pool, &on) {
        let target = relocation_target(pool, &active.loads, shard, |candidate| {
            active.is_free(candidate)
        })?;
        active.reserve(shard, target)
    } else {
        // The node and zone of the pod that will be removed do not matter.
        let remaining_pods: Vec<_> = on
            .iter()
            .copied()
            .filter(|index| pool.stays(*index))
            .collect();
        active.target(shard, &remaining_pods)?
    };
    active.moving_shards += 1;
    Some(with_replica_on(pool, shard, target, MoveCause::Drain))
}

fn with_replica_on(
    pool: &Pool,
    shard: &PlacedShard,
    target: usize,
    cause: MoveCause,
) -> PlacementChange {
    let mut pods = shard.replicas.clone();
    pods.push(pool.candidates[target].pod.clone());
    PlacementChange {
        shard: shard.shard,
        pods,
        cause,
    }
}

/// The best single move: one that relieves an overcommitted pod, puts replicas on more nodes or zones, or else evens out
/// the load. Each move of the last kind reduces the sum of the squared loads, so moves end. If both pods have a similar
/// number of replicas, it must pay for the copy: it must shift at least an eighth of the pod's load.
fn balance_replicas(pool: &Pool, loads: &PodLoads<'_>) -> Option<PlacementChange> {
    let mut best = None;
    for shard in pool
        .shards
        .iter()
        .filter(|shard| shard.stage == ShardStage::Serving)
    {
        let on = pool.indexes_of(&shard.replicas);
        let before = loads.colocated_pairs(&on);
        let weight = shard.weight();
        for from in &on {
            let remaining_pods: Vec<_> = on.iter().copied().filter(|index| index != from).collect();
            let is_free = |candidate: &Candidate| {
                let index = candidate.pod.ordinal() as usize;
                candidate.health == PodHealth::Up && !on.contains(&index) && !loads.is_full(index)
            };
            let Some(to) = loads.best_target(shard, &remaining_pods, is_free) else {
                continue;
            };

            let moved: Vec<_> = remaining_pods.iter().copied().chain([to]).collect();
            let after = loads.colocated_pairs(&moved);
            let difference = loads.weight(*from).saturating_sub(loads.weight(to));
            let improvement = difference.saturating_sub(weight);
            let is_fewer = loads.replicas(*from) >= loads.replicas(to) + 2;
            let pays_off = is_fewer || improvement >= loads.weight(*from).div_ceil(8);
            let evens_out = !shard.is_closed() && after == before && improvement > 0 && pays_off;
            let relieves = !shard.is_closed() && loads.is_overcommitted(*from);

            let is_better = relieves || after < before || evens_out;
            // Earlier elements matter more.
            let rank = (
                relieves,
                after <= before,
                before.same_node.saturating_sub(after.same_node),
                before.same_zone.saturating_sub(after.same_zone),
                weight.saturating_mul(improvement),
                loads.weight(*from),
            );
            if is_better && best.as_ref().is_none_or(|(best_rank, _)| rank > *best_rank) {
                best = Some((rank, with_replica_on(pool, shard, to, MoveCause::Balance)));
            }
        }
    }
    best.map(|(_, change)| change)
}
