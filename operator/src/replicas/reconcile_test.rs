//! Which shards get a call.

use std::time::{Duration, Instant};

use anabranch_domain::ShardId;

use super::ReplicaController;
use crate::health::fixture::{Observer, SHARD, pod};
use crate::recovery::reconcile_test::context;

/// Whether a healthy shard needs a call after `change`.
async fn is_selected(change: impl FnOnce(&mut Observer, &ReplicaController)) -> bool {
    let (context, _) = context().await;
    let controller = ReplicaController::new(context, Duration::ZERO);
    let mut observer = Observer::new();
    change(&mut observer, &controller);
    let report = observer.rounds(2);
    let stream = observer.stream();
    let shard = &stream.shards[&ShardId::FIRST];
    controller.factors.lock().insert(stream.name.clone(), 3);
    let nodes = report.pods.iter().map(|(pod, answer)| (pod, answer.node));
    controller
        .transfer_cooldown
        .lock()
        .start_round(nodes, Instant::now());
    let work = controller.select(stream, shard, &shard.replicas, &report, &report.index());
    work.is_some()
}

fn elect(observer: &mut Observer, leader: u64) {
    (0..3).for_each(|ordinal| observer.replica(ordinal).leader = Some(pod(leader)));
}

#[tokio::test]
async fn a_shard_at_rest_gets_no_call_even_if_a_pod_is_silent() {
    assert!(!is_selected(|_, _| {}).await);
    for (leader, silent) in [(0, 0), (0, 1), (1, 0)] {
        let is_selected = is_selected(|observer, _| {
            elect(observer, leader);
            observer.pods.remove(&pod(silent));
        });
        assert!(!is_selected.await, "{leader} leads, {silent} is silent");
    }
}

#[tokio::test]
async fn leadership_returns_when_the_first_pod_has_caught_up() {
    for (ordinal, expected) in [(5, false), (100, true)] {
        let is_selected = is_selected(|observer, _| {
            elect(observer, 1);
            observer.replica(0).next_ordinal = ordinal;
        });
        assert_eq!(is_selected.await, expected);
    }
}

#[tokio::test]
async fn a_shard_gets_a_call_if_that_can_help() {
    let new_disk = is_selected(|observer, _| {
        let report = observer.pods.get_mut(&pod(2)).expect("a pod");
        report.node = 9;
        report.replicas.clear();
    });
    assert!(new_disk.await);
    let unused_without_first_member = is_selected(|observer, _| {
        (0..3).for_each(|ordinal| observer.replica(ordinal).next_ordinal = 0);
        observer.pods.remove(&pod(0));
    });
    assert!(unused_without_first_member.await);
    assert!(is_selected(|observer, _| observer.replica(1).leader = Some(pod(1))).await);
    assert!(is_selected(|observer, _| observer.awaiting.extend([SHARD])).await);
    assert!(is_selected(|_, controller| controller.unconfirmed.lock().extend([SHARD])).await);
}
