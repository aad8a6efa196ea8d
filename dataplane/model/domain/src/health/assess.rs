//! Derives the health of a shard from the reports of the pods.

use std::collections::BTreeMap;

use super::{PodReport, ReplicaReport, ReportIndex, ShardHealth, Voter, VoterState, Writes};
use crate::{PodName, ShardUid};

/// The shard to assess, with what the caller knows about it apart from the pods' reports.
#[derive(Clone, Copy, Debug)]
pub struct ShardQuestion<'a> {
    pub uid: ShardUid,
    pub assigned: &'a [PodName],
    /// The voters that were last recorded. Used only if no replica answers.
    pub known_voters: &'a [PodName],
    /// A voter that has reached this ordinal is caught up. It is the highest ordinal of earlier reports: on a busy
    /// shard, reports of the same moment always differ.
    pub committed_before: u64,
}

/// The health of a shard that existed before the pods were asked.
pub fn assess(shard: &ShardQuestion<'_>, pods: &ReportIndex<'_>) -> ShardHealth {
    let mut voters = Vec::new();
    // The replicas that can take part in an election.
    let mut usable = BTreeMap::new();
    for Member { pod, node } in membership(shard, pods) {
        let state = match usable_replica(shard.uid, node, pods.pod(pod)) {
            // The replica is joining. Unless a member names its disk, the vote belongs to an earlier disk of the pod.
            Ok(replica) if replica.voters.is_empty() && replica.leader.as_ref() != Some(pod) => {
                node.map_or(VoterState::LogLost, |_| VoterState::Behind)
            }
            Ok(replica) => {
                usable.insert(pod, replica);
                if replica.next_ordinal < shard.committed_before {
                    VoterState::Behind
                } else {
                    VoterState::CaughtUp
                }
            }
            Err(state) => state,
        };
        let pod = pod.clone();
        voters.push(Voter { pod, node, state });
    }
    voters.sort_unstable_by(|a, b| a.pod.cmp(&b.pod));

    // A Raft group starts lazily, with its first write. Before that, only its first member reports a leader.
    let is_unused = usable.values().all(|replica| replica.next_ordinal == 0);
    let follows = |pod: &PodName, replica: &ReplicaReport, leader: &PodName| {
        let would_follow = is_unused && reaches(pods, pod, leader);
        let named = replica.leader.as_ref();
        named.map_or(would_follow, |named| named == leader) && reaches(pods, leader, pod)
    };
    let is_majority = |count: usize| count * 2 > voters.len();
    let mut named = usable
        .values()
        .filter_map(|replica| replica.leader.as_ref());
    let leader = named.find(|leader| {
        // If the observer cannot reach the leader, the reports of its followers are enough.
        let agrees = match usable.get(leader) {
            Some(own) => own.leader.as_ref() == Some(*leader),
            None => pods.pod(leader).is_none(),
        };
        let followers = usable
            .iter()
            .filter(|(pod, replica)| follows(pod, replica, leader));
        agrees && is_majority(followers.count())
    });

    // Without a leader, the first write elects a voter that is connected to a majority.
    let candidate = usable
        .keys()
        .filter(|_| is_unused && leader.is_none())
        .map(|pod| {
            let connected = usable
                .keys()
                .filter(|other| are_connected(pods, pod, other));
            (connected.count(), *pod)
        })
        .max()
        .filter(|(votes, _)| is_majority(*votes))
        .map(|(_, pod)| pod);

    let with_log = voters
        .iter()
        .filter(|voter| voter.state != VoterState::LogLost);
    let is_membership_known = voters.iter().all(|voter| voter.node.is_some());
    let is_full = |pod: &&&PodName| pods.pod(pod).is_some_and(|it| it.is_storage_low);
    let full = usable.keys().filter(is_full).count();
    let writes = match (leader, with_log.count()) {
        (Some(pod), _) if usable.get(pod).is_some_and(|it| it.has_lost_entries) => {
            Writes::RolledBack
        }
        (Some(_), _) if full > 0 && !is_majority(usable.len() - full) => Writes::StorageLow,
        (Some(_), _) => Writes::Accepted,
        (None, 0) => Writes::Lost,
        (None, with_log) if is_membership_known && !is_majority(with_log) => Writes::MajorityLost,
        (None, _) if !is_majority(usable.len()) => Writes::NoMajority,
        (None, _) if candidate.is_some() => Writes::Accepted,
        (None, _) => Writes::NoLeader,
    };

    for voter in &mut voters {
        let is_cut_off = match (usable.get(&voter.pod), leader, candidate) {
            (Some(replica), Some(leader), _) => !follows(&voter.pod, replica, leader),
            (Some(_), None, Some(candidate)) => !are_connected(pods, &voter.pod, candidate),
            _ => false,
        };
        if is_cut_off {
            voter.state = VoterState::Disconnected;
        }
    }
    ShardHealth {
        voters,
        leader: leader.cloned(),
        writes,
        assigned: intended_voters(shard.assigned),
    }
}

/// An even list of four or more pods is that of a move, which replaces a voter and adds none.
fn intended_voters(assigned: &[PodName]) -> usize {
    let is_move = assigned.len() >= 4 && assigned.len().is_multiple_of(2);
    assigned.len() - usize::from(is_move)
}

/// True unless `from` reports that `to` does not answer it.
fn reaches(pods: &ReportIndex<'_>, from: &PodName, to: &PodName) -> bool {
    pods.pod(from)
        .is_none_or(|report| !report.silent_peers.contains(to))
}

fn are_connected(pods: &ReportIndex<'_>, one: &PodName, other: &PodName) -> bool {
    reaches(pods, one, other) && reaches(pods, other, one)
}

/// A voter of a shard's Raft group.
struct Member<'a> {
    pod: &'a PodName,
    /// The Raft node ID of the voter, which identifies its disk. `None` if no replica has reported the membership.
    node: Option<u64>,
}

/// The voters according to the best-informed replica. Replicas can disagree, because a removed replica keeps its log for a while,
/// and with the log an old membership.
fn membership<'a>(shard: &ShardQuestion<'a>, pods: &ReportIndex<'a>) -> Vec<Member<'a>> {
    let replicas = pods.replicas_of(shard.uid);
    let members = replicas
        .clone()
        .filter(|(_, replica)| !replica.voters.is_empty());
    let best_informed = members.max_by_key(|(pod, replica)| {
        let followers = replicas
            .clone()
            .filter(|(_, other)| other.leader.as_ref() == Some(pod));
        let is_assigned = shard.assigned.contains(pod);
        (followers.count(), replica.next_ordinal, is_assigned)
    });
    if let Some((_, replica)) = best_informed {
        let voters = replica.voters.iter();
        return voters
            .map(|voter| Member {
                pod: &voter.pod,
                node: Some(voter.node),
            })
            .collect();
    }

    let voters = match shard.known_voters {
        [] => shard.assigned,
        known => known,
    };
    voters
        .iter()
        .map(|pod| Member { pod, node: None })
        .collect()
}

/// The replica of the voter on disk `node`, or why it cannot vote.
fn usable_replica(
    shard: ShardUid,
    node: Option<u64>,
    pod: Option<&PodReport>,
) -> Result<&ReplicaReport, VoterState> {
    let pod = pod.ok_or(VoterState::Unreachable)?;
    let has_disk = node.is_none_or(|node| node == pod.node);
    let log = pod.replicas.get(&shard).filter(|_| has_disk);
    let replica = log.ok_or(VoterState::LogLost)?.as_ref();
    if pod.is_disk_stalled {
        return Err(VoterState::DiskStalled);
    }
    if pod.loading.contains(&shard) && !pod.is_unwritable {
        return Err(VoterState::Starting);
    }
    replica
        .filter(|_| !pod.is_unwritable)
        .ok_or(VoterState::Failed)
}
