//! One power loss after the other, each during a write. A start must leave a log that the next start can read.

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anabranch_domain::ShardUid;
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, MemoryStore, Store, WriteSet};
use anabranch_store_rocksdb::{RocksOptions, RocksStore};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::support::{content, is_nightly, log_key, segments, write, write_and_copy};

const SECTOR_BYTES: usize = 512;
/// A few entries fill a segment, so that many writes are the first or the last of one.
const SEGMENT_BYTES: u32 = 16 << 10;
const ENTRIES_KEPT: u64 = 5;

#[test]
fn repeated_power_losses_lose_nothing_acknowledged() {
    let options = RocksOptions {
        segment_bytes: SEGMENT_BYTES,
        writes_on_caller: true,
        ..RocksOptions::default()
    };
    let mut random = StdRng::seed_from_u64(1);
    let mut dir = tempfile::tempdir().expect("a temporary directory");
    let mut store = RocksStore::open(dir.path(), &options).expect("a new store");
    let model = MemoryStore::new();
    let mut next = 0;
    for round in 0..if is_nightly() { 600 } else { 40 } {
        for _ in 0..random.random_range(0..3) {
            let set = append_and_trim(next, &mut random);
            write(&store, set.clone());
            write(&model, set);
            next += 1;
        }
        // As retention does. Otherwise no file is ever deleted, and each round copies more of them.
        if round % 20 == 19 {
            store.release().expect("released");
        }
        // By inode, because a segment that is written over gets another name.
        let read = |path: &Path| (inode(path), fs::read(path).expect("a segment"));
        let mut before: HashMap<_, _> = segments(dir.path()).iter().map(|it| read(it)).collect();
        let unsynced = append_and_trim(next, &mut random);
        let disk = tempfile::tempdir().expect("a temporary directory");
        write_and_copy(&store, unsynced.clone(), disk.path());
        let last = segments(disk.path()).pop().expect("a segment");
        let name = last.strip_prefix(disk.path()).expect("in the directory");
        let old = before.remove(&inode(&dir.path().join(name)));
        tear(&last, old.unwrap_or_default(), &mut random);
        if random.random_bool(0.2) {
            fs::write(disk.path().join("rocks/INDEX_DAMAGED"), "").expect("written");
        }

        store = RocksStore::open(disk.path(), &options)
            .unwrap_or_else(|error| panic!("round {round}: {error}"));
        dir = disk;
        let found = store.get(Family::Log, &log_key(1, next));
        if found.expect("readable").is_some() {
            write(&model, unsynced);
            next += 1;
        }
        let is_same = content(&store).expect("readable") == content(&model).expect("readable");
        assert!(is_same, "round {round}");
    }
}

fn append_and_trim(index: u64, random: &mut StdRng) -> WriteSet {
    let bytes_max = (SEGMENT_BYTES as usize * 5 / 4) >> random.random_range(0..4);
    let mut value = vec![0; random.random_range(0..bytes_max)];
    random.fill(&mut value[..]);
    let mut set = WriteSet::new();
    set.put(Family::Log, log_key(1, index), value);
    set.put(Family::Raft, b"last", index.to_string());
    let end = index.saturating_sub(ENTRIES_KEPT);
    set.delete_range(Family::Log, LogKey::between(ShardUid::from_bits(1), 0, end));
    set
}

/// Gives a random part of the sectors of a file their `old` bytes back.
fn tear(path: &Path, mut old: Vec<u8>, random: &mut StdRng) {
    let mut bytes = fs::read(path).expect("a segment");
    old.resize(bytes.len(), 0);
    let share = [0.05, 0.2, 0.8][random.random_range(0..3)];
    for (sector, old) in bytes.chunks_mut(SECTOR_BYTES).zip(old.chunks(SECTOR_BYTES)) {
        if random.random_bool(share) {
            sector.copy_from_slice(old);
        }
    }
    fs::write(path, bytes).expect("written");
}

fn inode(path: &Path) -> u64 {
    fs::metadata(path).expect("a segment").ino()
}
