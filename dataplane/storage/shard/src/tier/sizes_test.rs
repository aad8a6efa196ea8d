//! Tests the size of a shard whose records are on the volume, in the bucket, or archived.

use std::sync::Arc;
use std::time::Duration;

use anabranch_bucket::{Faults, Operation};
use anabranch_domain::Timestamp;
use anabranch_domain::size::{LogStart, ReplicaSize};
use anabranch_domain::tiering::Archive;
use tokio::time::Instant;

use super::sizes::Subject;
use super::tier_test::{DOWN, Server, chunks_in};
use crate::ListedArchive;
use crate::local::sizes::{size_of_log, sizes_of};
use crate::tests::handle_test::SHARD;

async fn measured(server: &Server, subject: Subject) -> ReplicaSize {
    server.shard().load().await.expect("it loads");
    let registry = &server.registry;
    server
        .tier()
        .measure_subjects(registry, vec![(SHARD, subject)])
        .await;
    let (_, size) = sizes_of(registry, vec![SHARD], |_| Some(server.shard())).await[0];
    size
}

async fn size(server: &Server) -> ReplicaSize {
    measured(server, Subject::Log(Arc::clone(server.shard().journal()))).await
}

fn start(ordinal: u64, second: u64) -> LogStart {
    LogStart {
        ordinal,
        arrival: Some(Timestamp::from_secs(second)),
    }
}

fn chunk_bytes(server: &Server) -> u64 {
    chunks_in(&server.backend)
        .iter()
        .map(|it| u64::from(it.bytes))
        .sum()
}

#[tokio::test(start_paused = true)]
async fn the_size_on_the_volume_follows_appends_and_trims() {
    let server = Server::new();
    assert_eq!(size(&server).await.start, Some(LogStart::default()));
    server.append(0..20).await;
    let full = size(&server).await;
    assert_eq!(full.start, Some(start(0, 11)));
    assert_eq!(full.next_ordinal, 20);

    server
        .shard()
        .trim(Timestamp::from_secs(16), 99)
        .await
        .expect("trimmed");
    let trimmed = size(&server).await;
    assert_eq!(trimmed.start, Some(start(10, 16)));
    assert!((1..full.volume_bytes).contains(&trimmed.volume_bytes));
    assert_eq!(trimmed.bucket_bytes, Some(0));
}

#[tokio::test(start_paused = true)]
async fn a_report_whose_time_is_over_still_has_what_is_known() {
    let server = Server::new();
    server.append(0..20).await;
    let shard = server.shard();
    let late = async || size_of_log(&server.registry, &shard, Instant::now()).await;
    assert_eq!(late().await.expect("loaded").start, None);
    size(&server).await;
    assert_eq!(late().await.expect("loaded").start, Some(start(0, 11)));
}

#[tokio::test(start_paused = true)]
async fn only_a_restart_and_an_expiry_cost_requests() {
    let server = Server::tiered().await.restarted().await;
    let first = size(&server).await;
    assert_eq!(first.start, Some(start(0, 11)));
    assert_eq!(first.bucket_bytes, Some(chunk_bytes(&server)));

    server.world.pass_ms(3_600_000);
    server.append(66..90).await;
    server.world.pass_ms(120_000);
    server.settle().await;
    let requests =
        || [Operation::List, Operation::Get].map(|it| server.tier().bucket().requests(it));
    let before = requests();
    let grown = size(&server).await;
    assert_eq!(requests(), before);
    assert_eq!(grown.bucket_bytes, Some(chunk_bytes(&server)));
    assert!(grown.bucket_bytes > first.bucket_bytes);

    server
        .shard()
        .trim(Timestamp::from_secs(3_000), 99)
        .await
        .expect("trimmed");
    let expired = size(&server).await;
    assert_eq!(expired.start.map(|it| it.ordinal), Some(66));
    assert!((1..chunk_bytes(&server) / 2).contains(&expired.bucket_bytes.expect("listed")));
}

#[tokio::test(start_paused = true)]
async fn a_measurement_leaves_the_cache_of_the_readers_alone() {
    let server = Server::tiered().await.restarted().await;
    let cached = server.tier().downloads.bytes_gauge();
    let before = cached.get();
    assert_eq!(size(&server).await.start, Some(start(0, 11)));
    assert_eq!(cached.get(), before);
}

#[tokio::test(start_paused = true)]
async fn a_size_is_unknown_until_the_bucket_answers() {
    let server = Server::tiered().await.restarted().await;
    server.backend.set_faults(DOWN);
    let unknown = size(&server).await;
    assert_eq!((unknown.start, unknown.bucket_bytes), (None, None));
    assert!(unknown.volume_bytes > 0);

    server.backend.set_faults(Faults::default());
    tokio::time::sleep(Duration::from_mins(1)).await;
    assert_eq!(size(&server).await.bucket_bytes, Some(chunk_bytes(&server)));
}

#[tokio::test(start_paused = true)]
async fn an_archived_shard_counts_until_it_expires() {
    let server = Server::tiered().await;
    let chunks = chunks_in(&server.backend);
    let last = chunks.last().expect("a chunk");
    let archive = Archive {
        start_index: chunks[0].first_index,
        expired_before: Timestamp::EPOCH,
        end_index: last.end_index,
        next_ordinal: last.next_ordinal,
        last_arrival: last.last_time,
    };
    let empty = LogStart {
        ordinal: 60,
        arrival: None,
    };
    for (horizon, first, bytes) in [(0, start(0, 11), chunk_bytes(&server)), (3_000, empty, 0)] {
        let listed = ListedArchive {
            archive,
            horizon: Timestamp::from_secs(horizon),
            retention_hours: 24,
        };
        let expected = ReplicaSize {
            volume_bytes: 0,
            next_ordinal: 60,
            start: Some(first),
            bucket_bytes: Some(bytes),
        };
        assert_eq!(measured(&server, Subject::Archive(listed)).await, expected);
    }
}
