//! Decides the next action for the replicas of one shard. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_domain::{PodName, ReplicaId};

use crate::pools::placement::is_move;

/// The disk of a pod, as far as one shard is concerned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ShardDisk {
    /// The Raft node ID of the disk.
    pub(super) node: u64,
    pub(super) has_log: bool,
}

/// Pods that do not answer are missing.
pub(super) type ShardDisks = BTreeMap<PodName, ShardDisk>;

/// What the Raft group of a shard is to become.
pub(super) struct Goal<'a> {
    /// `Shard.spec.replicas`.
    pub(super) pods: &'a [PodName],
    /// The replication factor of the stream.
    pub(super) factor: u32,
    /// Whether the leader has yet to confirm that no learner is left.
    pub(super) needs_confirmation: bool,
}

impl Goal<'_> {
    /// The pod that a replica moves away from. A move from B to D changes the list from `A B C` to `A C D B`, and then
    /// to `A C D`.
    fn leaving(&self) -> Option<&PodName> {
        self.pods.last().filter(|_| is_move(self.pods, self.factor))
    }

    /// The pods that are to vote. A fourth voter could give one zone half of the votes. A single replica keeps its vote
    /// until it has left the list.
    fn voting(&self) -> &[PodName] {
        let is_replaced = self.leaving().is_some() && self.pods.len() > 2;
        &self.pods[..self.pods.len() - usize::from(is_replaced)]
    }
}

/// The observed state of a shard's Raft group.
pub(super) struct Group<'a> {
    pub(super) leader: &'a PodName,
    /// As the leader reports them.
    pub(super) voters: &'a [ReplicaId],
    /// The voters that are known not to be caught up, or have a broken link to another voter.
    pub(super) lagging: &'a [PodName],
    pub(super) disks: &'a ShardDisks,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ReplicaAction {
    /// Nothing to do, or nothing is possible at the moment.
    None,
    /// Create empty replicas on the pods `join`. Then ask the leader for the next step towards the voters `desired`.
    ChangeReplicas {
        join: Vec<PodName>,
        desired: Vec<ReplicaId>,
    },
    /// Remove the leftover logs of `pods`, once the leader confirms that `voters` are the only members. Such a log can be
    /// that of a learner whose move was cancelled.
    RemoveLogs {
        pods: Vec<PodName>,
        voters: Vec<ReplicaId>,
    },
    /// Ask the leader to transfer leadership.
    TransferLeadership(ReplicaId),
}

/// Decides the next action for a shard. Its first pod becomes the leader if `may_lead` accepts it.
///
/// * While a pod that is to vote does not answer, nothing changes. It may come back soon, and replacing it now would mean
///   fewer copies in the meantime. Only the pods of placeholders join, because that adds copies.
/// * A leader that leaves first transfers its leadership, because it would keep its own vote beside the new one.
///   `may_lead` rejects the target of the last attempt, so another successor is tried after a failure.
/// * Leftover logs come last, because their pods keep them while the bucket fails.
/// * A voter without a log results from a creation that was interrupted. It is removed first and joins again as a new
///   replica: otherwise it could vote as if it had never acknowledged any entry.
/// * **Invariant:** a log is removed only from a disk that is not assigned and does not vote, and only when the voters
///   are exactly the desired ones.
pub(super) fn next_action(
    goal: &Goal<'_>,
    group: &Group<'_>,
    may_lead: impl Fn(&PodName) -> bool,
) -> ReplicaAction {
    let Group {
        leader,
        voters,
        lagging,
        disks,
    } = *group;
    let pods = goal.voting();
    let desired: Option<Vec<ReplicaId>> = pods
        .iter()
        .map(|pod| {
            let disk = disks.get(pod)?;
            Some(ReplicaId {
                node: disk.node,
                pod: pod.clone(),
            })
        })
        .collect();
    let Some(desired) = desired.filter(|desired| !desired.is_empty()) else {
        return replace_placeholders(pods, voters, disks);
    };

    let has_log = |pod: &PodName| disks.get(pod).is_some_and(|disk| disk.has_log);
    let voter_nodes: BTreeSet<u64> = voters.iter().map(|replica| replica.node).collect();
    let desired_nodes: BTreeSet<u64> = desired.iter().map(|replica| replica.node).collect();
    if voter_nodes.is_empty() {
        return ReplicaAction::None;
    }

    let is_without_log = |voter: &ReplicaId| {
        desired
            .iter()
            .any(|replica| replica.node == voter.node && !has_log(&replica.pod))
    };
    let (without_log, others): (Vec<_>, Vec<_>) = voters.iter().cloned().partition(is_without_log);
    if !without_log.is_empty() && !others.is_empty() {
        return ReplicaAction::ChangeReplicas {
            join: Vec::new(),
            desired: others,
        };
    }
    if !pods.contains(leader) || goal.leaving() == Some(leader) {
        let successor = desired
            .iter()
            .filter(|replica| replica.pod != *leader && voter_nodes.contains(&replica.node))
            .min_by_key(|replica| (!may_lead(&replica.pod), lagging.contains(&replica.pod)));
        if let Some(successor) = successor {
            return ReplicaAction::TransferLeadership(successor.clone());
        }
    }
    if voter_nodes != desired_nodes || goal.needs_confirmation {
        let join = pods.iter().filter(|pod| !has_log(pod)).cloned().collect();
        return ReplicaAction::ChangeReplicas { join, desired };
    }

    let leftover_logs: Vec<_> = disks
        .iter()
        .filter(|(pod, disk)| {
            !goal.pods.contains(pod) && !voter_nodes.contains(&disk.node) && disk.has_log
        })
        .map(|(pod, _)| pod.clone())
        .collect();
    match desired.first() {
        Some(first)
            if first.pod != *leader && !lagging.contains(&first.pod) && may_lead(&first.pod) =>
        {
            ReplicaAction::TransferLeadership(first.clone())
        }
        _ if leftover_logs.is_empty() => ReplicaAction::None,
        _ => ReplicaAction::RemoveLogs {
            pods: leftover_logs,
            voters: desired,
        },
    }
}

/// Lets each assigned pod that has missed the creation, and answers now, take the place of its placeholder.
fn replace_placeholders(
    pods: &[PodName],
    voters: &[ReplicaId],
    disks: &ShardDisks,
) -> ReplicaAction {
    let mut desired = voters.to_vec();
    let mut join = Vec::new();
    for voter in &mut desired {
        let is_waiting = ReplicaId::is_placeholder(voter.node) && pods.contains(&voter.pod);
        if let Some(disk) = disks.get(&voter.pod).filter(|_| is_waiting) {
            voter.node = disk.node;
            join.extend((!disk.has_log).then(|| voter.pod.clone()));
        }
    }
    if desired == voters {
        return ReplicaAction::None;
    }
    // During the change, both the placeholder and its successor vote.
    desired.sort_unstable();
    desired.dedup();
    ReplicaAction::ChangeReplicas { join, desired }
}
