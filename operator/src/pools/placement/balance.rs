//! Evens out the replicas and the leaderships of a pool's pods. Each step improves the balance, so the steps end.

use std::collections::BinaryHeap;

use super::change::MoveCause;
use super::pod_loads::Colocated;
use super::pool::PodRole;
use super::round::{Movable, Move, Round};

/// What the move of a replica achieves. Earlier fields matter more, and the default is nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Benefit {
    /// Its pod has more replicas than slots.
    frees_slot: bool,
    /// Fewer replicas share a node or a zone afterwards.
    separates: bool,
    gain: u64,
}

enum Action {
    Copy(Move),
    Renew,
}

/// Takes replicas off the pod with the highest load, again and again, as far as the limits of the round allow.
pub(super) fn balance_replicas(round: &mut Round<'_>, shards: &[Movable<'_>]) {
    let mut by_pod = vec![Vec::new(); round.pool.candidates.len()];
    for movable in shards {
        for index in &movable.pods {
            by_pod[*index].push(movable);
        }
    }

    let mut by_load: BinaryHeap<_> = (0..by_pod.len())
        .map(|index| (round.loads.replicas(index), index))
        .collect();
    while let Some((_, from)) = by_load.pop().filter(|_| !round.is_full()) {
        let mut best = None;
        let mut best_benefit = Benefit::default();
        for &movable in &by_pod[from] {
            if let Some((step, benefit)) = best_move(round, movable, from)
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

/// Where the replica on the pod `from` would go, and what that would achieve.
fn best_move(round: &Round<'_>, movable: &Movable<'_>, from: usize) -> Option<(Move, Benefit)> {
    let loads = &round.loads;
    let shard = movable.shard;
    let before = loads.colocated(from, &movable.pods);
    if shard.is_closed() && before == Colocated::default() {
        return None;
    }

    let others = movable.pods_without(from);
    let to = loads.best_pod(shard, &others, |index| {
        let pod = &round.pool.candidates[index];
        index != from && pod.is_steady && pod.role == PodRole::Stays
    })?;
    if loads.is_full(to) || !loads.has_slot_for(shard, to) {
        return None;
    }

    let after = loads.colocated(to, &others);
    let gain = loads
        .replicas(from)
        .gain_of_move(shard.weight(), loads.replicas(to));
    let benefit = Benefit {
        frees_slot: !shard.is_closed() && loads.is_overcommitted(from),
        separates: after < before,
        gain: if after <= before { gain } else { 0 },
    };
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
