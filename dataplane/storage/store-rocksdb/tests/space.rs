//! Trimmed space returns to the file system, even if shards share files, and no other shard loses a record.

use std::fs;
use std::ops::ControlFlow;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anabranch_domain::ShardUid;
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, Order, Store, WriteSet};
use anabranch_store_rocksdb::{RocksOptions, RocksStore};
use bytes::Bytes;

use crate::support::write;

const MIB: u64 = 1 << 20;
const VALUE_BYTES: usize = 256 * 1024;

fn shard(number: u128) -> ShardUid {
    ShardUid::from_bits(number << 96)
}

fn value(number: u128) -> Vec<u8> {
    vec![u8::try_from(number + 1).expect("few shards"); VALUE_BYTES]
}

/// Appends entries `first..end` to each of `shards`, alternately.
fn append(store: &RocksStore, shards: &[u128], first: u64, end: u64) {
    for index in first..end {
        let mut set = WriteSet::new();
        for &number in shards {
            set.put(
                Family::Log,
                LogKey::new(shard(number), index).encode(),
                value(number),
            );
        }
        write(store, set);
    }
}

fn trim(store: &RocksStore, number: u128, end: u64) {
    let range = LogKey::between(shard(number), 0, end);
    let mut set = WriteSet::new();
    set.delete_range(Family::Log, range);
    write(store, set);
    store.release().expect("released");
}

/// Allocated disk space, in MiB.
fn disk_mib(dir: &Path) -> u64 {
    fn bytes(path: &Path) -> u64 {
        let entries = fs::read_dir(path).expect("a directory");
        entries
            .filter_map(Result::ok)
            .map(|entry| match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => bytes(&entry.path()),
                Ok(metadata) => metadata.blocks() * 512,
                // Deleted in the meantime.
                Err(_) => 0,
            })
            .sum()
    }
    bytes(dir) / MIB
}

fn small_segments() -> RocksOptions {
    RocksOptions {
        segment_bytes: 8 << 20,
        ..RocksOptions::default()
    }
}

fn assert_whole(store: &RocksStore, number: u128, first: u64, end: u64) {
    for index in first..end {
        let value = store
            .get(Family::Log, &LogKey::new(shard(number), index).encode())
            .expect("readable");
        let value = value.unwrap_or_else(|| panic!("entry {index} of shard {number} is missing"));
        assert!(
            value == self::value(number),
            "entry {index} of shard {number} has changed"
        );
    }
}

#[test]
fn a_trim_frees_its_space() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = RocksStore::open(dir.path(), &small_segments()).expect("a new store");
    append(&store, &[0], 0, 800);
    let full = disk_mib(dir.path());
    assert!(full >= 200, "{full} MiB");
    trim(&store, 0, 760);
    let left = disk_mib(dir.path());
    assert!(
        left <= 10 + 3 * 8 + 32,
        "{full} MiB before, {left} MiB after"
    );
    assert_whole(&store, 0, 760, 800);
}

/// Some file systems need 50 ms to delete a segment, and a deleted stream can have thousands.
#[test]
fn writes_do_not_wait_for_the_deletion_of_files() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let options = RocksOptions {
        segment_bytes: 1 << 20,
        writes_on_caller: true,
        ..RocksOptions::default()
    };
    let store = RocksStore::open(dir.path(), &options).expect("a new store");
    append(&store, &[0], 0, 120);
    let full = disk_mib(dir.path());
    let mut set = WriteSet::new();
    set.delete_range(Family::Log, LogKey::between(shard(0), 0, 120));
    write(&store, set);
    // Enough for a flush of the index.
    append(&store, &[1], 0, 18);
    assert!(disk_mib(dir.path()) >= full);
    store.release().expect("released");
    assert!(disk_mib(dir.path()) < full / 2);
}

#[test]
fn a_trim_keeps_the_entry_at_its_end_when_that_is_the_last_of_a_file() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = RocksStore::open(dir.path(), &small_segments()).expect("a new store");
    append(&store, &[0], 0, 11);
    // Compacts the entries into one file, which ends with entry 10.
    trim(&store, 0, 1);
    trim(&store, 0, 10);
    assert_whole(&store, 0, 10, 11);
}

#[test]
fn a_trim_frees_space_shared_with_longer_retentions() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = RocksStore::open(dir.path(), &small_segments()).expect("a new store");
    append(&store, &[0, 1, 2, 3], 0, 200);
    let full = disk_mib(dir.path());
    assert!(full >= 200, "{full} MiB");
    // One shard expires completely and two almost. The fourth keeps its entries in the same blob files.
    trim(&store, 0, 200);
    trim(&store, 2, 190);
    trim(&store, 3, 180);
    let left = disk_mib(dir.path());
    assert!(
        left <= 58 + 3 * 8 + 32,
        "{full} MiB before, {left} MiB after"
    );
    for (number, first) in [(1, 0), (2, 190), (3, 180)] {
        assert_whole(&store, number, first, 200);
    }
    drop(store);
    let store = RocksStore::open(dir.path(), &small_segments()).expect("the same store");
    for (number, first) in [(1, 0), (2, 190), (3, 180)] {
        assert_whole(&store, number, first, 200);
    }
    assert_eq!(
        store
            .get(Family::Log, &LogKey::new(shard(0), 199).encode())
            .expect("readable"),
        None
    );
}

/// Holes have at least 4 KiB, and no two of these entries are beside each other.
#[test]
fn a_trim_frees_space_between_small_entries() {
    const ENTRIES: u64 = 10_000;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let options = RocksOptions {
        segment_bytes: 1 << 20,
        ..RocksOptions::default()
    };
    let store = RocksStore::open(dir.path(), &options).expect("a new store");
    let value = |index: u64| index.to_be_bytes().repeat(128);
    for index in 0..ENTRIES {
        for number in 0..4 {
            let mut set = WriteSet::new();
            let key = LogKey::new(shard(number), index).encode();
            set.put(Family::Log, key, value(index));
            set.allow_async_durability();
            write(&store, set);
        }
    }
    let full = disk_mib(dir.path());
    assert!(full >= 40, "{full} MiB");
    for number in 1..4 {
        trim(&store, number, ENTRIES);
    }
    let verify = |store: &RocksStore| {
        for index in 0..ENTRIES {
            let key = LogKey::new(shard(0), index).encode();
            let found = store.get(Family::Log, &key).expect("readable");
            assert!(found.is_some_and(|found| found == value(index)), "{index}");
        }
    };
    verify(&store);
    // Of 10 MiB. Beside them are spare segments with 5 MiB, and RocksDB's list of tables with 4 MiB.
    let left = disk_mib(dir.path());
    assert!(left <= 13 + 11, "{full} MiB before, {left} MiB after");
    drop(store);
    verify(&RocksStore::open(dir.path(), &options).expect("the same store"));
}

/// The scan began before the trim, and the log has got new segments since.
#[test]
fn a_trim_takes_no_space_from_an_earlier_scan() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = RocksStore::open(dir.path(), &small_segments()).expect("a new store");
    append(&store, &[0, 1], 0, 100);
    let (first_read, is_first_read) = mpsc::channel();
    let (proceed, may_proceed) = mpsc::channel();
    let store = &store;
    let mut scanned = 0;
    thread::scope(|scope| {
        let scan = scope.spawn(move || {
            let mut visit = |_: &[u8], found: Bytes| {
                assert!(found == value(0), "entry {scanned} has changed");
                if scanned == 0 {
                    first_read.send(()).expect("waited for");
                    may_proceed.recv().expect("sent");
                }
                scanned += 1;
                ControlFlow::Continue(())
            };
            let all = LogKey::all(shard(0));
            let done = store.scan(Family::Log, &all, Order::Forward, &mut visit);
            done.map(|()| scanned)
        });
        is_first_read.recv().expect("sent");
        append(store, &[1], 100, 150);
        scope.spawn(move || trim(store, 0, 90));
        // Enough for a trim that does not wait.
        thread::sleep(Duration::from_millis(500));
        proceed.send(()).expect("waited for");
        let scanned = scan.join().expect("unchanged entries");
        assert_eq!(scanned.expect("readable"), 100);
    });
}

#[test]
fn a_steady_stream_uses_bounded_space() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = RocksStore::open(dir.path(), &small_segments()).expect("a new store");
    for round in 0..10 {
        append(&store, &[0, 1], round * 40, (round + 1) * 40);
        for number in [0, 1] {
            trim(&store, number, (round * 40).saturating_sub(40));
        }
        let left = disk_mib(dir.path());
        assert!(
            left <= 3 * 20 + 3 * 8 + 32 + 10,
            "{left} MiB after round {round}"
        );
    }
}

#[test]
fn the_size_of_a_log_is_corrected_where_a_trim_has_taken_its_large_entries() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = RocksStore::open(dir.path(), &RocksOptions::default()).expect("a new store");
    let shard = ShardUid::from_bits(1);
    for index in 0..100 {
        let value = vec![1; if index < 10 { 100_000 } else { 100 }];
        crate::support::append(&store, 1, index, &value).expect("written");
    }
    let mut set = WriteSet::new();
    set.delete_range(Family::Log, LogKey::between(shard, 0, 10));
    crate::support::write(&store, set);

    let mut visited = 0;
    let correction = store.oldest_sizes(shard, 5, &mut |_, bytes| visited += bytes);
    let correction = correction.expect("readable").expect("no trim interferes");
    let exact = 90 * (100 + crate::support::log_key(1, 0).len() as u64);
    assert_eq!(visited, exact);
    assert_eq!(
        store.log_bytes(shard).saturating_add_signed(correction),
        exact
    );
}
