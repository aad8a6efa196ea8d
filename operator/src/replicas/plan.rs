//! Decides the next action for the replicas of one shard. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_domain::{PodName, ReplicaId, ShardUid};
use anabranch_shard_api::Disk;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ReplicaAction {
    /// Nothing to do, or nothing is possible at the moment.
    None,
    /// Create empty replicas on the pods `join`. Then ask the leader for the next step towards the voters `desired`.
    ChangeReplicas {
        join: Vec<PodName>,
        desired: Vec<ReplicaId>,
    },
    /// Remove the leftover logs of these pods, which have no replica.
    RemoveLogs(Vec<PodName>),
    /// Ask the leader to transfer leadership.
    TransferLeadership(ReplicaId),
}

/// Decides the next action for the shard `uid`, which is assigned to `pods`. Its `leader` reports `voters`. The first
/// pod becomes the leader if `may_lead` accepts it.
///
/// * While an assigned pod does not answer, nothing changes. It may come back soon, and replacing it now would mean
///   fewer copies in the meantime. Only the pods of placeholders join, because that adds copies.
/// * A voter without a log results from a creation that was interrupted. It is removed first and joins again as a new
///   replica: otherwise it could vote as if it had never acknowledged any entry.
/// * **Invariant:** a log is removed only from a disk that does not vote, and only when the voters are exactly the
///   assigned disks.
pub(super) fn next_action(
    uid: ShardUid,
    pods: &[PodName],
    leader: &PodName,
    voters: &[ReplicaId],
    disks: &BTreeMap<PodName, Disk>,
    may_lead: impl Fn(&PodName) -> bool,
) -> ReplicaAction {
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
        return replace_placeholders(uid, pods, voters, disks);
    };

    let has_log = |pod: &PodName| {
        disks
            .get(pod)
            .is_some_and(|disk| disk.shards.contains(&uid))
    };
    let voter_nodes: BTreeSet<u64> = voters.iter().map(|replica| replica.node).collect();
    let desired_nodes: BTreeSet<u64> = desired.iter().map(|replica| replica.node).collect();
    if voter_nodes.is_empty() {
        return ReplicaAction::None;
    }

    let is_voter_without_log =
        |replica: &ReplicaId| voter_nodes.contains(&replica.node) && !has_log(&replica.pod);
    let (without_log, others): (Vec<_>, Vec<_>) =
        desired.iter().cloned().partition(is_voter_without_log);
    if !without_log.is_empty() && !others.is_empty() {
        return ReplicaAction::ChangeReplicas {
            join: Vec::new(),
            desired: others,
        };
    }
    if voter_nodes != desired_nodes {
        let join = pods.iter().filter(|pod| !has_log(pod)).cloned().collect();
        return ReplicaAction::ChangeReplicas { join, desired };
    }

    let leftover_logs: Vec<_> = disks
        .iter()
        .filter(|(pod, disk)| {
            !pods.contains(pod) && !voter_nodes.contains(&disk.node) && disk.shards.contains(&uid)
        })
        .map(|(pod, _)| pod.clone())
        .collect();
    if !leftover_logs.is_empty() {
        return ReplicaAction::RemoveLogs(leftover_logs);
    }
    match desired.into_iter().next() {
        Some(first) if first.pod != *leader && may_lead(&first.pod) => {
            ReplicaAction::TransferLeadership(first)
        }
        _ => ReplicaAction::None,
    }
}

/// Lets each assigned pod that has missed the creation, and answers now, take the place of its placeholder.
fn replace_placeholders(
    uid: ShardUid,
    pods: &[PodName],
    voters: &[ReplicaId],
    disks: &BTreeMap<PodName, Disk>,
) -> ReplicaAction {
    let mut desired = voters.to_vec();
    let mut join = Vec::new();
    for voter in &mut desired {
        let is_waiting = ReplicaId::is_placeholder(voter.node) && pods.contains(&voter.pod);
        if let Some(disk) = disks.get(&voter.pod).filter(|_| is_waiting) {
            voter.node = disk.node;
            join.extend((!disk.shards.contains(&uid)).then(|| voter.pod.clone()));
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

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    const SHARD: ShardUid = ShardUid::from_bits(7);

    fn pod(ordinal: usize) -> PodName {
        format!("p-{ordinal}").parse().expect("a pod's name")
    }

    fn pods(ordinals: &[usize]) -> Vec<PodName> {
        ordinals.iter().map(|ordinal| pod(*ordinal)).collect()
    }

    fn replicas(of: &[(usize, u64)]) -> Vec<ReplicaId> {
        let replica = |&(ordinal, node): &(usize, u64)| ReplicaId {
            node,
            pod: pod(ordinal),
        };
        of.iter().map(replica).collect()
    }

    /// Disks by pod ordinal, each with its node ID and whether it has the shard's log.
    fn disks(of: &[(usize, u64, bool)]) -> BTreeMap<PodName, Disk> {
        let disk = |&(ordinal, node, has_log): &(usize, u64, bool)| {
            let shards = has_log.then_some(SHARD).into_iter().collect::<HashSet<_>>();
            let disk = Disk {
                node,
                shards,
                ..Disk::default()
            };
            (pod(ordinal), disk)
        };
        of.iter().map(disk).collect()
    }

    /// The action for a shard that pod 0 leads, and whose first pod may lead.
    fn next_action(
        uid: ShardUid,
        pods: &[PodName],
        voters: &[ReplicaId],
        disks: &BTreeMap<PodName, Disk>,
    ) -> ReplicaAction {
        super::next_action(uid, pods, &pod(0), voters, disks, |_| true)
    }

    #[test]
    fn leadership_goes_to_the_first_pod_after_replicas_have_changed() {
        let current = disks(&[(0, 10, true), (1, 11, true), (2, 12, true)]);
        let voters = replicas(&[(0, 10), (1, 11), (2, 12)]);
        let desired = pods(&[2, 0, 1]);
        let led = next_action(SHARD, &desired, &voters, &current);
        assert_eq!(
            led,
            ReplicaAction::TransferLeadership(replicas(&[(2, 12)]).remove(0))
        );
        let not_yet = super::next_action(SHARD, &desired, &pod(0), &voters, &current, |_| false);
        assert_eq!(not_yet, ReplicaAction::None);
        let joining = next_action(SHARD, &desired, &voters[..2], &current);
        assert!(
            matches!(joining, ReplicaAction::ChangeReplicas { .. }),
            "{joining:?}"
        );
    }

    #[test]
    fn matching_replicas_need_no_action() {
        let current = disks(&[(0, 10, true), (1, 11, true), (2, 12, true)]);
        let voters = replicas(&[(0, 10), (1, 11), (2, 12)]);
        assert_eq!(
            next_action(SHARD, &pods(&[0, 2, 1]), &voters, &current),
            ReplicaAction::None
        );
    }

    #[test]
    fn a_new_disk_replaces_the_lost_one() {
        let current = disks(&[(0, 10, true), (1, 99, false), (2, 12, true)]);
        let voters = replicas(&[(0, 10), (1, 11), (2, 12)]);
        assert_eq!(
            next_action(SHARD, &pods(&[0, 1, 2]), &voters, &current),
            ReplicaAction::ChangeReplicas {
                join: pods(&[1]),
                desired: replicas(&[(0, 10), (1, 99), (2, 12)]),
            }
        );
    }

    #[test]
    fn a_pod_that_missed_the_creation_joins_even_if_another_is_still_silent() {
        let placeholders = [
            ReplicaId::placeholder(0, pod(3)),
            ReplicaId::placeholder(1, pod(4)),
        ];
        let created = replicas(&[(0, 10), (1, 11), (2, 12)]);
        let voters = [&created[..], &placeholders].concat();
        let assigned = pods(&[0, 1, 2, 3, 4]);
        let mut current = disks(&[(0, 10, true), (1, 11, true), (2, 12, true)]);
        assert_eq!(
            next_action(SHARD, &assigned, &voters, &current),
            ReplicaAction::None
        );
        current.extend(disks(&[(3, 13, false)]));
        assert_eq!(
            next_action(SHARD, &assigned, &voters, &current),
            ReplicaAction::ChangeReplicas {
                join: pods(&[3]),
                desired: [&created[..], &replicas(&[(3, 13)]), &placeholders[1..]].concat(),
            }
        );
        current.extend(disks(&[(4, 14, false)]));
        assert_eq!(
            next_action(SHARD, &assigned, &voters, &current),
            ReplicaAction::ChangeReplicas {
                join: pods(&[3, 4]),
                desired: [created, replicas(&[(3, 13), (4, 14)])].concat(),
            }
        );
    }

    #[test]
    fn a_voter_without_a_log_is_removed_and_joins_again() {
        let half_formed = disks(&[(0, 10, true), (1, 11, true), (2, 12, false)]);
        let desired = pods(&[0, 1, 2]);
        let all = replicas(&[(0, 10), (1, 11), (2, 12)]);
        assert_eq!(
            next_action(SHARD, &desired, &all, &half_formed),
            ReplicaAction::ChangeReplicas {
                join: Vec::new(),
                desired: all[..2].to_vec(),
            }
        );
        assert_eq!(
            next_action(SHARD, &desired, &all[..2], &half_formed),
            ReplicaAction::ChangeReplicas {
                join: pods(&[2]),
                desired: all,
            }
        );
    }

    #[test]
    fn nothing_changes_without_a_leader_or_an_assigned_pod() {
        let current = disks(&[(0, 10, true), (2, 12, true)]);
        let voters = replicas(&[(0, 10), (1, 11), (2, 12)]);
        assert_eq!(
            next_action(SHARD, &pods(&[0, 1, 2]), &voters, &current),
            ReplicaAction::None
        );
        let all = disks(&[(0, 10, true), (1, 11, true), (2, 12, true)]);
        assert_eq!(
            next_action(SHARD, &pods(&[0, 1, 2]), &[], &all),
            ReplicaAction::None
        );
    }

    #[test]
    fn a_leftover_log_is_removed_after_all_assigned_pods_vote() {
        let current = disks(&[(0, 10, true), (1, 11, true), (2, 12, true), (3, 13, true)]);
        let desired = pods(&[0, 1, 2]);
        let moved = replicas(&[(0, 10), (1, 11), (2, 12)]);
        assert_eq!(
            next_action(SHARD, &desired, &moved, &current),
            ReplicaAction::RemoveLogs(pods(&[3]))
        );
        let moving = replicas(&[(0, 10), (1, 11), (3, 13)]);
        assert_eq!(
            next_action(SHARD, &desired, &moving, &current),
            ReplicaAction::ChangeReplicas {
                join: Vec::new(),
                desired: moved,
            }
        );
    }
}
