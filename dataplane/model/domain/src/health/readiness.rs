//! Whether a pod that has started may report itself as ready.
//!
//! A disruption budget counts ready pods. So a pod that stays not ready until it has caught up keeps a drain from taking a
//! second one, also without an operator.
//!
//! **Invariant:** a pod that a shard needs is ready, because Kubernetes evicts a pod that is not ready whatever the budget says.

use std::collections::BTreeSet;

use super::{ShardHealth, VoterState, Writes};
use crate::PodName;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatchUp {
    /// This many of its replicas are not known to be caught up. The pod is not ready.
    Pending(usize),
    /// Likewise, but a shard needs its vote. The pod is ready.
    Needed,
    Done,
}

/// `shards` are all shards of the namespace, each with its assigned pods.
pub fn catch_up(pod: &PodName, shards: &[(&[PodName], &ShardHealth)]) -> CatchUp {
    let shards = shards.iter().filter(|(_, it)| it.can_tolerate_a_stop());
    let own = shards.clone();
    let own = own.filter(|(assigned, it)| lagging(assigned, it).any(|it| it == pod));
    let pending = own.count();
    if pending == 0 {
        return CatchUp::Done;
    }
    // They may not be ready either, and be evicted at the same time.
    let evictable = shards.clone();
    let evictable: BTreeSet<_> = evictable.flat_map(|(pods, it)| lagging(pods, it)).collect();
    let mut with_vote = shards.filter(|(_, it)| it.has_vote(pod));
    if with_vote.all(|(_, it)| it.has_majority_without(|pod| evictable.contains(pod))) {
        CatchUp::Pending(pending)
    } else {
        CatchUp::Needed
    }
}

/// The pods whose replica is not known to be caught up, and those whose vote the shard still lacks.
fn lagging<'a>(
    assigned: &'a [PodName],
    health: &'a ShardHealth,
) -> impl Iterator<Item = &'a PodName> {
    // Without a leader, a replica may have the highest ordinal only because the others do not answer.
    let has_leader = health.writes < Writes::NoLeader;
    let voters = health.voters.iter();
    let voters = voters.filter(move |it| !has_leader || it.state != VoterState::CaughtUp);
    let lacks_votes = has_leader && health.voters.len() < assigned.len();
    let joining = assigned.iter();
    let joining = joining.filter(move |pod| lacks_votes && health.voter(pod).is_none());
    voters.map(|it| &it.pod).chain(joining)
}
