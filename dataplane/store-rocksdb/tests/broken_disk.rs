//! Disk failure. Runs in its own process, because the armed fail-point affects the whole process.

use anabranch_store::{DiskFault, Family, Store, StoreError, WriteSet, failpoints};
use anabranch_store_rocksdb::{RocksOptions, RocksStore};

mod support;
use support::{append, log_key, try_write};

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
fn only_a_full_disk_is_temporary() {
    a_flush_that_cannot_start_on_a_full_disk_starts_later();
    after_an_io_error_writes_fail_and_reads_work();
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
    drop(store);
    let store = RocksStore::open(dir.path(), &RocksOptions::default()).expect("the same store");
    append(&store, 1, 1, b"value").expect("written");
    assert_whole(&store, 2);
}
