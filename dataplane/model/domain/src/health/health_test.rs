use std::collections::BTreeMap;

use super::VoterState::{Behind, CaughtUp, Disconnected, Failed, LogLost, Unreachable};
use super::*;
use crate::{PodName, ReplicaId, ShardUid};

const SHARD: ShardUid = ShardUid::from_bits(7);

fn pod(ordinal: u64) -> PodName {
    format!("p-{ordinal}").parse().expect("a pod's name")
}

fn replica_id(node: u64) -> ReplicaId {
    let pod = pod(node);
    ReplicaId { node, pod }
}

/// The reports of a group. The disk of each pod has the pod's ordinal as its ID.
struct Group {
    pods: BTreeMap<PodName, PodReport>,
    assigned: Vec<PodName>,
}

impl Group {
    /// Pod 0 leads `size` voters with 100 records.
    fn of(size: u64) -> Self {
        let replica = ReplicaReport {
            next_ordinal: 100,
            leader: Some(pod(0)),
            voters: (0..size).map(replica_id).collect(),
            has_lost_entries: false,
        };
        let report = |node| PodReport {
            node,
            replicas: BTreeMap::from([(SHARD, Some(replica.clone()))]),
            ..PodReport::default()
        };
        Self {
            pods: (0..size).map(|node| (pod(node), report(node))).collect(),
            assigned: (0..size).map(pod).collect(),
        }
    }

    fn without(mut self, ordinals: &[u64]) -> Self {
        for ordinal in ordinals {
            self.pods.remove(&pod(*ordinal));
        }
        self
    }

    fn with_pods(mut self, ordinals: &[u64], change: impl Fn(&mut PodReport)) -> Self {
        for ordinal in ordinals {
            change(self.pods.get_mut(&pod(*ordinal)).expect("a pod"));
        }
        self
    }

    fn with(self, ordinals: &[u64], change: impl Fn(&mut ReplicaReport)) -> Self {
        self.with_pods(ordinals, |report| {
            report.replicas.values_mut().flatten().for_each(&change);
        })
    }

    fn with_new_disks(self, ordinals: &[u64]) -> Self {
        self.with_pods(ordinals, |report| {
            report.node += 50;
            report.replicas.clear();
        })
    }

    /// The pods `from` get no answers from the pods `to`.
    fn with_silence(self, from: &[u64], to: &[u64]) -> Self {
        self.with_pods(from, |it| {
            it.silent_peers.extend(to.iter().copied().map(pod));
        })
    }

    fn health_since(&self, committed_before: u64) -> ShardHealth {
        let question = ShardQuestion {
            uid: SHARD,
            assigned: &self.assigned,
            known_voters: &[],
            committed_before,
        };
        assess(&question, &ReportIndex::new(&self.pods))
    }

    fn health(&self) -> ShardHealth {
        self.health_since(ReportIndex::new(&self.pods).highest_ordinal(SHARD))
    }
}

fn states(health: &ShardHealth) -> Vec<VoterState> {
    health.voters.iter().map(|voter| voter.state).collect()
}

fn stoppable(health: &ShardHealth) -> Vec<u64> {
    let voters = (0..).take(health.voters.len());
    voters.filter(|it| health.may_stop(&pod(*it))).collect()
}

#[test]
fn any_pod_of_a_healthy_shard_may_stop() {
    let health = Group::of(3).health();
    assert_eq!(
        (health.writes, &health.leader),
        (Writes::Accepted, &Some(pod(0)))
    );
    assert!(health.is_fully_replicated());
    assert_eq!(stoppable(&health), [0, 1, 2]);
    assert_eq!(health.successors(&pod(0)), [1, 2].map(replica_id));
    assert_eq!(health.successors(&pod(1)), [], "it does not lead");
}

#[test]
fn a_pod_that_missed_the_creation_is_a_fault_but_no_loss() {
    let group = || {
        let placeholder = ReplicaId::placeholder(0, pod(2));
        let group = Group::of(3).with(&[0, 1], |it| it.voters[2] = placeholder.clone());
        group.with_pods(&[2], |it| it.replicas.clear())
    };
    for (group, fault) in [
        (group().without(&[2]), "p-2 is unreachable"),
        (group(), "p-2 has not received the log yet"),
    ] {
        let health = group.health();
        assert_eq!(health.writes, Writes::Accepted);
        assert_eq!(health.describe_faults(), fault);
        assert_eq!(stoppable(&health), [2]);
    }
}

#[test]
fn with_one_faulty_voter_of_three_only_that_one_may_stop() {
    let three = || Group::of(3);
    for (group, state) in [
        (three().without(&[2]), Unreachable),
        (three().with(&[2], |it| it.next_ordinal = 99), Behind),
        (three().with(&[2], |it| it.leader = None), Disconnected),
        (
            three().with_pods(&[2], |it| it.is_unwritable = true),
            Failed,
        ),
        (
            three().with_pods(&[2], |it| drop(it.replicas.insert(SHARD, None))),
            Failed,
        ),
        (three().with_pods(&[2], |it| it.node = 9), LogLost),
        (three().with_pods(&[2], |it| it.replicas.clear()), LogLost),
    ] {
        let health = group.health();
        assert_eq!(states(&health), [CaughtUp, CaughtUp, state]);
        assert_eq!(health.writes, Writes::Accepted, "{state:?}");
        assert_eq!(stoppable(&health), [2], "{state:?}");
        assert_eq!(health.successors(&pod(0)), [replica_id(1)]);
        assert!(health.may_stop(&pod(7)), "it has no vote");
    }
}

#[test]
fn five_voters_tolerate_a_stop_besides_a_fault() {
    assert_eq!(
        stoppable(&Group::of(5).without(&[4]).health()),
        [0, 1, 2, 3, 4]
    );
    assert_eq!(stoppable(&Group::of(5).without(&[3, 4]).health()), [3, 4]);
}

#[test]
fn a_voter_of_a_busy_shard_is_caught_up_with_the_records_of_a_while_ago() {
    let busy = Group::of(3).with(&[0], |it| it.next_ordinal = 5_000);
    assert!(busy.health_since(100).is_fully_replicated());
    assert_eq!(states(&busy.health_since(101)), [CaughtUp, Behind, Behind]);
}

#[test]
fn a_leader_without_a_majority_does_not_lead() {
    let health = Group::of(3).without(&[1, 2]).health();
    assert_eq!((health.writes, &health.leader), (Writes::NoMajority, &None));
    assert_eq!(
        health.describe_faults(),
        "p-1 is unreachable, p-2 is unreachable"
    );
    assert!(stoppable(&health).is_empty(), "the others may still serve");
    let cut_off = Group::of(3).with(&[1, 2], |it| it.leader = None).health();
    assert_eq!((cut_off.writes, cut_off.leader), (Writes::NoLeader, None));
}

#[test]
fn the_majority_decides_who_leads() {
    let deposed = Group::of(3).with(&[1, 2], |it| it.leader = Some(pod(1)));
    assert_eq!(deposed.health().leader, Some(pod(1)));
    assert_eq!(
        states(&deposed.health()),
        [Disconnected, CaughtUp, CaughtUp]
    );
    let unseen = Group::of(3).without(&[0]).health();
    assert_eq!(
        (unseen.writes, unseen.leader),
        (Writes::Accepted, Some(pod(0)))
    );
    let resigned = Group::of(3).with(&[0], |it| it.leader = None);
    assert_eq!(resigned.health().writes, Writes::NoLeader);
}

#[test]
fn a_group_that_never_ran_accepts_writes() {
    let new = || {
        let empty = Group::of(3).with(&[0, 1, 2], |it| it.next_ordinal = 0);
        empty.with(&[1, 2], |it| it.leader = None)
    };
    assert!(new().health().is_fully_replicated());
    assert_eq!(new().health().leader, Some(pod(0)));
    let first_is_down = new().without(&[0]).health();
    assert_eq!(
        (first_is_down.writes, first_is_down.leader),
        (Writes::Accepted, None)
    );
    assert_eq!(new().without(&[1, 2]).health().writes, Writes::NoMajority);
}

#[test]
fn a_group_that_never_ran_needs_a_majority_of_pods_that_reach_each_other() {
    let new = || {
        let empty = Group::of(3).with(&[0, 1, 2], |it| it.next_ordinal = 0);
        empty.with(&[1, 2], |it| it.leader = None)
    };
    let apart = new().with_silence(&[0], &[1, 2]).with_silence(&[1], &[2]);
    let apart = apart.health();
    assert_eq!((apart.writes, apart.leader), (Writes::NoLeader, None));
    let others_apart = new().without(&[0]).with_silence(&[2], &[1]);
    assert_eq!(others_apart.health().writes, Writes::NoLeader);
    for (group, expected) in [
        (
            new().with_silence(&[2], &[0, 1]),
            [CaughtUp, CaughtUp, Disconnected],
        ),
        (
            new().with_silence(&[0], &[1, 2]),
            [Disconnected, CaughtUp, CaughtUp],
        ),
    ] {
        let health = group.health();
        assert_eq!(health.writes, Writes::Accepted);
        assert_eq!(states(&health), expected);
        assert_eq!(stoppable(&health).len(), 1);
    }
}

#[test]
fn followers_that_hear_the_leader_must_also_answer_it() {
    let one = Group::of(3).with_silence(&[0], &[2]).health();
    assert_eq!(states(&one), [CaughtUp, CaughtUp, Disconnected]);
    let both = Group::of(3).with_silence(&[0], &[1, 2]).health();
    assert_eq!((both.writes, both.leader), (Writes::NoLeader, None));
}

#[test]
fn an_unreachable_pod_is_not_a_lost_disk() {
    let writes = |group: Group| group.health().writes;
    assert_eq!(writes(Group::of(1).without(&[0])), Writes::NoMajority);
    assert_eq!(writes(Group::of(1).with_new_disks(&[0])), Writes::Lost);
    assert_eq!(writes(Group::of(3).without(&[0, 1, 2])), Writes::NoMajority);
    assert_eq!(
        writes(Group::of(3).with_new_disks(&[1]).without(&[2])),
        Writes::NoMajority
    );
    assert_eq!(
        writes(Group::of(3).with_new_disks(&[1, 2])),
        Writes::MajorityLost
    );
    assert_eq!(
        writes(Group::of(3).with_new_disks(&[0, 1, 2])),
        Writes::Lost
    );
}

#[test]
fn a_moving_replica_on_an_unreachable_pod_is_not_lost() {
    let pods = BTreeMap::from([(pod(1), PodReport::default())]);
    let question = ShardQuestion {
        uid: SHARD,
        assigned: &[pod(1)],
        known_voters: &[pod(0)],
        committed_before: 0,
    };
    assert_eq!(
        assess(&question, &ReportIndex::new(&pods)).writes,
        Writes::NoMajority
    );
}

#[test]
fn joining_replicas_are_no_majority() {
    let joining = Group::of(3).with(&[1, 2], |it| *it = ReplicaReport::default());
    let health = joining.without(&[0]).health();
    assert_eq!(states(&health), [Unreachable, LogLost, LogLost]);
    // The only voter may be away while the others are added.
    assert_eq!(health.writes, Writes::NoMajority);
}

#[test]
fn a_leftover_log_does_not_decide_the_membership() {
    let moved = Group::of(4).with(&[0, 1, 2], |it| it.voters.truncate(3));
    let mut moved = moved.with(&[3], |it| it.leader = Some(pod(3)));
    moved.assigned.truncate(3);
    assert_eq!(states(&moved.health()), [CaughtUp; 3]);
}

#[test]
fn a_stop_does_not_wait_where_waiting_cannot_help() {
    assert_eq!(stoppable(&Group::of(1).health()), [0]);
    assert_eq!(
        stoppable(&Group::of(3).with_new_disks(&[1, 2]).health()),
        [0, 1, 2]
    );
    let mut growing = Group::of(1);
    growing.assigned = (0..3).map(pod).collect();
    assert!(
        stoppable(&growing.health()).is_empty(),
        "copies are being made"
    );
}

#[test]
fn writes_need_a_majority_with_room() {
    let low = |ordinals| Group::of(3).with_pods(ordinals, |it| it.is_storage_low = true);
    assert_eq!(low(&[0]).health().writes, Writes::Accepted);
    assert_eq!(low(&[1, 2]).health().writes, Writes::StorageLow);
}

#[test]
fn a_log_that_is_not_read_yet_differs_from_one_that_cannot_be_read() {
    let unread = |it: &mut PodReport| drop(it.replicas.insert(SHARD, None));
    let health = Group::of(3)
        .with_pods(&[1, 2], unread)
        .with_pods(&[2], |it| it.loading.extend([SHARD]))
        .health();
    assert_eq!(
        health.describe_faults(),
        "p-1 cannot use its log, p-2 is starting"
    );
    assert_eq!(health.writes, Writes::NoMajority);
}

fn catch_up_of(ordinal: u64, groups: &[Group]) -> CatchUp {
    let healths: Vec<_> = groups.iter().map(Group::health).collect();
    let shards = groups
        .iter()
        .zip(&healths)
        .map(|(group, health)| AssignedShard {
            assigned: &group.assigned,
            health,
        });
    catch_up(&pod(ordinal), &shards.collect::<Vec<_>>())
}

fn behind(size: u64, ordinals: &[u64]) -> Group {
    Group::of(size).with(ordinals, |it| it.next_ordinal = 5)
}

#[test]
fn a_pod_is_not_ready_while_a_drain_of_another_would_cost_a_majority() {
    let without_its_vote = Group::of(3).with(&[0, 1, 2], |it| it.voters.truncate(2));
    for lagging in [
        Group::of(3).with_new_disks(&[2]),
        behind(3, &[2]),
        without_its_vote,
    ] {
        let groups = [Group::of(3), lagging];
        assert_eq!(catch_up_of(2, &groups), CatchUp::Pending(1));
        assert_eq!(catch_up_of(1, &groups), CatchUp::Done);
    }
}

#[test]
fn a_pod_does_not_wait_where_that_cannot_help() {
    assert_eq!(catch_up_of(0, &[]), CatchUp::Done, "the first start");
    for group in [
        Group::of(3),
        Group::of(3).without(&[2]),
        Group::of(3).with_new_disks(&[0, 1]),
        Group::of(1).with_new_disks(&[0]),
    ] {
        assert_eq!(catch_up_of(0, &[group]), CatchUp::Done);
    }
}

#[test]
fn a_pod_that_a_shard_needs_is_ready_so_that_the_budget_protects_it() {
    let alone = Group::of(3).without(&[0, 1]);
    assert_eq!(catch_up_of(2, &[alone]), CatchUp::Needed);
    let last_follower = behind(3, &[2]).without(&[1]);
    assert_eq!(catch_up_of(2, &[last_follower]), CatchUp::Needed);
    // Either may stop, but both could be evicted at once.
    let groups = [behind(5, &[1, 2]), Group::of(3)];
    assert_eq!(catch_up_of(2, &groups[..1]), CatchUp::Pending(1));
    assert_eq!(catch_up_of(2, &groups), CatchUp::Needed);
}

#[test]
fn a_moving_shard_lacks_no_voter() {
    let three_voters = || Group::of(4).with(&[0, 1, 2, 3], |it| it.voters.truncate(3));
    let copying = three_voters().with(&[3], |it| *it = ReplicaReport::default());
    let removed = three_voters().with(&[3], |it| it.next_ordinal = 5);
    for group in [copying, removed] {
        let health = group.health();
        assert_eq!(states(&health), [CaughtUp; 3]);
        assert_eq!(health.assigned, 3);
        assert_eq!(catch_up_of(3, &[group]), CatchUp::Done);
    }
}

#[test]
fn the_index_finds_the_logs_of_each_shard() {
    let [lower, absent, higher] = [1, 8, 9].map(ShardUid::from_bits);
    let group = Group::of(3)
        .with_pods(&[2], |it| it.replicas.extend([(lower, None)]))
        .with_pods(&[0, 2], |it| it.replicas.extend([(higher, None)]));
    let index = ReportIndex::new(&group.pods);
    let holders = |shard| -> Vec<_> {
        let logs = index.logs_of(shard).iter();
        logs.map(|log| log.pod.ordinal()).collect()
    };
    assert_eq!(holders(lower), [2]);
    assert_eq!(holders(SHARD), [0, 1, 2]);
    assert_eq!(holders(higher), [0, 2]);
    assert!(holders(absent).is_empty());
}

fn links(group: &Group) -> Option<String> {
    BrokenLink::describe_all(broken_links(&ReportIndex::new(&group.pods)).iter())
}

#[test]
fn a_pod_with_a_hanging_disk_is_no_successor_and_keeps_the_others_from_stopping() {
    let group = Group::of(3).with_pods(&[2], |it| it.is_disk_stalled = true);
    let health = group.with_silence(&[0, 1], &[2]).health();
    assert_eq!(health.writes, Writes::Accepted);
    assert_eq!(health.describe_faults(), "p-2 has a hanging disk");
    assert_eq!(health.successors(&pod(0)), [replica_id(1)]);
    assert_eq!(stoppable(&health), [2]);
}

#[test]
fn a_link_is_blamed_only_if_both_its_pods_work() {
    let cut = || Group::of(3).with_silence(&[1], &[2]);
    assert_eq!(
        links(&cut()).as_deref(),
        Some("the link from p-1 to p-2 is broken")
    );
    for end in [1, 2] {
        for group in [
            cut().without(&[end]),
            cut().with_pods(&[end], |it| it.is_disk_stalled = true),
            cut().with_pods(&[end], |it| it.is_unwritable = true),
            cut().with_pods(&[end], |it| it.loading = [SHARD].into()),
        ] {
            assert_eq!(links(&group), None);
        }
    }
}

#[test]
fn the_link_of_a_gateway_is_named_once() {
    let gateway = GatewayReport {
        name: "g".to_owned(),
        relayed_pods: [pod(2)].into(),
        ..GatewayReport::default()
    };
    let group = Group::of(3).with_pods(&[0, 1], |it| it.gateways.push(gateway.clone()));
    assert_eq!(
        links(&group).as_deref(),
        Some("the link from gateway g to p-2 is broken")
    );
}

#[test]
fn most_links_between_two_zones_are_only_counted() {
    let text = links(&Group::of(7).with_silence(&[0, 1, 2], &[3, 4, 5])).expect("links");
    assert!(text.ends_with("p-1 to p-5 is broken, and 3 more"), "{text}");
}
