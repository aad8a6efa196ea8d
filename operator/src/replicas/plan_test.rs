use anabranch_domain::{PodName, ReplicaId};

use super::plan::{self, Goal, Group, ReplicaAction, ShardDisk, ShardDisks};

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
fn disks(of: &[(usize, u64, bool)]) -> ShardDisks {
    let disk = |&(ordinal, node, has_log): &(usize, u64, bool)| {
        (pod(ordinal), ShardDisk { node, has_log })
    };
    of.iter().map(disk).collect()
}

/// The action for a shard that pod 0 leads, and whose first pod may lead.
fn next_action(pods: &[PodName], voters: &[ReplicaId], disks: &ShardDisks) -> ReplicaAction {
    let goal = Goal {
        pods,
        factor: 3,
        needs_confirmation: false,
    };
    let group = Group {
        leader: &pod(0),
        voters,
        lagging: &[],
        disks,
    };
    plan::next_action(&goal, &group, |_| true)
}

/// The state of a shard. Each letter is a pod, and the first voter leads.
#[derive(Clone, Copy)]
struct Case {
    spec: &'static str,
    factor: u32,
    voters: &'static str,
    logs: &'static str,
    silent: &'static str,
    lagging: &'static str,
    may_lead: &'static str,
    needs_confirmation: bool,
}

const MOVE: Case = Case {
    spec: "ACDB",
    factor: 3,
    voters: "ABC",
    logs: "ABCD",
    silent: "",
    lagging: "",
    may_lead: "",
    needs_confirmation: false,
};

fn ids(letters: &str) -> Vec<ReplicaId> {
    let id = |letter: u8| ReplicaId {
        node: letter.into(),
        pod: pod(letter.into()),
    };
    letters.bytes().map(id).collect()
}

fn named(letters: &str) -> Vec<PodName> {
    ids(letters).into_iter().map(|id| id.pod).collect()
}

fn action(case: Case) -> ReplicaAction {
    let mut disks = ShardDisks::new();
    for ReplicaId { node, pod } in ids("ABCD") {
        let has_log = named(case.logs).contains(&pod);
        disks.insert(pod, ShardDisk { node, has_log });
    }
    disks.retain(|pod, _| !named(case.silent).contains(pod));
    let goal = Goal {
        pods: &named(case.spec),
        factor: case.factor,
        needs_confirmation: case.needs_confirmation,
    };
    let voters = ids(case.voters);
    let group = Group {
        leader: &voters[0].pod,
        voters: &voters,
        lagging: &named(case.lagging),
        disks: &disks,
    };
    plan::next_action(&goal, &group, |pod| named(case.may_lead).contains(pod))
}

fn change(join: &str, desired: &str) -> ReplicaAction {
    ReplicaAction::ChangeReplicas {
        join: named(join),
        desired: ids(desired),
    }
}

fn transfer(to: &str) -> ReplicaAction {
    ReplicaAction::TransferLeadership(ids(to).remove(0))
}

fn remove(pods: &str, voters: &str) -> ReplicaAction {
    ReplicaAction::RemoveLogs {
        pods: named(pods),
        voters: ids(voters),
    }
}

#[test]
fn a_move_replaces_the_last_pod_whose_log_stays_until_it_has_left_the_list() {
    let mut case = MOVE;
    case.logs = "ABC";
    assert_eq!(action(case), change("D", "ACD"));
    case.logs = "ABCD";
    assert_eq!(action(case), change("", "ACD"));
    case.voters = "ACD";
    assert_eq!(action(case), ReplicaAction::None);
    case.spec = "ACD";
    assert_eq!(action(case), remove("B", "ACD"));
}

#[test]
fn only_the_pod_that_leaves_may_be_silent() {
    for (silent, expected) in [
        ("B", change("", "ACD")),
        ("C", ReplicaAction::None),
        ("D", ReplicaAction::None),
    ] {
        assert_eq!(action(Case { silent, ..MOVE }), expected);
    }
}

#[test]
fn four_of_five_replicas_are_no_move() {
    assert_eq!(action(Case { factor: 5, ..MOVE }), change("", "ACDB"));
}

#[test]
fn a_leader_that_leaves_transfers_to_a_remaining_voter_first() {
    let mut case = MOVE;
    case.spec = "DACB";
    case.voters = "BAC";
    assert_eq!(action(case), transfer("A"));
    case.lagging = "A";
    assert_eq!(action(case), transfer("C"));
}

#[test]
fn a_leader_that_leaves_tries_another_successor_after_a_failure() {
    for may_lead in ["A", "C"] {
        let case = Case {
            voters: "BAC",
            may_lead,
            ..MOVE
        };
        assert_eq!(action(case), transfer(may_lead));
    }
}

#[test]
fn a_leftover_log_does_not_hold_up_a_leadership_transfer() {
    let case = Case {
        spec: "CAB",
        may_lead: "C",
        ..MOVE
    };
    assert_eq!(action(case), transfer("C"));
}

#[test]
fn the_successor_of_a_single_replica_leads_as_soon_as_it_votes() {
    let mut case = Case {
        spec: "DB",
        factor: 1,
        voters: "B",
        logs: "BD",
        ..MOVE
    };
    assert_eq!(action(case), change("", "DB"));
    case.voters = "BD";
    assert_eq!(action(case), transfer("D"));
    case.voters = "DB";
    assert_eq!(action(case), ReplicaAction::None);
    case.spec = "D";
    assert_eq!(action(case), change("", "D"));
}

#[test]
fn a_cancelled_move_leaves_no_member_behind() {
    let mut case = MOVE;
    case.spec = "ABC";
    assert_eq!(action(case), remove("D", "ABC"));
    case.silent = "D";
    case.needs_confirmation = true;
    for spec in ["ABC", "ABCD"] {
        for voters in ["ABC", "ABCD"] {
            assert_eq!(
                action(Case {
                    spec,
                    voters,
                    ..case
                }),
                change("", "ABC")
            );
        }
    }
}

#[test]
fn the_removal_of_a_voter_without_a_log_changes_no_other_vote() {
    assert_eq!(action(Case { logs: "AB", ..MOVE }), change("", "AB"));
}

#[test]
fn leadership_goes_to_the_first_pod_after_replicas_have_changed() {
    let current = disks(&[(0, 10, true), (1, 11, true), (2, 12, true)]);
    let voters = replicas(&[(0, 10), (1, 11), (2, 12)]);
    let desired = pods(&[2, 0, 1]);
    let led = next_action(&desired, &voters, &current);
    assert_eq!(
        led,
        ReplicaAction::TransferLeadership(replicas(&[(2, 12)]).remove(0))
    );
    let not_yet = action(Case {
        spec: "CAB",
        logs: "ABC",
        ..MOVE
    });
    assert_eq!(not_yet, ReplicaAction::None);
    let joining = next_action(&desired, &voters[..2], &current);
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
        next_action(&pods(&[0, 2, 1]), &voters, &current),
        ReplicaAction::None
    );
}

#[test]
fn a_new_disk_replaces_the_lost_one() {
    let current = disks(&[(0, 10, true), (1, 99, false), (2, 12, true)]);
    let voters = replicas(&[(0, 10), (1, 11), (2, 12)]);
    assert_eq!(
        next_action(&pods(&[0, 1, 2]), &voters, &current),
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
        next_action(&assigned, &voters, &current),
        ReplicaAction::None
    );
    current.extend(disks(&[(3, 13, false)]));
    assert_eq!(
        next_action(&assigned, &voters, &current),
        ReplicaAction::ChangeReplicas {
            join: pods(&[3]),
            desired: [&created[..], &replicas(&[(3, 13)]), &placeholders[1..]].concat(),
        }
    );
    current.extend(disks(&[(4, 14, false)]));
    assert_eq!(
        next_action(&assigned, &voters, &current),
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
        next_action(&desired, &all, &half_formed),
        ReplicaAction::ChangeReplicas {
            join: Vec::new(),
            desired: all[..2].to_vec(),
        }
    );
    assert_eq!(
        next_action(&desired, &all[..2], &half_formed),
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
        next_action(&pods(&[0, 1, 2]), &voters, &current),
        ReplicaAction::None
    );
    let all = disks(&[(0, 10, true), (1, 11, true), (2, 12, true)]);
    assert_eq!(
        next_action(&pods(&[0, 1, 2]), &[], &all),
        ReplicaAction::None
    );
}

#[test]
fn a_leftover_log_is_removed_after_all_assigned_pods_vote() {
    let current = disks(&[(0, 10, true), (1, 11, true), (2, 12, true), (3, 13, true)]);
    let desired = pods(&[0, 1, 2]);
    let moved = replicas(&[(0, 10), (1, 11), (2, 12)]);
    assert_eq!(
        next_action(&desired, &moved, &current),
        ReplicaAction::RemoveLogs {
            pods: pods(&[3]),
            voters: moved.clone()
        }
    );
    let moving = replicas(&[(0, 10), (1, 11), (3, 13)]);
    assert_eq!(
        next_action(&desired, &moving, &current),
        ReplicaAction::ChangeReplicas {
            join: Vec::new(),
            desired: moved,
        }
    );
}
