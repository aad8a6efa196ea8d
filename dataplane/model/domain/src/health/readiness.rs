//! Decides whether a shard pod that has started may report itself as ready.
//!
//! A disruption budget counts ready pods. So a pod that stays not ready until it has caught up keeps a node drain from evicting a
//! second pod, even while no operator runs.
//!
//! **Invariant:** a pod that a shard needs is ready, because Kubernetes evicts a pod that is not ready whatever the budget says.

use std::collections::BTreeSet;

use super::{ShardHealth, VoterState, Writes};
use crate::PodName;

/// How far the replicas of a pod have caught up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatchUp {
    /// This many replicas of the pod are not known to be caught up. The pod is not ready.
    Pending(usize),
    /// Some replicas are not known to be caught up, but a shard needs the pod's vote. The pod is ready.
    Needed,
    Done,
}

/// The health of a shard, with the pods that the catalog assigns to it.
#[derive(Clone, Copy, Debug)]
pub struct AssignedShard<'a> {
    pub assigned: &'a [PodName],
    pub health: &'a ShardHealth,
}

/// How far `pod` has caught up. `shards` are all shards of the namespace.
pub fn catch_up(pod: &PodName, shards: &[AssignedShard<'_>]) -> CatchUp {
    let replicated = shards
        .iter()
        .filter(|shard| shard.health.can_tolerate_a_stop());

    let pending = replicated
        .clone()
        .filter(|shard| shard.lagging_pods().any(|lagging| lagging == pod))
        .count();
    if pending == 0 {
        return CatchUp::Done;
    }

    // Other lagging pods may not be ready either, so Kubernetes may evict all of them at the same time.
    let evictable: BTreeSet<_> = replicated
        .clone()
        .flat_map(|shard| shard.lagging_pods())
        .collect();
    let all_keep_majority = replicated
        .filter(|shard| shard.health.has_vote(pod))
        .all(|shard| {
            shard
                .health
                .has_majority_without(|voter| evictable.contains(voter))
        });
    if all_keep_majority {
        CatchUp::Pending(pending)
    } else {
        CatchUp::Needed
    }
}

impl<'a> AssignedShard<'a> {
    /// The pods whose replica is not known to be caught up, and those whose vote the shard still lacks.
    fn lagging_pods(self) -> impl Iterator<Item = &'a PodName> {
        let Self { assigned, health } = self;

        // Without a leader, a replica may have the highest ordinal only because the others do not answer.
        let has_leader = health.writes < Writes::NoLeader;
        let behind = health
            .voters
            .iter()
            .filter(move |voter| !has_leader || voter.state != VoterState::CaughtUp)
            .map(|voter| &voter.pod);

        let lacks_votes = has_leader && health.voters.len() < health.assigned;
        let joining = assigned
            .iter()
            .filter(move |pod| lacks_votes && health.voter(pod).is_none());
        behind.chain(joining)
    }
}
