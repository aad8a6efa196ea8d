//! Tests the measurement of a lag while shard pods are down, and the end of positions.

use anabranch_domain::catalog::{
    Account, Change, Consumer, CreateStream, ShardStatus, StreamStatus,
};
use anabranch_domain::quota::Limits;
use anabranch_domain::{ShardUid, StreamUid};
use anabranch_shard_api::{PodAddresses, RemoteShards, ShardPods};
use anabranch_store::entry::KeyRing;

use super::*;
use crate::ended_positions::has_ended;

const NOW: Timestamp = Timestamp::from_secs(1_700_000_000);

/// One active stream with one shard.
fn catalog() -> Snapshot {
    let account = Account::new(
        "000000000000".parse().unwrap(),
        "us-east-1".parse().unwrap(),
    );
    let create = CreateStream::new(
        "clicks".parse().unwrap(),
        StreamUid::from_bits(1),
        vec![ShardUid::from_bits(10)],
    );
    let (mut snapshot, _) = Snapshot::new(account, Limits::unlimited())
        .apply(&Change::from(create), NOW)
        .unwrap();
    let stream = Arc::make_mut(snapshot.streams.get_mut("clicks").unwrap());
    stream.status = StreamStatus::Active;
    let shard = Arc::make_mut(stream.shards.get_mut(&ShardId::FIRST).unwrap());
    shard.status = ShardStatus::Open;
    shard.replicas = vec!["pool-0".parse().unwrap()];
    snapshot
}

#[tokio::test]
async fn the_lag_in_a_shard_that_is_down_is_unknown_at_once() {
    let snapshot = catalog();
    let shards = RemoteShards::new(
        ShardPods::new(PodAddresses::Listed(Vec::new())),
        KeyRing::new(),
    );
    let health = shards.health(&snapshot, NOW).await;
    let leases = [ListedLease {
        lease: Lease {
            application: "billing".to_owned(),
            key: ShardId::FIRST.to_string(),
            owner: None,
            checkpoint: "TRIM_HORIZON".to_owned(),
            renewal: "1".to_owned(),
            is_fan_out: false,
        },
        pipe_start: None,
        reset_for: None,
        member: None,
        is_reset: false,
        began: None,
    }];

    let measured = measure_with(&snapshot, &shards, &health, &leases, NOW).now_or_never();
    let lags = measured.expect("no shard is asked");
    assert!(lags[0].stream.is_some());
    assert_eq!(lags[0].unknown_shards(), 1);
}

#[test]
fn a_fan_out_position_ends_with_its_shard_its_stream_or_its_consumer() {
    let mut snapshot = catalog();
    let stream = Arc::make_mut(snapshot.streams.get_mut("clicks").unwrap());
    let consumer = Consumer {
        created: NOW,
        ..Consumer::unregistered("app".parse().unwrap())
    };
    stream
        .consumers
        .insert(consumer.name.clone(), Arc::new(consumer));
    let created = stream.created.as_secs();
    let then = NOW.as_secs();
    let now = Timestamp::from_secs(then + 100);

    for (application, stream, created, shard, stored, is_ended) in [
        ("app", "clicks", created, 0, then, false),
        ("app", "clicks", created, 1, then, true),
        ("app", "clicks", created - 1, 0, then, true),
        ("app", "deleted", created, 0, then, true),
        ("deregistered", "clicks", created, 0, then, true),
        // An earlier consumer had the same name.
        ("app", "clicks", created, 0, then - 1, true),
        // The catalog may not have the shard yet.
        ("app", "clicks", created, 1, then + 90, false),
        // The tables are about to remove it.
        ("app", "clicks", created, 1, 0, false),
    ] {
        let mut position = Lease {
            application: application.to_owned(),
            key: format!("000000000000:{stream}:{created}:shardId-{shard:012}"),
            owner: None,
            checkpoint: Lease::SHARD_END.to_owned(),
            renewal: stored.to_string(),
            is_fan_out: true,
        };
        assert_eq!(
            has_ended(&position, &snapshot, now),
            is_ended,
            "{position:?}"
        );
        position.is_fan_out = false;
        assert!(!has_ended(&position, &snapshot, now));
    }
}
