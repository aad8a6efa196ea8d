use anabranch_domain::{PodName, ReplicaId};

use super::replies::{Decision, Proposal, Replies};
use crate::pods::commands::Answers;
use crate::{messages, proto as pb};

/// In a list of disks: the pod has a placeholder.
const ABSENT: u64 = 0;

fn pod(ordinal: usize) -> PodName {
    format!("p-{ordinal}").parse().expect("a pod's name")
}

fn pods(ordinals: &[usize]) -> Vec<PodName> {
    ordinals.iter().copied().map(pod).collect()
}

/// The disk of each pod, in the order of the pods.
fn members(disks: [u64; 3]) -> Vec<pb::Replica> {
    let replica = |(ordinal, node)| match node {
        ABSENT => ReplicaId::placeholder(0, pod(ordinal)),
        node => ReplicaId {
            node,
            pod: pod(ordinal),
        },
    };
    let replicas = disks.into_iter().enumerate().map(replica);
    replicas.map(|it| messages::replica_to(&it)).collect()
}

/// The answer of one pod to `Promise`.
#[derive(Default)]
struct Pod {
    state: Option<pb::ReplicaState>,
    facts: Option<pb::Facts>,
}

fn silent() -> Pod {
    Pod::default()
}

fn empty(node: u64) -> Pod {
    let state = pb::ReplicaState {
        node,
        agreement: Some(pb::Agreement::default()),
        is_granted: true,
        ..pb::ReplicaState::default()
    };
    Pod {
        state: Some(state),
        facts: None,
    }
}

impl Pod {
    fn with(mut self, change: impl FnOnce(&mut pb::ReplicaState)) -> Self {
        change(self.state.as_mut().expect("it answers"));
        self
    }

    fn accepted(self, ballot: u64, disks: [u64; 3]) -> Self {
        self.with(|state| {
            state.agreement = Some(pb::Agreement {
                promised: ballot,
                accepted: ballot,
                members: members(disks),
            });
        })
    }

    fn with_log(mut self, disks: [u64; 3]) -> Self {
        self.facts = Some(pb::Facts::default());
        self.with(|state| state.initial_members = members(disks))
    }
}

fn decide(all: [Pod; 3]) -> Decision {
    let mut answers = Answers::default();
    for (ordinal, Pod { state, facts }) in all.into_iter().enumerate() {
        if state.is_none() {
            answers.failures.insert(pod(ordinal), "silent".to_owned());
            continue;
        }
        let result = pb::CommandResult {
            replica: state,
            facts,
            ..pb::CommandResult::default()
        };
        answers.results.insert(pod(ordinal), result);
    }
    Replies::new(&pods(&[0, 1, 2]), answers, true).decide()
}

fn proposal(all: [Pod; 3]) -> Proposal {
    match decide(all) {
        Decision::Propose(proposal) => proposal,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_silent_pod_gets_a_placeholder_that_does_not_lead() {
    let proposal = proposal([silent(), empty(11), empty(12)]);
    let mut expected = members([ABSENT, 11, 12]);
    expected.rotate_left(1);
    assert_eq!(proposal.members, expected);
    assert_eq!(proposal.hosts, pods(&[1, 2]));
    assert_eq!(proposal.acceptances_needed, 2);
    assert_eq!(decide([silent(), silent(), empty(12)]), Decision::Wait);
}

#[test]
fn the_members_that_were_accepted_last_are_proposed_again() {
    let earlier = empty(10).accepted(1, [10, 11, 12]);
    let later = empty(11).accepted(2, [ABSENT, 11, 12]);
    let proposal = proposal([earlier, later, empty(12)]);
    assert_eq!(proposal.members, members([ABSENT, 11, 12]));
    assert_eq!(proposal.hosts, pods(&[1, 2]));
    assert!(!proposal.is_new);
    // The silent pod may have this log.
    let accepted = empty(11).accepted(1, [10, 11, ABSENT]);
    assert_eq!(decide([silent(), accepted, empty(12)]), Decision::Wait);
}

#[test]
fn a_pod_that_has_promised_more_ends_the_attempt() {
    let outbid = empty(12).with(|state| state.is_granted = false);
    assert_eq!(decide([empty(10), empty(11), outbid]), Decision::Outbid);
}

#[test]
fn a_replaced_disk_is_no_initial_member() {
    let first = empty(10).with_log([10, 11, 12]);
    let proposal = proposal([first, empty(99), empty(12)]);
    assert_eq!(proposal.members, members([10, 11, 12]));
    assert_eq!(proposal.hosts, pods(&[0, 2]));
}

#[test]
fn a_log_that_can_get_no_majority_is_discarded_only_if_all_pods_answer() {
    let first = || empty(10).with_log([10, 11, ABSENT]);
    let discard = Decision::Discard {
        pods: pods(&[0]),
        members: members([10, 11, ABSENT]),
    };
    assert_eq!(decide([first(), empty(99), empty(12)]), discard);
    assert_eq!(decide([first(), empty(99), silent()]), Decision::Wait);
    let accepted = || empty(12).accepted(1, [10, 11, ABSENT]);
    assert_eq!(decide([silent(), empty(99), accepted()]), Decision::Wait);
    let again = proposal([empty(10), empty(99), accepted()]);
    assert_eq!(again.members, members([10, 99, 12]));
}

#[test]
fn no_replica_is_added_to_a_log_that_is_in_use() {
    let changes: [fn(&mut pb::Facts); 3] = [
        |facts| facts.next_ordinal = 1,
        |facts| facts.set_phase(pb::Phase::Open),
        |facts| facts.voters = members([10, 11, 13]),
    ];
    for change in changes {
        let mut first = empty(10).with_log([10, 11, 12]);
        change(first.facts.as_mut().expect("a log"));
        assert_eq!(decide([first, empty(11), empty(12)]), Decision::Done);
    }
}
