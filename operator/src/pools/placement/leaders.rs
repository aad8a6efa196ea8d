//! Balances shard leaders across pods. The first pod in a shard's list is meant to lead, so balancing copies no records.

use std::collections::VecDeque;

use super::change::{MoveCause, PlacementChange};
use super::pod_loads::PodLoads;
use super::pool::{PodHealth, Pool, ShardStage};

/// Finds a pod that leads at least two shards more than another one, and moves one leadership from the first to the
/// second. If they share no shard, it moves leaderships along a chain of shards.
pub(super) fn balance_leaders(pool: &Pool) -> Vec<PlacementChange> {
    let loads = PodLoads::of(pool);
    let mut indexes: Vec<usize> = (0..pool.candidates.len()).collect();
    indexes.sort_unstable_by_key(|index| (std::cmp::Reverse(loads.leaders(*index)), *index));
    for from in indexes {
        let chain = chain(pool, from, |to| {
            loads.leaders(to) + 2 <= loads.leaders(from)
        });
        if let Some(chain) = chain {
            return chain;
        }
    }
    Vec::new()
}

/// How the search has reached a pod: the pod `from` leads the shard, and can pass it on. Both are indexes.
#[derive(Clone, Copy)]
struct Link {
    shard: usize,
    from: usize,
}

/// The shortest chain of shards that moves one leadership from `from` to a pod that satisfies `is_end`.
fn chain(pool: &Pool, from: usize, is_end: impl Fn(usize) -> bool) -> Option<Vec<PlacementChange>> {
    let mut reached_by: Vec<Option<Link>> = vec![None; pool.candidates.len()];
    let mut queue = VecDeque::from([from]);
    while let Some(current) = queue.pop_front() {
        if current != from && is_end(current) {
            let mut changes = Vec::new();
            let mut to = current;
            while let Some(Link {
                shard,
                from: before,
            }) = reached_by[to]
            {
                let mut pods = pool.shards[shard].replicas.clone();
                let index = pods
                    .iter()
                    .position(|pod| *pod == pool.candidates[to].pod)?;
                pods.swap(0, index);
                changes.push(PlacementChange {
                    shard: pool.shards[shard].shard,
                    pods,
                    cause: MoveCause::Leaders,
                });
                to = before;
            }
            return Some(changes);
        }
        for (shard_index, shard) in pool.shards.iter().enumerate() {
            let indexes = pool.indexes_of(&shard.replicas);
            let is_open = shard.stage == ShardStage::Serving && !shard.is_closed();
            if !is_open || indexes.first() != Some(&current) {
                continue;
            }
            for to in indexes {
                let is_up = pool.candidates[to].health == PodHealth::Up;
                if is_up && to != from && reached_by[to].is_none() {
                    reached_by[to] = Some(Link {
                        shard: shard_index,
                        from: current,
                    });
                    queue.push_back(to);
                }
            }
        }
    }
    None
}
