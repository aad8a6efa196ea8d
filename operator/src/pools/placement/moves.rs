//! Plans the moves that are necessary: off lost and leaving pods, and out of a zone that has too many of a shard's
//! replicas. Moves for balance get what is left of a round.
//!
//! **Invariant:** a pod leaves a shard's list only if all remaining ones vote, or if a pod of the list is gone and a
//! majority of the voters answers.

use std::cmp::Reverse;

use super::balance::{balance_leaders, balance_replicas};
use super::change::{MoveCause, PlannedMoves};
use super::pool::{PlacedShard, PodHealth, PodRole, Pool, ShardStage};
use super::room::Room;
use super::round::{Movable, Move, Round};

/// The moves to start now, and the next steps of those that are running.
pub fn plan_moves(pool: &Pool) -> PlannedMoves {
    let round = Round::new(pool);
    let slots = Room::offered_by(pool, &round.loads.zones, pool.shards_per_pod);
    let open = pool.shards.iter().filter(|shard| shard.takes_slot());
    let needed = Room::needed_by(open.filter(|shard| !shard.replicas.is_empty()));
    let mut planner = Planner {
        pool,
        round,
        has_enough_slots: slots.covers(needed),
        has_necessary_moves: false,
    };

    let mut movable = Vec::new();
    for shard in &pool.shards {
        let pods = pool.indexes_of(&shard.replicas);
        let are_pods_known = !pods.is_empty() && pods.len() == shard.replicas.len();
        if shard.stage == ShardStage::Retained || !are_pods_known {
            continue;
        }
        if shard.is_moving() {
            planner.end_move(shard, pods);
        } else if pods.len() > shard.replica_count() {
            planner.lower_factor(shard, pods);
        } else if !pool.are_up(&pods) {
            planner.replace(shard, &pods);
        } else if shard.stage == ShardStage::Serving && shard.is_stable() {
            movable.push(Movable { shard, pods });
        }
    }
    movable.retain(|movable| !planner.relocate(movable));

    let is_steady = |index: &usize| pool.candidates[*index].is_steady;
    movable.retain(|movable| movable.pods.iter().all(is_steady));
    let mut round = planner.round;
    // Replicas that have to move go to the pods with the least load anyway.
    if !planner.has_necessary_moves {
        balance_replicas(&mut round, &movable);
    }
    balance_leaders(&mut round, &movable);
    round.planned
}

struct Planner<'a> {
    pool: &'a Pool,
    round: Round<'a>,
    /// Whether all shards fit the pool as a whole. Single pods may then exceed their slots until replicas have moved.
    has_enough_slots: bool,
    /// Whether a necessary move has started, or waits only for other copies.
    has_necessary_moves: bool,
}

impl Planner<'_> {
    /// Removes the last pod once the others have taken over. If one of those is gone, the move is cancelled, so that
    /// this pod can be replaced.
    fn end_move(&mut self, shard: &PlacedShard, mut pods: Vec<usize>) {
        let pool = self.pool;
        let votes = |index: &usize| shard.voters.contains(&pool.candidates[*index].pod);
        let leaving = pods.len() - 1;
        let joining = leaving - 1;
        let has_handed_over = if leaving == 1 {
            shard.leader.as_ref() == shard.replicas.first() && pool.is_up(pods[0])
        } else {
            !votes(&pods[leaving])
        };
        let is_done = has_handed_over && pods[..leaving].iter().all(votes);
        let has_failed = pods[..leaving].iter().any(|index| pool.is_gone(*index));
        if is_done || (has_failed && pool.has_majority(shard)) {
            let has_joined = votes(&pods[joining]);
            pods.remove(if has_joined { leaving } else { joining });
            self.round.assign(shard, &pods, MoveCause::Finish);
        }
    }

    /// Removes the replicas above the replication factor.
    fn lower_factor(&mut self, shard: &PlacedShard, mut pods: Vec<usize>) {
        let pool = self.pool;
        let loads = &self.round.loads;
        let leader = shard.leader.as_ref().and_then(|pod| pool.index_of(pod));
        let mut removed = Vec::new();
        while pods.len() > shard.replica_count() {
            // Earlier elements matter more.
            let worst = pods.iter().copied().max_by_key(|&index| {
                let zone = loads.zones.of_pod(index);
                let shares_zone = shard.factor > 1 && loads.zones.count_in(zone, &pods) > 1;
                (
                    shares_zone && loads.zones.is_rule_in_force(),
                    pool.is_gone(index),
                    !pool.stays(index),
                    !shard.is_closed() && loads.is_overcommitted(index),
                    loads.colocated(index, &pods),
                    loads.replicas(index),
                    leader != Some(index),
                )
            });
            pods.retain(|index| Some(*index) != worst);
            removed.extend(worst);
        }

        // A pod that is gone remains only as the last one of its zone, and is replaced afterwards.
        let is_ready = pods.iter().all(|&index| {
            let votes = shard.voters.contains(&pool.candidates[index].pod);
            pool.is_gone(index) || (votes && pool.is_up(index))
        });
        let Some(leader) = leader.filter(|_| is_ready) else {
            return;
        };
        if !pods.contains(&leader) && !pool.is_gone(leader) {
            // A remaining pod must become the leader first.
            pods.extend(removed);
        }
        if pool.names_of(&pods) != shard.replicas && pool.has_majority(shard) {
            self.round.assign(shard, &pods, MoveCause::Finish);
        }
    }

    /// Replaces all pods of a shard that are gone. It waits while the shard has no majority, because records could be
    /// lost. A new shard needs none: either it has no records, or `without_used_children` holds the change back.
    fn replace(&mut self, shard: &PlacedShard, pods: &[usize]) {
        let pool = self.pool;
        let (gone, mut kept): (Vec<usize>, Vec<usize>) =
            pods.iter().partition(|index| pool.is_gone(**index));
        let is_new = shard.stage == ShardStage::Creating;
        if gone.is_empty() || !(is_new || pool.has_majority(shard)) {
            return;
        }

        let loads = &self.round.loads;
        if pool.is_gone(pods[0]) && !is_new {
            // The next leader sends the copy. A copyset has only two senders left, so they must share the work.
            kept.sort_by_key(|&index| {
                let votes = shard.voters.contains(&pool.candidates[index].pod);
                (!(votes && pool.works(index)), loads.leaders(index))
            });
        }

        // A stored shard can have replicas on pods that have never run. Their slots may never exist.
        let is_absent = |index: &usize| pool.candidates[*index].health == PodHealth::Absent;
        let may_overcommit = self.has_enough_slots || gone.iter().any(is_absent);
        let is_allowed =
            |index| pool.is_up(index) && (may_overcommit || loads.has_slot_for(shard, index));
        let Some(after) = loads.completed(shard, kept.clone(), is_allowed) else {
            return;
        };
        if let Some(&sender) = kept.first().filter(|_| !is_new) {
            self.has_necessary_moves = true;
            let added = &after[kept.len()..];
            if !added.iter().all(|pod| self.round.may_copy(sender, *pod)) {
                return;
            }
            self.round.count_copies(sender, added);
        }
        self.round.assign(shard, &after, MoveCause::Replace);
    }

    /// Moves a replica that must leave its pod or its zone. Returns whether the shard has such a replica.
    fn relocate(&mut self, movable: &Movable<'_>) -> bool {
        let loads = &self.round.loads;
        let is_exposed = |index: usize| loads.zones.is_exposed(index, &movable.pods);
        let must_move = |index: &usize| !self.pool.stays(*index) || is_exposed(*index);
        let mut displaced: Vec<_> = movable.pods.iter().copied().filter(must_move).collect();
        if displaced.is_empty() {
            return false;
        }

        displaced.sort_by_key(|&index| {
            let is_leaving = !self.pool.stays(index);
            // All shards leave the same pod first, so that one spare pod is enough to replace several volumes.
            let is_replaced = self.pool.candidates[index].role == PodRole::Leaving;
            let turn = is_replaced.then_some(Reverse(index));
            (is_exposed(index), is_leaving, turn, loads.replicas(index))
        });
        let step = displaced.into_iter().rev().find_map(|from| {
            let to = self.target(movable, from)?;
            Some(Move { from, to })
        });
        let Some(step) = step else {
            self.round.planned.blocked_shards += 1;
            return true;
        };
        let cause = if self.pool.stays(step.from) {
            MoveCause::Balance
        } else {
            MoveCause::Drain
        };
        self.has_necessary_moves = true;
        self.round.start(movable, step, cause);
        true
    }

    /// The pod for the replica that must leave the pod `from`.
    fn target(&self, movable: &Movable<'_>, from: usize) -> Option<usize> {
        let pool = self.pool;
        let loads = &self.round.loads;
        let shard = movable.shard;
        let role = pool.candidates[from].role;
        // A zone matters more than a slot, and a pod that gets a new volume brings its slots back.
        let may_overcommit = self.has_enough_slots
            || role == PodRole::Leaving
            || loads.zones.is_exposed(from, &movable.pods);
        let is_allowed = |index| {
            let has_slot = may_overcommit || loads.has_slot_for(shard, index);
            index != from && pool.is_up(index) && has_slot && !loads.is_full(index)
        };

        // A replica on an outdated volume would be copied a second time.
        let is_final = |index: usize| pool.candidates[index].role == PodRole::Stays;
        let others = movable.pods_without(from);
        loads
            .best_pod(shard, &others, |index| is_final(index) && is_allowed(index))
            .or_else(|| loads.best_pod(shard, &others, is_allowed))
    }
}
