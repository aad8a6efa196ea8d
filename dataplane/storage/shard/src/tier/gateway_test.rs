//! Tests what a gateway sees of three pods with a bucket.

use std::sync::Arc;
use std::time::Duration;

use anabranch_bucket::{Bucket, Faults, MemoryBackend};
use anabranch_domain::InitialState;
use anabranch_domain::catalog::Shard;
use anabranch_domain::quota::Limits;
use anabranch_shard_api::{AppendError, ReadFrom, ReplicaSelector, ShardClient as _};
use tokio::time::{Instant, sleep, timeout};

use super::TierTarget;
use super::tier_test::{DOWN, SETTINGS};
use crate::Tiering;
use crate::tests::replica_selector_test::{replicated, subscribe};
use crate::tests::serving_test::{Cluster, connected};

/// The leader has the only record in the bucket.
async fn tiered() -> (Cluster, Shard, Arc<MemoryBackend>) {
    let cluster = connected(3, Limits::unlimited(), |_, _| true).await;
    let shard = replicated(&cluster).await;
    let backend = MemoryBackend::new();
    cluster.append_with_retries(&shard, "a", 1).await;
    // The record is to be minutes old, so the followers know by then that it is committed.
    for pod in &cluster.pods {
        let replica = pod.get(shard.uid).expect("a replica");
        let applied = async {
            while replica.high_watermark().await.expect("loaded").next_ordinal == 0 {
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(Duration::from_mins(1), applied)
            .await
            .expect("applied");
    }
    let leader = &cluster.pods[0];
    let tier = Tiering::of(leader).set_bucket(Bucket::over("memory", backend.clone()), SETTINGS);
    let target = TierTarget {
        shard: shard.uid,
        initial_state: InitialState::of(&shard),
        may_leave_volume: true,
    };
    let later = leader.clock().now().plus(Duration::from_mins(3));
    assert_eq!(tier.round(leader, &[target], later).await.trimmed, 1);
    (cluster, shard, backend)
}

#[tokio::test]
async fn a_bucket_that_is_down_or_slow_does_not_make_the_gateway_forget_the_leader() {
    let (cluster, shard, backend) = tiered().await;
    let reads = async {
        backend.set_faults(DOWN);
        assert_eq!(cluster.read(&shard).await.expect("of a follower"), ["a"]);
        // The search takes three requests, which is longer than the gateway waits for a replica.
        let delay = Duration::from_millis(600);
        backend.set_faults(Faults {
            delay,
            ..Faults::default()
        });
        let from = ReadFrom::Timestamp(shard.created);
        let located = cluster.shards.locate(&cluster.stream, &shard, from).await;
        assert_eq!(located.expect("found").ordinal, 0);
    };
    let forgotten = async {
        while cluster.connections.leader_of(&shard).as_ref() == shard.replicas.first() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        () = reads => {}
        () = forgotten => panic!("the next put would go to a follower"),
    }
}

#[tokio::test]
async fn followers_serve_the_records_that_the_leader_cannot_get_from_the_bucket() {
    let hangs = Faults {
        delay: Duration::from_hours(1),
        ..Faults::default()
    };
    for faults in [DOWN, hangs] {
        let (cluster, shard, backend) = tiered().await;
        backend.set_faults(faults);
        assert_eq!(cluster.read(&shard).await.expect("read"), ["a"]);
        let mut selector = ReplicaSelector::from_replicas(&[], 0, 0, Instant::now());
        assert_eq!(subscribe(&cluster, &shard, &mut selector, 1).await, ["a"]);
        let from = ReadFrom::Timestamp(shard.created);
        let located = cluster.shards.locate(&cluster.stream, &shard, from).await;
        assert_eq!(located.expect("found").ordinal, 0);
    }
}

#[tokio::test]
async fn a_leader_that_has_lost_entries_refuses_puts_and_reports_it() {
    let (cluster, shard, _) = tiered().await;
    cluster.pods[0]
        .get(shard.uid)
        .expect("it leads")
        .note_lost_entries();
    let refused = cluster.append(&shard, &["b"], 2).await.outcome;
    assert!(
        matches!(refused, Some(Err(AppendError::Failed(_)))),
        "{refused:?}"
    );
    let report = anabranch_shard_api::RemoteHealth::new(cluster.connections.clone())
        .pod_report(&shard.replicas[0])
        .await
        .expect("a report");
    assert!(
        report.replicas[&shard.uid]
            .as_ref()
            .is_some_and(|it| it.has_lost_entries)
    );
    assert_eq!(cluster.read(&shard).await.expect("read"), ["a"]);
}
