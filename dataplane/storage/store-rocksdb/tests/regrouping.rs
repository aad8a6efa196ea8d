//! Regrouping makes the reads of a shard few, and changes no value, whatever happens meanwhile.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::ops::{ControlFlow, Range};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anabranch_domain::ShardUid;
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, MemoryStore, Order, Store, StoreError, WriteSet, failpoints};
use anabranch_store_rocksdb::{ReserveSize, RocksOptions, RocksStore};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use crate::support::{
    content, copy_dir, log_key, open, segments, small_segments, try_write, write,
};

const SHARDS: u128 = 6;
/// With this much memory, the entries come from memory. With none, they come from the disk.
const AMPLE: usize = 1 << 20;

fn regrouping(dir: &Path, memory_bytes: usize) -> RocksStore {
    let options = RocksOptions {
        regroup_bytes: Some(memory_bytes),
        ..small_segments()
    };
    RocksStore::open(dir, &options).expect("opens")
}

fn value(shard: u128, index: u64, version: u64) -> Vec<u8> {
    [&log_key(shard, index)[..], &version.to_be_bytes()]
        .concat()
        .repeat(16)
}

/// Puts one entry for each shard into each frame.
fn interleave(store: &dyn Store, indexes: Range<u64>) {
    for index in indexes {
        let mut set = WriteSet::new();
        for shard in 0..SHARDS {
            set.put(Family::Log, log_key(shard, index), value(shard, index, 0));
        }
        set.allow_async_durability();
        write(store, set);
    }
}

/// Checks the entries of shard 1, and returns how many system calls have read them.
fn reads_for(store: &dyn Store, indexes: Range<u64>) -> u64 {
    let count = || -> u64 {
        let counters = fs::read_to_string("/proc/thread-self/io").expect("readable");
        let calls = counters
            .lines()
            .find_map(|line| line.strip_prefix("syscr: "));
        calls.expect("counted").parse().expect("a number")
    };
    let range = LogKey::between(ShardUid::from_bits(1), indexes.start, indexes.end);
    let mut found = Vec::new();
    let before = count();
    let scanned = store.scan(Family::Log, &range, Order::Forward, &mut |_, value| {
        found.push(value);
        ControlFlow::Continue(())
    });
    scanned.expect("readable");
    assert!(
        found
            .into_iter()
            .eq(indexes.map(|index| value(1, index, 0)))
    );
    count() - before
}

fn eventually(what: &str, is_true: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(100);
    while !is_true() {
        assert!(Instant::now() < deadline, "never: {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn a_shard_takes_few_reads_and_its_records_use_their_space_once() {
    for memory_bytes in [AMPLE, 0] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let store = regrouping(dir.path(), memory_bytes);
        interleave(&store, 0..150);
        eventually("few reads", || reads_for(&store, 0..120) < 40);
        let bytes = 150 * (24 + 512);
        assert_eq!(store.log_bytes(ShardUid::from_bits(1)), bytes);
        eventually("released", || {
            store.release().expect("released");
            store.usage().expect("measured").disk_bytes < 6 * bytes * 9 / 5
        });
        drop(store);
        let store = open(dir.path()).expect("opens");
        assert_eq!(store.log_bytes(ShardUid::from_bits(1)), bytes);
    }
}

/// With the interval that applies beside puts, these 50 segments would take minutes.
#[test]
fn an_idle_store_regroups_one_old_segment_after_the_other() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(dir.path()).expect("opens");
    interleave(&store, 0..1_000);
    drop(store);
    let store = regrouping(dir.path(), AMPLE);
    eventually("few reads", || reads_for(&store, 0..1_000) < 300);
}

#[test]
fn segments_without_a_count_of_gaps_are_regrouped_and_damage_stays_with_its_entry() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(dir.path()).expect("opens");
    interleave(&store, 0..100);
    assert!(reads_for(&store, 0..100) >= 100);
    drop(store);
    let families = Family::ALL.map(Family::name);
    let index = rocksdb::DB::open_cf(
        &rocksdb::Options::default(),
        dir.path().join("rocks"),
        families,
    )
    .expect("opens");
    for segment in 0..10_u64 {
        index
            .delete([&b"gaps"[..], &segment.to_be_bytes()].concat())
            .expect("deleted");
    }
    index.flush().expect("flushed");
    drop(index);
    let first = &segments(dir.path())[0];
    let damaged = value(2, 5, 0);
    let at = fs::read(first)
        .expect("readable")
        .windows(damaged.len())
        .position(|it| it == damaged);
    let file = File::options().write(true).open(first).expect("opens");
    file.write_all_at(b"damage", at.expect("stored") as u64)
        .expect("written");
    file.write_all_at(b"a damaged frame", 40).expect("written");

    let store = regrouping(dir.path(), AMPLE);
    eventually("few reads", || reads_for(&store, 0..18) < 12);
    store.release().expect("released");
    interleave(&store, 100..200);
    for index in 0..200 {
        match store.get(Family::Log, &log_key(2, index)) {
            Err(StoreError::Corrupt { .. }) => assert_eq!(index, 5),
            read => assert_eq!(read.expect("readable"), Some(value(2, index, 0).into())),
        }
    }
}

#[test]
fn large_entries_a_lone_shard_and_a_disk_near_its_reserve_get_no_second_write() {
    for (shards, entry_bytes, reserve) in [
        (4, 80 << 10, ReserveSize::Share),
        (1, 40 << 10, ReserveSize::Share),
        (4, 40 << 10, ReserveSize::Bytes(u64::MAX)),
    ] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let options = RocksOptions {
            reserve,
            regroup_bytes: Some(AMPLE),
            ..RocksOptions::default()
        };
        let store = RocksStore::open(dir.path(), &options).expect("opens");
        for index in 0..120 / shards {
            let mut set = WriteSet::new();
            for shard in 0..shards {
                set.put_critical(
                    Family::Log,
                    log_key(shard.into(), index),
                    vec![1; entry_bytes],
                );
            }
            set.allow_async_durability();
            write(&store, set);
        }
        drop(store);
        assert_eq!(
            segments(dir.path()).len(),
            2,
            "{shards} shards, {entry_bytes} bytes"
        );
    }
}

/// Always the same appends, truncations, trims and deletions of shards. Each write set also stores how many there have been.
fn history() -> impl Iterator<Item = WriteSet> {
    let mut random = StdRng::seed_from_u64(1);
    let mut logs: BTreeMap<u128, Range<u64>> = (0..SHARDS).map(|shard| (shard, 0..0)).collect();
    (1..u64::MAX).map(move |step| {
        let mut set = WriteSet::new();
        for (&shard, log) in &mut logs {
            let uid = ShardUid::from_bits(shard);
            match random.random_range(0..300) {
                0 => {
                    *log = 0..0;
                    set.delete_range(Family::Log, LogKey::all(uid));
                }
                1..4 => {
                    log.start = random.random_range(log.start..=log.end);
                    set.delete_range(Family::Log, LogKey::between(uid, 0, log.start));
                }
                4..24 => {
                    log.end = log
                        .start
                        .max(log.end.saturating_sub(random.random_range(1..12)));
                    set.delete_range(Family::Log, LogKey::from(uid, log.end));
                }
                _ => {}
            }
            set.put_critical(
                Family::Log,
                log_key(shard, log.end),
                value(shard, log.end, step),
            );
            log.end += 1;
        }
        set.put_critical(Family::Catalog, "steps", step.to_string());
        set.allow_async_durability();
        set
    })
}

fn steps(store: &dyn Store) -> usize {
    let stored = store.get(Family::Catalog, b"steps").expect("readable");
    stored.map_or(0, |text| {
        String::from_utf8_lossy(&text).parse().expect("a number")
    })
}

fn assert_follows_history(store: &dyn Store, case: &str) {
    let model = MemoryStore::new();
    for set in history().take(steps(store)) {
        write(&model, set);
    }
    let is_equal = content(store).expect(case) == content(&model).expect(case);
    assert!(is_equal, "{case}");
    for shard in (0..SHARDS).map(ShardUid::from_bits) {
        assert_eq!(store.log_bytes(shard), model.log_bytes(shard), "{case}");
    }
}

/// Checks the directory with its index and with a rebuilt one, also after the segments that count as unused are written over.
fn assert_recovers(dir: &Path, acknowledged: usize, case: &str) {
    let rebuilt = tempfile::tempdir().expect("a temporary directory");
    copy_dir(dir, rebuilt.path());
    File::create(rebuilt.path().join("rocks/INDEX_DAMAGED")).expect("created");
    for dir in [dir, rebuilt.path()] {
        let store = open(dir).expect(case);
        assert!(steps(&store) >= acknowledged, "{case}");
        assert!(!dir.join("log/regrouped.tmp").exists(), "{case}");
        assert_follows_history(&store, case);
        store.release().expect(case);
        for set in history().skip(steps(&store)).take(60) {
            write(&store, set);
        }
        assert_follows_history(&store, case);
    }
}

#[test]
fn deletions_releases_and_reads_go_on_meanwhile() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for memory_bytes in [AMPLE, 0, 80 << 10] {
        let store = regrouping(dir.path(), memory_bytes);
        thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for set in history().skip(steps(&store)).take(300) {
                    write(&store, set);
                    if steps(&store).is_multiple_of(50) {
                        assert_follows_history(&store, "while writing");
                    }
                }
            });
            while !writer.is_finished() {
                for (family, key, value) in content(&store).expect("readable") {
                    assert!(family != Family::Log || value.starts_with(&key));
                }
                store.release().expect("released");
                thread::sleep(Duration::from_millis(5));
            }
        });
    }
    assert_recovers(dir.path(), 900, "after a stop");
}

/// Not a test: [`fail_at`] starts it. Prints a line for each acknowledged step.
#[test]
#[ignore = "the other tests start it in a separate process"]
fn failing_process() {
    let Some(dir) = std::env::var_os("REGROUP_DIR") else {
        return;
    };
    failpoints::arm_from_environment().expect("valid fail-points");
    let count = std::env::var("REGROUP_STEPS")
        .expect("set")
        .parse()
        .expect("a number");
    let store = regrouping(Path::new(&dir), AMPLE);
    for set in history().take(count) {
        if try_write(&store, set).is_err() {
            break;
        }
        println!("acknowledged");
    }
    assert_follows_history(&store, "before the stop");
}

/// Runs `count` steps with a fail-point, and checks what they leave. Returns how many were acknowledged.
fn fail_at(point: &str, count: usize) -> usize {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let output = Command::new(std::env::current_exe().expect("this binary"))
        .args([
            "--exact",
            "regrouping::failing_process",
            "--ignored",
            "--nocapture",
        ])
        .env("REGROUP_DIR", dir.path())
        .env("REGROUP_STEPS", count.to_string())
        .env("ANABRANCH_FAILPOINTS", "1")
        .env("FAILPOINTS", point)
        .output()
        .expect("started");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(!errors.contains("panicked"), "{point}: {errors}");
    let acknowledged = String::from_utf8_lossy(&output.stdout)
        .matches("acknowledged")
        .count();
    assert_recovers(dir.path(), acknowledged, point);
    acknowledged
}

/// More steps than any fail-point needs.
const ENDLESS: usize = 50_000;

#[test]
fn a_crash_at_any_step_loses_nothing() {
    for step in [
        "regroup-while-reserving",
        "regroup-before-frame",
        "regroup-before-sync",
        "regroup-before-replace",
        "regroup-after-rename",
        "regroup-before-relocation",
        "release-before-flush",
        "release-before-files",
        "release-after",
    ] {
        let point = format!("store-{step}=3*off->return(abort)");
        assert!(fail_at(&point, ENDLESS) < ENDLESS, "{step}");
    }
}

#[test]
fn a_full_disk_at_any_step_stops_no_put() {
    for step in [
        "while-reserving",
        "before-frame",
        "before-sync",
        "before-replace",
        "before-relocation",
    ] {
        let point = format!("store-regroup-{step}=1*return(enospc)");
        assert_eq!(fail_at(&point, 150), 150, "{step}");
    }
}

#[test]
fn a_disk_error_fails_the_store_only_if_it_concerns_the_log() {
    assert_eq!(fail_at("store-regroup-before-sync=return(eio)", 150), 150);
    assert!(fail_at("store-regroup-after-rename=return(enospc)", ENDLESS) < ENDLESS);
}
