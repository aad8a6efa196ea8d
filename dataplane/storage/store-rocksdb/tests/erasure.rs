//! An erasure leaves no byte of a deleted entry in any segment, and changes no other entry.

use std::fs;
use std::ops::Range;
use std::path::Path;

use anabranch_domain::ShardUid;
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, Store, StoreError, WriteSet};
use anabranch_store_rocksdb::RocksStore;

use crate::support::{content, log_key, open, segments, write};

const SECRET: &[u8] = b"forget-me@example.com";
const PURGED: u128 = 1;
const KEPT: u128 = 2;

/// Each frame has an entry of both shards, so they share blocks.
fn append_both(store: &RocksStore, indexes: Range<u64>) {
    for index in indexes {
        let mut set = WriteSet::new();
        set.put(Family::Log, log_key(PURGED, index), SECRET.repeat(3));
        set.put(Family::Log, log_key(KEPT, index), vec![7; 3_000]);
        write(store, set);
    }
}

fn trim(store: &RocksStore, shard: u128, end: u64) {
    let entries = LogKey::between(ShardUid::from_bits(shard), 0, end);
    let mut set = WriteSet::new();
    set.delete_range(Family::Log, entries);
    write(store, set);
    store.release().expect("released");
}

fn has_secret(dir: &Path) -> bool {
    // A file can be deleted since it was listed.
    let mut files = segments(dir).into_iter().flat_map(fs::read);
    files.any(|bytes| bytes.windows(SECRET.len()).any(|piece| piece == SECRET))
}

#[test]
fn deleted_entries_leave_shared_open_and_spare_segments() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = open(dir.path()).expect("opened");
    // The second pass also finds segments that were erased before.
    for indexes in [0..200, 200..230] {
        append_both(&store, indexes.clone());
        trim(&store, KEPT, 60);
        trim(&store, PURGED, indexes.end);
        assert!(has_secret(dir.path()));

        let before = content(&store).expect("readable");
        store.erase(&|| false).expect("erased");
        assert!(!has_secret(dir.path()));
        assert_eq!(content(&store).expect("readable"), before);
    }

    let before = content(&store).expect("readable");
    drop(store);
    let store = open(dir.path()).expect("opened again");
    assert_eq!(content(&store).expect("readable"), before);
}

#[test]
fn a_segment_is_erased_again_when_it_has_lost_more_entries() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = open(dir.path()).expect("opened");
    append_both(&store, 0..10);
    trim(&store, PURGED, 9);
    store.erase(&|| false).expect("erased");
    assert!(has_secret(dir.path()));

    trim(&store, PURGED, 10);
    assert!(matches!(store.erase(&|| true), Err(StoreError::Closed)));
    store.erase(&|| false).expect("erased");
    assert!(!has_secret(dir.path()));
}

#[cfg(target_os = "linux")]
#[test]
fn a_reused_file_keeps_no_old_entry_behind_its_last_frame() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = open(dir.path()).expect("opened");
    append_both(&store, 0..100);
    trim(&store, KEPT, 100);
    trim(&store, PURGED, 100);
    // Each of these leaves a third of a spare file as it was.
    for index in 100..110 {
        let mut set = WriteSet::new();
        set.put(Family::Log, log_key(KEPT, index), vec![7; 40_000]);
        write(&store, set);
    }
    store.erase(&|| false).expect("erased");
    assert!(!has_secret(dir.path()));
}
