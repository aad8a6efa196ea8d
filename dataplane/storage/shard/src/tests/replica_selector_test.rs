//! Tests subscriptions that read from any replica: three pods over real sockets, and a gateway.

use std::time::Duration;

use anabranch_domain::PodName;
use anabranch_domain::catalog::Shard;
use anabranch_domain::quota::Limits;
use anabranch_shard_api::{
    Freshness, ReadFrom, ReadLimits, Reader, ReplicaSelector, ShardClient as _, ShardTarget,
};
use prometheus::Registry;
use tokio::time::Instant;

use crate::tests::serving_test::{Cluster, connected};

fn pods() -> Vec<PodName> {
    let name = |ordinal| format!("pool-{ordinal}").parse().expect("a pod's name");
    (0..3).map(name).collect()
}

/// A shard with a replica on each of three pods. The first one leads.
pub(crate) async fn replicated(cluster: &Cluster) -> Shard {
    let shard = Shard {
        replicas: pods(),
        ..Shard::clone(&cluster.shard(0))
    };
    cluster.create(&shard).await;
    shard
}

pub(crate) fn texts(numbers: std::ops::Range<u32>) -> Vec<String> {
    numbers.map(|number| number.to_string()).collect()
}

/// Appends the records one by one.
pub(crate) async fn put(cluster: &Cluster, shard: &Shard, numbers: std::ops::Range<u32>) {
    for number in numbers {
        let token = 1_000 + u128::from(number);
        let text = number.to_string();
        cluster.append_with_retries(shard, &text, token).await;
    }
}

/// Reads `count` records of a subscription, from the start.
pub(crate) async fn subscribe(
    cluster: &Cluster,
    shard: &Shard,
    selector: &mut ReplicaSelector,
    count: usize,
) -> Vec<String> {
    let limits = ReadLimits::new(7, 1 << 20);
    let mut from = ReadFrom::TrimHorizon;
    let mut received = Vec::new();
    while received.len() < count {
        let mode = anabranch_shard_api::ReadMode {
            reader: Reader::FanOut,
            freshness: Freshness::Leading,
        };
        let read = cluster
            .shards
            .follow(selector, &cluster.stream, shard, from, limits, mode);
        let batch = read.await.expect("one replica responds");
        received.extend(batch.records().map(|record| {
            let record = record.expect("whole");
            String::from_utf8(record.data.to_vec()).expect("text")
        }));
        from = ReadFrom::Resume(batch.next);
        if batch.is_empty() {
            let deadline = Instant::now() + Duration::from_secs(5);
            let seen = batch.next.log_index;
            let wait = cluster
                .shards
                .wait_past(selector, &cluster.stream, shard, seen, deadline);
            wait.await;
        }
    }
    received
}

/// Whether a pod served reads as `role` of the shard.
pub(crate) fn has_read(registry: &Registry, role: &str) -> bool {
    let families = registry.gather();
    let mut reads = families
        .iter()
        .filter(|family| family.name() == "anabranch_replica_reads_total")
        .flat_map(prometheus::proto::MetricFamily::get_metric)
        .filter(|one| one.get_counter().get_value() > 0.0);
    reads.any(|one| one.get_label().iter().any(|label| label.value() == role))
}

#[tokio::test]
async fn subscriptions_on_different_replicas_get_every_record_once() {
    let cluster = connected(3, Limits::unlimited(), |_, _| true).await;
    let shard = replicated(&cluster).await;
    let subscriptions = (0..3).map(|turn| {
        let cluster = &cluster;
        let shard = &shard;
        async move {
            let mut selector =
                ReplicaSelector::from_replicas(&shard.replicas, turn, 0, Instant::now());
            let received = subscribe(cluster, shard, &mut selector, 100).await;
            (received, selector.pod().cloned())
        }
    });
    let subscriptions = futures_util::future::join_all(subscriptions);
    let (received, ()) = tokio::join!(subscriptions, put(&cluster, &shard, 0..100));
    for ((received, at), pod) in received.into_iter().zip(pods()) {
        assert_eq!(received, texts(0..100));
        assert_eq!(at, Some(pod));
    }
    let read = |pod: usize, role| has_read(&cluster.registries[pod], role);
    assert!(read(0, "leader") && !read(0, "follower"));
    assert!(read(1, "follower") && !read(1, "leader"));
    assert!(read(2, "follower") && !read(2, "leader"));
}

#[tokio::test]
async fn a_subscription_leaves_a_stalled_replica_without_a_gap() {
    // No other pod can reach the third one.
    let cluster = connected(3, Limits::unlimited(), |_, to| to != 2).await;
    let shard = replicated(&cluster).await;
    put(&cluster, &shard, 0..10).await;
    let high_watermark = cluster.shards.high_watermark(&cluster.stream, &shard).await;
    let end = high_watermark.expect("a high watermark").end_index;
    let mut selector = ReplicaSelector::from_replicas(&shard.replicas, 2, end, Instant::now());
    assert_eq!(selector.pod(), pods().last());
    let received = subscribe(&cluster, &shard, &mut selector, 10).await;
    assert_eq!(received, texts(0..10));
    assert_eq!(selector.pod(), pods().first());
    assert!(!has_read(&cluster.registries[2], "follower"));
}

#[tokio::test]
async fn a_subscription_survives_the_move_of_its_replica() {
    let cluster = connected(3, Limits::unlimited(), |_, _| true).await;
    let shard = replicated(&cluster).await;
    put(&cluster, &shard, 0..10).await;
    let mut selector = ReplicaSelector::from_replicas(&shard.replicas, 1, 0, Instant::now());
    let received = subscribe(&cluster, &shard, &mut selector, 10).await;
    assert_eq!((received, selector.pod()), (texts(0..10), pods().get(1)));
    let target = ShardTarget::of(&cluster.stream, &shard);
    cluster
        .replicas()
        .remove(target, &pods()[1])
        .await
        .expect("removed");
    let (received, ()) = tokio::join!(
        subscribe(&cluster, &shard, &mut selector, 20),
        put(&cluster, &shard, 10..20)
    );
    assert_eq!((received, selector.pod()), (texts(0..20), pods().get(2)));
}
