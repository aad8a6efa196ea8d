use std::sync::Arc;

use anabranch_domain::health::{VoterState, Writes};

use super::fixture::{Observer, SHARD, empty_catalog, pod};

#[test]
fn a_busy_shard_whose_replicas_never_agree_is_healthy() {
    let mut observer = Observer::new();
    for round in 1..10 {
        for ordinal in 0..3 {
            observer.replica(ordinal).next_ordinal = round * 1_000 - ordinal * 300;
        }
        let report = observer.rounds(1);
        assert!(!report.shards[&SHARD].has_lasting_fault);
        // The first round has nothing to compare with.
        assert_eq!(report.blockers(&pod(0)).is_empty(), round > 1);
    }
}

#[test]
fn the_first_round_with_a_fault_ends_the_calm_and_only_a_lost_majority_is_an_outage() {
    let mut observer = Observer::new();
    assert!(observer.rounds(2).is_calm());
    observer.pods.remove(&pod(2));
    let degraded = observer.rounds(1);
    assert!(!degraded.is_calm());
    assert!(!degraded.outages().is_down(SHARD));
    observer.pods.remove(&pod(1));
    assert!(observer.rounds(1).outages().is_down(SHARD));
}

#[test]
fn a_fault_blocks_a_stop_at_once_and_is_reported_when_it_lasts() {
    let mut observer = Observer::new();
    observer.rounds(2);
    let away = observer.pods.remove(&pod(2)).expect("a pod");
    let first = observer.rounds(1);
    assert_eq!(
        first.blockers(&pod(1)),
        ["clicks/shardId-000000000000: 2 of 3 voters are caught up (p-2 is unreachable)"]
    );
    assert!(!observer.rounds(1).shards[&SHARD].has_lasting_fault);
    assert!(observer.rounds(1).shards[&SHARD].has_lasting_fault);
    observer.replica(0).next_ordinal = 200;
    observer.replica(1).next_ordinal = 200;
    observer.rounds(1);
    observer.pods.insert(pod(2), away);
    let back = observer.rounds(1);
    assert!(back.shards[&SHARD].has_lasting_fault, "it is behind");
    assert!(!back.blockers(&pod(1)).is_empty());
    observer.replica(2).next_ordinal = 200;
    assert!(!observer.rounds(1).shards[&SHARD].has_lasting_fault);
}

#[test]
fn an_election_is_reported_only_if_it_does_not_end() {
    let mut observer = Observer::new();
    observer.rounds(1);
    (0..3).for_each(|ordinal| observer.replica(ordinal).leader = None);
    assert_eq!(
        observer.rounds(2).shards[&SHARD].lasting_writes,
        Writes::Accepted
    );
    assert_eq!(
        observer.rounds(1).shards[&SHARD].lasting_writes,
        Writes::NoLeader
    );
}

#[test]
fn a_new_operator_reports_dead_pods_in_its_first_round() {
    let mut observer = Observer::new();
    observer.pods.retain(|it, _| *it == pod(0));
    let report = observer.rounds(1);
    assert!(report.shards[&SHARD].has_lasting_fault && report.shards[&SHARD].is_unavailable());
}

#[test]
fn a_shard_that_is_newer_than_the_answers_is_not_lost() {
    let mut observer = Observer::new();
    observer.catalog_before = Arc::new(empty_catalog());
    observer
        .pods
        .values_mut()
        .for_each(|it| it.replicas.clear());
    let report = observer.rounds(4);
    assert!(report.shards.is_empty());
    assert_eq!(
        report.blockers(&pod(0)),
        ["clicks/shardId-000000000000: not observed yet"]
    );
}

#[test]
fn a_pod_is_faulty_if_its_disk_hangs_or_it_stays_cut_off() {
    let mut observer = Observer::new();
    observer.report_of(0).silent_peers.insert(pod(2));
    assert!(observer.rounds(1).faulty_pods().is_empty());
    assert_eq!(
        observer.rounds(2).faulty_pods(),
        [(&pod(2), VoterState::Disconnected)].into()
    );
    observer.report_of(2).is_disk_stalled = true;
    assert_eq!(
        observer.rounds(1).faulty_pods(),
        [(&pod(2), VoterState::DiskStalled)].into()
    );
}
