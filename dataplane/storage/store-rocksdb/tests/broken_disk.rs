//! Disk failures and shortages. Runs in its own process, because fail-points and limits affect the whole process.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anabranch_store::{DiskFault, Family, Store, StoreError, WriteSet, failpoints};
use anabranch_store_rocksdb::{RocksOptions, RocksStore};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

mod support;
use support::{append, content, log_key, open, segments, small_segments, try_write, write};

fn assert_whole(store: &RocksStore, end: u64) {
    for index in 0..end {
        let found = store
            .get(Family::Log, &log_key(1, index))
            .expect("readable");
        assert_eq!(
            found.as_deref(),
            Some(&b"value"[..]),
            "entry {index} of {end}"
        );
    }
}

/// One test, so that the cases do not run at the same time.
#[test]
fn only_a_shortage_is_temporary() {
    a_segment_is_created_when_there_are_file_descriptors_again();
    a_flush_without_file_descriptors_is_repeated();
    a_log_that_loses_its_end_during_a_shortage_stops_all_writes();
    a_release_that_has_failed_is_repeated();
    a_flush_that_cannot_start_on_a_full_disk_starts_later();
    after_an_io_error_writes_fail_and_reads_work();
}

/// Runs `work`, while for a moment no file can be opened. `meanwhile` runs at the end of that moment.
fn without_descriptors(work: impl FnOnce() + Send, meanwhile: impl FnOnce()) {
    let limit = getrlimit(Resource::Nofile);
    let set =
        |current| setrlimit(Resource::Nofile, Rlimit { current, ..limit }).expect("a soft limit");
    let (sender, finished) = mpsc::channel();
    thread::scope(|scope| {
        set(Some(0));
        scope.spawn(move || {
            work();
            sender.send(()).expect("received");
        });
        let early = finished.recv_timeout(Duration::from_millis(300));
        meanwhile();
        set(limit.current);
        assert!(early.is_err(), "the work needs a file");
    });
}

fn a_segment_is_created_when_there_are_file_descriptors_again() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(dir.path()).expect("a new store");
    append(&store, 1, 0, b"value").expect("written");
    let mut set = WriteSet::new();
    set.put_critical(Family::Log, log_key(2, 0), vec![0; 64 << 10]);
    without_descriptors(|| write(&store, set), || assert_whole(&store, 1));
    append(&store, 1, 1, b"value").expect("written");
    assert!(store.unwritable().is_none());
    let expected = content(&store).expect("readable");
    drop(store);
    assert!(content(&open(dir.path()).expect("the same store")).expect("readable") == expected);
}

fn a_log_that_loses_its_end_during_a_shortage_stops_all_writes() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let options = RocksOptions {
        writes_on_caller: true,
        ..small_segments()
    };
    let store = RocksStore::open(dir.path(), &options).expect("a new store");
    append(&store, 2, 0, &vec![0; 64 << 10]).expect("written");
    append(&store, 1, 0, b"value").expect("written");
    let mut trim = WriteSet::new();
    trim.delete(Family::Log, log_key(2, 0));
    write(&store, trim);
    fs::write(segments(dir.path()).pop().expect("a segment"), "").expect("emptied");
    let release = || {
        let error = store.release().expect_err("the replay fails");
        assert!(matches!(error, StoreError::NeedsRepair { .. }), "{error}");
    };
    without_descriptors(release, || ());
    append(&store, 1, 1, b"value").expect_err("rejected");
}

/// RocksDB takes this for a fatal error.
fn a_flush_without_file_descriptors_is_repeated() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(dir.path()).expect("a new store");
    for end in 1..=2 {
        append(&store, 2, end, &vec![0; 64 << 10]).expect("written");
        append(&store, 1, end - 1, b"value").expect("written");
        let mut trim = WriteSet::new();
        trim.delete(Family::Log, log_key(2, end));
        trim.put(Family::Raft, b"trimmed", end.to_string());
        write(&store, trim);
        let expected = content(&store).expect("readable");
        without_descriptors(
            || store.release().expect("released"),
            || assert_whole(&store, end),
        );
        assert!(content(&store).expect("readable") == expected);
        assert!(store.unwritable().is_none());
    }
    append(&store, 1, 2, b"value").expect("written");
    let expected = content(&store).expect("readable");
    drop(store);
    assert!(content(&open(dir.path()).expect("the same store")).expect("readable") == expected);
}

fn a_release_that_has_failed_is_repeated() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(dir.path()).expect("a new store");
    let mut set = WriteSet::new();
    set.put(Family::Log, log_key(1, 0), vec![1; 200_000]);
    set.put(Family::Log, log_key(2, 0), vec![2; 800_000]);
    write(&store, set);
    let mut trim = WriteSet::new();
    trim.delete(Family::Log, log_key(2, 0));
    write(&store, trim);
    let bytes = || -> u64 {
        let blocks = |path| fs::metadata(path).expect("a segment").blocks();
        segments(dir.path()).into_iter().map(blocks).sum::<u64>() * 512
    };
    failpoints::arm("store-release-before-holes=1*return(emfile)->off").expect("valid");
    store.release().expect_err("the fail-point");
    assert!(bytes() > 1_000_000);
    store.release().expect("released");
    assert!(bytes() < 500_000);
}

/// RocksDB starts no flush after a compaction has found the disk full.
fn a_flush_that_cannot_start_on_a_full_disk_starts_later() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = RocksStore::open(dir.path(), &RocksOptions::default()).expect("a new store");
    append(&store, 2, 0, &vec![0; 5 << 20]).expect("written");
    let mut trim = WriteSet::new();
    trim.delete(Family::Log, log_key(2, 0));
    try_write(&store, trim).expect("written");
    failpoints::arm("store-release-before-flush=2*return(enospc)->off").expect("valid");
    store.release().expect("released");
    append(&store, 1, 0, b"value").expect("written");
    assert_whole(&store, 1);
}

fn after_an_io_error_writes_fail_and_reads_work() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = RocksStore::open(dir.path(), &RocksOptions::default()).expect("a new store");
    append(&store, 1, 0, b"value").expect("written");
    failpoints::arm("store-commit-before-write=1*return(eio)->off").expect("valid");
    for index in 1..4 {
        let error = append(&store, 1, index, b"value").expect_err("the disk failed");
        assert!(
            matches!(
                error,
                StoreError::Disk {
                    fault: DiskFault::Io,
                    ..
                }
            ),
            "{error}"
        );
    }
    let mut trim = WriteSet::new();
    trim.delete(Family::Log, log_key(1, 0));
    try_write(&store, trim).expect_err("no write may follow a lost one");
    assert_whole(&store, 1);
    assert!(store.unwritable().is_some_and(|it| it.needs_restart));
    drop(store);
    let store = RocksStore::open(dir.path(), &RocksOptions::default()).expect("the same store");
    append(&store, 1, 1, b"value").expect("written");
    assert_whole(&store, 2);
}
