//! Tests shards on RocksDB across process crashes.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_domain::{InitialState, ShardUid, Timestamp};
use anabranch_shard_api::ReadFrom;
use anabranch_store::{Family, KeyRange, Order, StoreError};
use anabranch_store_rocksdb::{RocksOptions, RocksStore};
use tokio::runtime::Runtime;

use crate::retention::{RetentionTarget, Sweeper};
use crate::tests::handle_test::{World, everything, records, texts};
use crate::tests::replicated_test::TIME_LIMIT;
use crate::*;

const SHARDS: u128 = 3;
const INITIAL_STATE: InitialState = InitialState::open(Timestamp::from_millis(1_000));

/// Runs `life` as one process on the directory, and ends it without a shutdown.
fn one_life<T>(dir: &Path, life: impl AsyncFnOnce(Arc<ShardRegistry>, &World) -> T) -> T {
    let begun = Instant::now();
    let store = loop {
        // The previous process may still hold the store in its last callback.
        match RocksStore::open(dir, &RocksOptions::default()) {
            Err(StoreError::Locked { .. }) if begun.elapsed() < TIME_LIMIT => {
                std::thread::sleep(Duration::from_millis(5));
            }
            opened => break opened.expect("it opens"),
        }
    };
    let world = World {
        store: Arc::new(store),
        ..World::new()
    };
    let runtime = Runtime::new().expect("a runtime");
    let result = runtime.block_on(async { life(Arc::new(world.registry()), &world).await });
    // Drops all tasks, and the store with the last of them.
    drop(runtime);
    result
}

async fn append_to_all(registry: &ShardRegistry, round: usize) -> Vec<(u128, u64, String)> {
    let appends = (0..60).map(|number| {
        let uid = number % SHARDS;
        let shard = registry.shard(ShardUid::from_bits(uid), INITIAL_STATE);
        tokio::spawn(async move {
            let text = format!("{round}/{number}");
            let appended = shard.append(records(&[&text])).await.expect("it appends");
            (uid, appended.first_ordinal, text)
        })
    });
    let appended = futures_util::future::join_all(appends.collect::<Vec<_>>()).await;
    appended
        .into_iter()
        .map(|append| append.expect("no panic"))
        .collect()
}

#[test]
fn acknowledged_records_survive_crashes() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut acknowledged = Vec::new();
    for round in 0..3 {
        let more = one_life(dir.path(), async |registry, _| {
            append_to_all(&registry, round).await
        });
        acknowledged.extend(more);
    }
    acknowledged.sort_unstable();
    let found = one_life(dir.path(), async |registry, _| {
        let mut found = Vec::new();
        for uid in 0..SHARDS {
            let shard = registry.shard(ShardUid::from_bits(uid), INITIAL_STATE);
            let batch = shard
                .read(ReadFrom::TrimHorizon, everything())
                .await
                .expect("it reads");
            found.extend(
                texts(&batch)
                    .into_iter()
                    .map(|(ordinal, text)| (uid, ordinal, text)),
            );
        }
        found
    });
    assert_eq!(found, acknowledged);
}

#[test]
fn a_trimmed_shard_keeps_its_ordinals_and_a_deleted_one_does_not() {
    let dir = tempfile::tempdir().expect("a directory");
    let [trimmed, deleted] = [1, 2].map(ShardUid::from_bits);
    one_life(dir.path(), async |registry, world| {
        for uid in [trimmed, deleted] {
            for text in ["a", "b"] {
                registry
                    .shard(uid, INITIAL_STATE)
                    .append(records(&[text]))
                    .await
                    .expect("it appends");
            }
        }
        world.pass_ms(1_000_000);
        registry
            .shard(trimmed, INITIAL_STATE)
            .append(records(&["young"]))
            .await
            .expect("it appends");
        let kept = RetentionTarget {
            shard: trimmed,
            initial_state: INITIAL_STATE,
            horizon: Timestamp::from_millis(500_000),
        };
        let sweeper = Sweeper::new(registry.clone());
        let round = sweeper.sweep(&[kept]).await;
        // The first entry of the log, with the membership, is trimmed as well.
        assert_eq!((round.shards, round.entries, round.failed), (1, 3, 0));
        assert!(round.bytes > 0 && !round.has_more);
        assert_eq!(sweeper.sweep(&[kept]).await.entries, 0);
        registry.destroy(deleted).await.expect("it is destroyed");
    });
    one_life(dir.path(), async |registry, _| {
        let trimmed = registry.shard(trimmed, INITIAL_STATE);
        let batch = trimmed
            .read(ReadFrom::TrimHorizon, everything())
            .await
            .expect("it reads");
        assert_eq!(texts(&batch), [(2, "young".to_owned())]);
        let next = trimmed
            .append(records(&["next"]))
            .await
            .expect("it appends");
        assert_eq!(next.first_ordinal, 3);
        let deleted = registry
            .shard(deleted, INITIAL_STATE)
            .high_watermark()
            .await
            .expect("it reads");
        assert_eq!((deleted.next_ordinal, deleted.end_index), (0, 0));
    });
}

#[test]
fn the_next_round_frees_the_files_that_a_read_has_kept() {
    let dir = tempfile::tempdir().expect("a directory");
    let files = || dir.path().join("log").read_dir().expect("a log").count();
    let options = RocksOptions {
        segment_bytes: 64 << 10,
        ..RocksOptions::default()
    };
    let world = World {
        store: Arc::new(RocksStore::open(dir.path(), &options).expect("it opens")),
        ..World::new()
    };
    let runtime = Runtime::new().expect("a runtime");
    let _entered = runtime.enter();
    let registry = Arc::new(world.registry());
    let expired = RetentionTarget {
        shard: ShardUid::from_bits(1),
        initial_state: INITIAL_STATE,
        horizon: Timestamp::MAX,
    };
    let shard = registry.shard(expired.shard, INITIAL_STATE);
    for _ in 0..20 {
        let append = shard.append(records(&[&"x".repeat(50_000)]));
        runtime.block_on(append).expect("it appends");
    }

    let sweeper = Sweeper::new(registry);
    let sweep = || runtime.block_on(sweeper.sweep(&[expired])).entries;
    let log = KeyRange::prefix(expired.shard.to_bytes());
    let read = world
        .store
        .scan(Family::Log, &log, Order::Forward, &mut |_, _| {
            assert!(sweep() >= 20);
            ControlFlow::Break(())
        });
    read.expect("it reads");
    assert!(files() >= 20);

    assert_eq!(sweep(), 0);
    assert!(files() < 10, "{} files are left", files());
}
