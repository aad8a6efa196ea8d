//! Tests the feed between a gateway and the pods: three pods over real sockets.

use std::time::Duration;

use anabranch_domain::catalog::Shard;
use anabranch_domain::quota::Limits;
use anabranch_shard_api::{
    FEED_BYTES_MAX, ReadBatch, ReadError, ReadFrom, Reader, ReplicaSelector, Resume,
    ShardClient as _,
};
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::tests::handle_test::everything;
use crate::tests::near_reads_test::{LEADER, NEAR, move_gateway, new_selector, until_replicated};
use crate::tests::replica_selector_test::{has_read, put, replicated, subscribe};
use crate::tests::replicated_test::TIME_LIMIT;
use crate::tests::serving_test::{Cluster, connected};

/// A shard with one record, and its end.
async fn started(limits: Limits, gateway_beside: usize) -> (Cluster, Shard, Resume) {
    let mut cluster = connected(3, limits, |_, _| true).await;
    move_gateway(&mut cluster, gateway_beside);
    let shard = replicated(&cluster).await;
    put(&cluster, &shard, 0..1).await;
    until_replicated(&cluster, &shard).await;
    let located = cluster
        .shards
        .locate(&cluster.stream, &shard, ReadFrom::Latest);
    let end = located.await.expect("found");
    (cluster, shard, end)
}

async fn put_bytes(cluster: &Cluster, shard: &Shard, bytes: usize) {
    let text = "x".repeat(bytes);
    let token = 5_000 + bytes as u128;
    cluster.append_with_retries(shard, &text, token).await;
}

async fn poll(cluster: &Cluster, shard: &Shard, from: Resume) -> Result<ReadBatch, ReadError> {
    let (stream, from) = (&cluster.stream, ReadFrom::Resume(from));
    let shards = &cluster.shards;
    shards
        .read(stream, shard, from, everything(), Reader::Polling)
        .await
}

async fn pushed(
    cluster: &Cluster,
    shard: &Shard,
    selector: &ReplicaSelector,
    from: Resume,
) -> Option<ReadBatch> {
    let deadline = Instant::now() + TIME_LIMIT;
    let (shards, stream) = (&cluster.shards, &cluster.stream);
    let waiting = shards.wait_for_records(selector, stream, shard, from, everything(), deadline);
    let batch = waiting.await;
    assert!(Instant::now() < deadline, "nothing has ended the wait");
    batch
}

#[tokio::test]
async fn small_polls_need_no_call_and_a_large_one_has_its_own() {
    let (cluster, shard, end) = started(Limits::unlimited(), LEADER).await;
    assert!(poll(&cluster, &shard, end).await.expect("read").is_empty());
    put_bytes(&cluster, &shard, FEED_BYTES_MAX / 2).await;
    assert_eq!(poll(&cluster, &shard, end).await.expect("read").len(), 1);
    assert_eq!(cluster.recorder.count("Read"), 0);

    put_bytes(&cluster, &shard, FEED_BYTES_MAX).await;
    assert_eq!(poll(&cluster, &shard, end).await.expect("read").len(), 2);
    assert_eq!(cluster.recorder.count("Read"), 1);
    assert_eq!(cluster.recorder.count("Feed"), 1);
}

#[tokio::test]
async fn the_leader_answers_a_tiny_poll_and_delegates_a_larger_one_without_a_report() {
    for (bytes, supplier) in [(100, LEADER), (20_000, NEAR)] {
        let (cluster, shard, end) = started(Limits::unlimited(), NEAR).await;
        put_bytes(&cluster, &shard, bytes).await;
        until_replicated(&cluster, &shard).await;
        let batch = poll(&cluster, &shard, end).await.expect("read");
        assert!(batch.len() == 1 && batch.is_at_end());
        let has_supplied = |pod: usize, role| has_read(&cluster.registries[pod], role);
        assert_eq!(has_supplied(LEADER, "leader"), supplier == LEADER);
        assert_eq!(has_supplied(NEAR, "follower"), supplier == NEAR);
        let calls = ["Read", "ChargeRead"].map(|method| cluster.recorder.count(method));
        assert_eq!(calls, [0, 0]);
    }
}

#[tokio::test]
async fn a_poll_of_any_size_is_charged_once_wherever_its_records_come_from() {
    for bytes in [3_000, 20_000, 2 * FEED_BYTES_MAX] {
        for is_near_down in [false, true] {
            // The second poll overdraws the limit. It would be throttled if the first had counted twice.
            let mut limits = Limits::unlimited();
            limits.shard.read_bytes_per_sec = Some(bytes as u64 * 3 / 2);
            let (cluster, shard, end) = started(limits, NEAR).await;
            put_bytes(&cluster, &shard, bytes).await;
            until_replicated(&cluster, &shard).await;
            if is_near_down {
                let target = anabranch_shard_api::ShardTarget::of(&cluster.stream, &shard);
                let replicas = cluster.replicas();
                let removed = replicas.remove(target, &shard.replicas[NEAR]).await;
                removed.expect("removed");
            }
            for _ in 0..2 {
                assert_eq!(poll(&cluster, &shard, end).await.expect("read").len(), 1);
            }
            let third = poll(&cluster, &shard, end).await;
            assert!(matches!(third, Err(ReadError::Throttled)), "{bytes}");
        }
    }
}

#[tokio::test]
async fn the_pod_pushes_small_records_and_only_announces_large_ones() {
    let (cluster, shard, end) = started(Limits::unlimited(), LEADER).await;
    let selector = new_selector();
    let waits = join_all((0..20).map(|_| pushed(&cluster, &shard, &selector, end)));
    let (batches, ()) = tokio::join!(waits, put(&cluster, &shard, 1..2));
    let batches: Vec<_> = batches.into_iter().flatten().collect();
    assert_eq!(batches.iter().map(ReadBatch::len).sum::<usize>(), 20);

    let (batch, ()) = tokio::join!(
        pushed(&cluster, &shard, &selector, batches[0].next),
        put_bytes(&cluster, &shard, FEED_BYTES_MAX)
    );
    assert!(batch.is_none());
    let calls = ["Feed", "Read", "HighWatermark"].map(|method| cluster.recorder.count(method));
    assert_eq!(calls, [1, 0, 0]);
}

#[tokio::test]
async fn only_the_near_replica_pushes_to_another_zone_than_that_of_the_leader() {
    let (cluster, shard, end) = started(Limits::unlimited(), NEAR).await;
    let mut selector = new_selector();
    let (batch, ()) = tokio::join!(
        pushed(&cluster, &shard, &selector, end),
        put(&cluster, &shard, 1..2)
    );
    assert!(batch.is_none(), "the leader only announces the record");

    put(&cluster, &shard, 2..3).await;
    until_replicated(&cluster, &shard).await;
    subscribe(&cluster, &shard, &mut selector, 3).await;
    let batch = pushed(&cluster, &shard, &selector, end).await;
    assert_eq!(batch.expect("the near replica is trusted").len(), 2);
    assert!(!has_read(&cluster.registries[LEADER], "leader"));
}

#[tokio::test]
async fn readers_that_stall_or_leave_hold_up_no_other() {
    let (cluster, shard, end) = started(Limits::unlimited(), LEADER).await;
    let selector = new_selector();
    let ahead = |entries| Resume {
        log_index: end.log_index + entries,
        ..end
    };
    let mut stalled = Box::pin(pushed(&cluster, &shard, &selector, end));
    assert!((&mut stalled).now_or_never().is_none());
    // More than other streams have room for.
    let deadline = Instant::now() + Duration::from_secs(20);
    let (shards, stream) = (&cluster.shards, &cluster.stream);
    let waits = (100..5_100).map(|entries| {
        shards.wait_for_records(
            &selector,
            stream,
            &shard,
            ahead(entries),
            everything(),
            deadline,
        )
    });
    let reading = async {
        for number in 1..10 {
            put(&cluster, &shard, number..number + 1).await;
            let batch = poll(&cluster, &shard, end).await.expect("read");
            assert_eq!(batch.len(), number as usize);
        }
    };
    tokio::select! {
        biased;
        _ = join_all(waits) => panic!("the log never gets there"),
        () = reading => {}
    }
    assert!(!stalled.await.expect("pushed").is_empty());
}
