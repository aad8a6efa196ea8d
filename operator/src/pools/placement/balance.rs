//! Evens out the replicas and the leaderships of a pool's pods. Each step improves the balance, so the steps end.

use std::collections::BinaryHeap;

use super::change::MoveCause;
use super::copysets::prefers_copyset;
use super::pod_loads::Colocated;
use super::pool::{PlacedShard, PodRole};
use super::round::{Movable, Move, Round};

/// What the move of a replica achieves. Earlier fields matter more, and the default is nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Benefit {
    /// Its pod has more replicas than slots.
    frees_slot: bool,
    /// Fewer replicas share a node or a zone afterwards.
    separates: bool,
    gain: u64,
    /// The shard's other replicas in the copyset of the new pod.
    mates: usize,
    /// The weight on the pods of the other replicas. The higher it is, the sooner these follow to the new copyset.
    weight_of_others: u64,
}

/// The moves that a pass over the pods considers.
#[derive(Debug, Clone, Copy)]
enum Pass {
    /// Those that take a replica to a copyset that has another replica of its shard. They leave a pod at least
    /// `average_weight`, so that it needs no replica back.
    Following {
        average_weight: u64,
    },
    All,
}

impl Pass {
    fn takes_from(self, weight: u64, shard: &PlacedShard) -> bool {
        match self {
            Self::Following { average_weight } => weight >= average_weight + shard.weight(),
            Self::All => true,
        }
    }

    fn accepts(self, benefit: Benefit) -> bool {
        matches!(self, Self::All) || benefit.mates > 0
    }
}

enum Action {
    Copy(Move),
    Renew,
}

/// Moves replicas to pods with less load, as far as the limits of the round allow.
///
/// A shard moves one replica at a time, and a new pod takes only a few copies at once. If other shards got these copies
/// first, new pods would fill up with single replicas of many shards. So the shards that have begun to move go first.
pub(super) fn balance_replicas(round: &mut Round<'_>, shards: &[Movable<'_>]) {
    let mut by_pod = vec![Vec::new(); round.pool.candidates.len()];
    for movable in shards {
        for index in &movable.pods {
            by_pod[*index].push(movable);
        }
    }

    let average_weight = round.loads.average_weight();
    unload_pods(round, &by_pod, Pass::Following { average_weight });
    unload_pods(round, &by_pod, Pass::All);
}

/// Takes replicas off the pod with the highest load, again and again. `by_pod` has the shards of each pod.
fn unload_pods(round: &mut Round<'_>, by_pod: &[Vec<&Movable<'_>>], pass: Pass) {
    let mut by_load: BinaryHeap<_> = (0..by_pod.len())
        .map(|index| (round.loads.replicas(index), index))
        .collect();
    while let Some((_, from)) = by_load.pop().filter(|_| !round.is_full()) {
        let mut best = None;
        let mut best_benefit = Benefit::default();
        for &movable in &by_pod[from] {
            if pass.takes_from(round.loads.replicas(from).weight, movable.shard)
                && let Some((step, benefit)) = best_move(round, movable, from)
                && pass.accepts(benefit)
                && benefit > best_benefit
                && let Some(action) = action(round, movable, step)
            {
                best = Some((movable, action));
                best_benefit = benefit;
            }
        }
        match best {
            Some((movable, Action::Copy(step))) => round.start(movable, step, MoveCause::Balance),
            Some((movable, Action::Renew)) => round.renew(movable),
            None => continue,
        }
        by_load.push((round.loads.replicas(from), from));
    }
}

/// Where the replica on the pod `from` would go, and what that would achieve. A copyset alone is no reason to move.
fn best_move(round: &Round<'_>, movable: &Movable<'_>, from: usize) -> Option<(Move, Benefit)> {
    let loads = &round.loads;
    let shard = movable.shard;
    let before = loads.colocated(from, &movable.pods);
    if shard.is_closed() && before == Colocated::default() {
        return None;
    }

    let others = movable.pods_without(from);
    let is_allowed = |index: usize| {
        let pod = &round.pool.candidates[index];
        index != from && pod.is_steady && pod.role == PodRole::Stays
    };
    let lowest = loads.lowest_ranked_pod(shard, &others, is_allowed)?;
    if loads.is_full(lowest) || !loads.has_slot_for(shard, lowest) {
        return None;
    }

    let after = loads.colocated(lowest, &others);
    let source = loads.replicas(from);
    let gain_at = |index: usize| source.gain_of_move(shard.weight(), loads.replicas(index));
    let mut benefit = Benefit {
        frees_slot: !shard.is_closed() && loads.is_overcommitted(from),
        separates: after < before,
        gain: if after <= before { gain_at(lowest) } else { 0 },
        ..Benefit::default()
    };
    if benefit == Benefit::default() {
        return None;
    }

    let pays_off = |index: usize| is_allowed(index) && gain_at(index) > 0;
    let mate = loads.mate_as_good_as(lowest, shard, &others, pays_off);
    let to = mate.unwrap_or(lowest);
    if prefers_copyset(shard) {
        benefit.mates = loads.copysets.mates(to, &others);
        benefit.weight_of_others = others.iter().map(|pod| loads.replicas(*pod).weight).sum();
    }
    Some((Move { from, to }, benefit))
}

/// The cheapest way to make `step` now. A reshard pauses consumers, so it is only for a pod with much less load.
fn action(round: &Round<'_>, movable: &Movable<'_>, step: Move) -> Option<Action> {
    let weight = |index| round.loads.replicas(index).weight;
    if round.has_changed(movable.shard) {
        None
    } else if movable.shard.is_renewable && weight(step.to) * 4 < weight(step.from) * 3 {
        Some(Action::Renew)
    } else {
        round.sender(movable, step).map(|_| Action::Copy(step))
    }
}

/// Gives each shard to the replica whose pod leads the least load, if that pays off. This copies no records.
pub(super) fn balance_leaders(round: &mut Round<'_>, shards: &[Movable<'_>]) {
    for Movable { shard, pods } in shards.iter().filter(|it| !it.shard.is_closed()) {
        let led = |position: usize| round.loads.leaders(pods[position]);
        let best = (0..pods.len()).min_by_key(|position| led(*position));
        if let Some(best) = best
            && led(0).gain_of_move(shard.leader_weight(), led(best)) > 0
            && !round.has_changed(shard)
            && !round.is_full()
        {
            let mut pods = pods.clone();
            pods.swap(0, best);
            round.assign(shard, &pods, MoveCause::Leaders);
        }
    }
}
