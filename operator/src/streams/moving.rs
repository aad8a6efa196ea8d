//! The progress of a stream that moves to another pool (ADR 20). Pure. The controller of that pool moves the replicas.

use std::collections::BTreeMap;

use anabranch_crds::condition::{ConditionStatus, ConditionType, find};
use anabranch_crds::shard_pool::set_name;
use anabranch_domain::catalog::Stream;
use anabranch_domain::{PodName, ShardId};

use super::reconcile::PlacementSpec;
use crate::pools::Conditions;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Move {
    /// A pool that still has replicas. `None` if it does not exist.
    pub(super) from: Option<String>,
    /// For the condition `Progressing`.
    pub(super) progress: String,
}

/// `None` if all replicas and `voters` are in the desired pool.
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
    let arrived = voters.values().map(|voters| {
        let arrived = voters.iter().filter(|pod| pod.stateful_set() == set);
        arrived.count().min(factor)
    });
    let moving = stream.shards.values().filter(|it| it.archive.is_none());
    let arrived = arrived.sum::<usize>();
    let all = moving.count() * factor;
    let problem = |pool: &String, kind, status| {
        let found = find(pools.get(pool)?, kind).filter(|it| it.status == status)?;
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
