//! A shard that the catalog lacks has not expired for that reason alone.

use std::time::Duration;

use anabranch_domain::ShardId;
use anabranch_domain::catalog::{PurgeEnd, QueueAttributes};
use anabranch_queues::{Path, Settlement};
use tokio::time::sleep;

use super::world::World;

/// Longer than the interval in which the monitor removes expired records.
const CLEANING: Duration = Duration::from_secs(40);

/// Shard 0 is closed. Of its ten records, one is acknowledged, three are in flight, and six have never been delivered.
async fn with_closed_shard() -> World {
    let world = World::new(0, QueueAttributes::default()).await;
    let texts: Vec<_> = (0..10).map(|number| number.to_string()).collect();
    world.put(0, &texts, None);
    let received = world.receive(Path::Normal, 4).await;
    assert_eq!(received.len(), 4);
    world
        .settle(Path::Normal, &received[0], Settlement::Acknowledge)
        .await;
    world.replace_shard(0, 3);
    world
}

#[tokio::test(start_paused = true)]
async fn the_records_of_a_shard_that_returns_to_the_catalog_are_delivered() {
    for missing in [&[0][..], &[0, 3]] {
        let world = with_closed_shard().await;
        world.replace_shard(3, 4);
        let shards: Vec<_> = missing.iter().map(|it| world.unlist(*it)).collect();
        world.monitor();
        sleep(CLEANING).await;
        assert!(world.try_receive(Path::Normal, 10).await.is_err());
        assert_eq!(world.backlog().await.expired, 0);

        for shard in shards {
            world.change_stream(|stream| stream.shards.insert(shard.id, shard));
        }
        let mut delivered = Vec::new();
        for _ in 0..5 {
            let received = world.receive(Path::Normal, 10).await;
            delivered.extend(received.into_iter().map(|it| it.data));
        }
        delivered.sort();
        assert_eq!(delivered.concat(), b"123456789", "{missing:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_records_of_a_missing_shard_are_dropped_after_the_retention_period() {
    for missing in [&[0][..], &[0, 3]] {
        let world = with_closed_shard().await;
        world.replace_shard(3, 4);
        for index in missing {
            world.unlist(*index);
        }
        world.monitor();
        for (hours, expired) in [(23, 0), (25, 9)] {
            world.cluster.parts().skipped = Duration::from_hours(hours);
            sleep(CLEANING).await;
            assert_eq!(world.backlog().await.expired, expired, "{missing:?}");
        }
        assert_eq!(world.backlog().await.state_bytes, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn the_backlog_says_when_records_last_expired() {
    let world = with_closed_shard().await;
    world.unlist(0);
    world.monitor();
    assert_eq!(world.backlog().await.since_expiry, None);
    for (hours, hours_since) in [(25, 0), (28, 3)] {
        world.cluster.parts().skipped = Duration::from_hours(hours);
        sleep(CLEANING).await;
        let since = world.backlog().await.since_expiry.expect("expired");
        assert_eq!(since.as_secs() / 3600, hours_since);
    }
}

#[tokio::test(start_paused = true)]
async fn the_backlog_says_when_its_oldest_record_or_dead_letter_expires() {
    let attributes = QueueAttributes {
        visibility_timeout_secs: 0,
        max_receive_count: Some(1),
    };
    let world = World::new(0, attributes).await;
    let hours_left = async || world.backlog().await.expires_in.as_secs().div_ceil(3600);
    assert_eq!(hours_left().await, 24);
    world.put(0, &["dead".to_owned()], None);
    world.cluster.parts().skipped = Duration::from_hours(20);
    assert_eq!(hours_left().await, 4);
    assert_eq!(world.receive(Path::Normal, 1).await.len(), 1);
    assert!(world.receive(Path::Normal, 1).await.is_empty());
    world.put(0, &["young".to_owned()], None);
    assert_eq!(hours_left().await, 4);
    assert!(world.backlog().await.oldest_age < Duration::from_mins(1));
    let letters = world.receive(Path::DeadLetter, 1).await;
    world
        .settle(Path::DeadLetter, &letters[0], Settlement::Acknowledge)
        .await;
    assert_eq!(hours_left().await, 24);
}

#[tokio::test(start_paused = true)]
async fn purged_records_are_neither_delivered_again_nor_counted_as_expired() {
    let attributes = QueueAttributes {
        visibility_timeout_secs: 0,
        max_receive_count: None,
    };
    let world = World::new(0, attributes).await;
    world.put(0, &["received".to_owned(), "waiting".to_owned()], None);
    assert_eq!(world.receive(Path::Normal, 1).await.len(), 1);
    world.change_stream(|stream| {
        // Only the ordinal matters to a queue.
        let end = PurgeEnd {
            log_index: 0,
            ordinal: 2,
            last_arrival: stream.created,
        };
        let ends = [(ShardId::FIRST, end)];
        stream.purge = Some(stream.purge_until(ends, stream.created));
    });
    world.expire_before(0, 2);
    assert!(world.receive(Path::Normal, 10).await.is_empty());
    world.monitor();
    sleep(CLEANING).await;
    let backlog = world.backlog().await;
    assert_eq!((backlog.visible, backlog.expired), (0, 0));
}
