//! Divides the pods of a pool into copysets: groups of three that replicate the same shards.
//!
//! A pod sends the entries of all its shards to a peer in one batch. If its shards are scattered over the pool, each batch
//! has only a few entries, and a record costs more the more pods there are. Within a copyset, a pod has two peers.
//!
//! Copysets are not stored, and only say which pod a replica would prefer. A pod is in at most one.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::pool::{PlacedShard, Pool};
use super::zones::Zones;

/// The pods of a complete copyset, and the replication factor of the shards that prefer one.
const COPYSET_PODS: usize = 3;

/// Whether the replicas of `shard` should be in one copyset. A closed shard sends no entries.
pub(super) fn prefers_copyset(shard: &PlacedShard) -> bool {
    shard.replica_count() == COPYSET_PODS && !shard.is_closed()
}

#[derive(Debug)]
pub(super) struct Copysets {
    /// The pods of each candidate's copyset, itself included. Empty for a pod that may get no replicas.
    of_pod: Vec<Vec<usize>>,
}

impl Copysets {
    /// The three pods that share the most shards come first. The remaining pods are grouped by their ordinals, so that
    /// new pods have a copyset before they have a shard.
    pub(super) fn of(pool: &Pool, zones: &Zones) -> Self {
        let mut of_pod = vec![Vec::new(); pool.candidates.len()];
        let is_usable = |index: usize| pool.stays(index) && !pool.is_gone(index);
        for pods in sets_in_use(pool) {
            let is_free = |index: &usize| is_usable(*index) && of_pod[*index].is_empty();
            if pods.iter().all(is_free) {
                for index in &pods {
                    of_pod[*index].clone_from(&pods);
                }
            }
        }

        let mut remaining: Vec<usize> = (0..of_pod.len())
            .filter(|index| is_usable(*index) && of_pod[*index].is_empty())
            .collect();
        while let Some(pods) = first_copyset(pool, zones, &remaining) {
            remaining.retain(|index| !pods.contains(index));
            for index in &pods {
                of_pod[*index].clone_from(&pods);
            }
        }
        Self { of_pod }
    }

    pub(super) fn of_pod(&self, index: usize) -> &[usize] {
        &self.of_pod[index]
    }

    /// How many of `others` are in the copyset of the pod `index`.
    pub(super) fn mates(&self, index: usize, others: &[usize]) -> usize {
        let copyset = self.of_pod(index);
        others.iter().filter(|pod| copyset.contains(pod)).count()
    }
}

/// The sets of three pods that have an open shard, those with the most shards first.
fn sets_in_use(pool: &Pool) -> Vec<Vec<usize>> {
    let mut shard_counts: BTreeMap<Vec<usize>, usize> = BTreeMap::new();
    for shard in pool.shards.iter().filter(|shard| prefers_copyset(shard)) {
        let mut pods = pool.indexes_of(shard.destination());
        if pods.len() == COPYSET_PODS {
            pods.sort_unstable();
            *shard_counts.entry(pods).or_default() += 1;
        }
    }
    let mut sets: Vec<_> = shard_counts.into_iter().collect();
    sets.sort_by_key(|(_, count)| Reverse(*count));
    sets.into_iter().map(|(pods, _)| pods).collect()
}

/// The first pods of `remaining` that a shard could use together, on different nodes and in different zones as far as
/// possible. They are fewer than three if the pods or the zones run out.
fn first_copyset(pool: &Pool, zones: &Zones, remaining: &[usize]) -> Option<Vec<usize>> {
    let node_of = |index: usize| pool.candidates[index].node.as_deref();
    let mut pods: Vec<usize> = Vec::new();
    while pods.len() < COPYSET_PODS {
        let allowed = remaining.iter().copied().filter(|index| {
            !pods.contains(index) && zones.allows(zones.of_pod(*index), &pods, COPYSET_PODS)
        });
        let next = allowed.min_by_key(|&index| {
            let node = node_of(index);
            let shares_node = node.is_some() && pods.iter().any(|pod| node_of(*pod) == node);
            (shares_node, zones.count_in(zones.of_pod(index), &pods))
        });
        let Some(next) = next else {
            break;
        };
        pods.push(next);
    }
    (!pods.is_empty()).then_some(pods)
}
