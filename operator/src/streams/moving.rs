//! The progress of a stream that moves to another pool (ADR 20). It does no I/O. The controller of that pool moves the replicas.

use std::collections::BTreeMap;

use anabranch_crds::condition::{ConditionStatus, ConditionType, find};
use anabranch_crds::shard_pool::set_name;
use anabranch_domain::catalog::Stream;
use anabranch_domain::{PodName, ShardId};

use super::placement::PlacementSpec;
use crate::pools::Conditions;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Move {
    /// A pool that still has replicas. `None` if it does not exist.
    pub(super) from: Option<String>,
    /// The text for the condition `Progressing`.
    pub(super) progress: String,
}

/// Describes the move of `stream`. Returns `None` if all its replicas and `voters` are in the desired pool.
pub(super) fn observe_move(
    stream: &Stream,
    voters: &BTreeMap<ShardId, Vec<PodName>>,
    PlacementSpec { pool, factor }: &PlacementSpec,
    pools: &Conditions,
    is_unreachable: impl Fn(&PodName) -> bool,
) -> Option<Move> {
    let set = set_name(pool);
    let factor = *factor as usize;
    let assigned = || stream.shards.values().flat_map(|shard| &shard.replicas);
    let mut pods = assigned().chain(voters.values().flatten());
    let source = pods.find(|pod| pod.stateful_set() != set)?.stateful_set();
    let from = pools.keys().find(|name| set_name(name) == source);

    let arrived: usize = voters
        .values()
        .map(|voters| {
            let in_new_pool = voters.iter().filter(|pod| pod.stateful_set() == set);
            in_new_pool.count().min(factor)
        })
        .sum();
    // An archived shard has no replicas.
    let moving_shards = stream
        .shards
        .values()
        .filter(|shard| shard.archive.is_none())
        .count();
    let all = moving_shards * factor;
    let problem = |pool: &String, kind, status| {
        let found = find(pools.get(pool)?, kind).filter(|condition| condition.status == status)?;
        Some(format!("ShardPool {pool}: {}", found.message))
    };
    let silent = assigned().find(|pod| is_unreachable(pod));
    let obstacle = (!pools.contains_key(pool))
        .then(|| format!("ShardPool {pool} does not exist"))
        .or_else(|| problem(from?, ConditionType::Reconciled, ConditionStatus::False))
        .or_else(|| problem(pool, ConditionType::Reconciled, ConditionStatus::False))
        .or_else(|| problem(pool, ConditionType::ScalingLimited, ConditionStatus::True))
        .or_else(|| problem(pool, ConditionType::Ready, ConditionStatus::False))
        .or_else(|| silent.map(|pod| format!("Pod {pod} does not answer")));

    let progress = format!("moving to ShardPool {pool}: {arrived} of {all} replicas are there");
    Some(Move {
        from: from.cloned(),
        progress: match obstacle {
            Some(obstacle) => format!("{progress}. {obstacle}"),
            None => progress,
        },
    })
}
