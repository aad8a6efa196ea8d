//! Random appends, trims, cuts, restarts, crashes and damage to the index leave the same content as in the store in memory.

use std::path::Path;

use anabranch_domain::ShardUid;
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, MemoryStore, Store, WriteSet};
use anabranch_store_rocksdb::{RocksOptions, RocksStore};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::support::{content, copy_dir, is_nightly, tables, write};

const STEPS: usize = 400;
const SHARDS: usize = 5;
const VALUE_BYTES_MAX: usize = 40_000;

fn open(dir: &Path) -> RocksStore {
    let options = RocksOptions {
        segment_bytes: 256 << 10,
        ..RocksOptions::default()
    };
    RocksStore::open(dir, &options).expect("opens")
}

fn everything(store: &dyn Store) -> Vec<(Family, Vec<u8>, Bytes)> {
    content(store).expect("readable")
}

/// A shard's log: the next index, and the first one.
#[derive(Clone, Copy, Default)]
struct Log {
    first: u64,
    next: u64,
}

#[test]
fn both_stores_have_the_same_content_after_every_restart() {
    for seed in 0..if is_nightly() { 4 } else { 1 } {
        run(seed);
    }
}

fn run(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let parent = tempfile::tempdir().expect("a temporary directory");
    let mut dir = parent.path().join("0");
    let mut store = open(&dir);
    let model = MemoryStore::new();
    let mut logs = [Log::default(); SHARDS];
    for step in 0..STEPS {
        let number = random.random_range(0..SHARDS);
        let shard = ShardUid::from_bits(number as u128 + 1);
        let log = &mut logs[number];
        let mut set = WriteSet::new();
        let mut is_trim = false;
        match random.random_range(0..100) {
            0..70 => {
                // Some shards have small entries.
                let bytes = random.random_range(0..VALUE_BYTES_MAX >> (2 * number));
                for _ in 0..random.random_range(1..4) {
                    let fill = u8::try_from(log.next % 251).expect("small");
                    let key = LogKey::new(shard, log.next).encode();
                    set.put(Family::Log, key, vec![fill; bytes]);
                    log.next += 1;
                }
                set.put(Family::Raft, shard.to_bytes(), log.next.to_string());
            }
            70..90 => {
                log.first = random.random_range(log.first..=log.next);
                let range = LogKey::between(shard, 0, log.first);
                set.delete_range(Family::Log, range);
                is_trim = true;
            }
            90..94 => {
                log.next = random.random_range(log.first..=log.next);
                set.delete_range(Family::Log, LogKey::from(shard, log.next));
            }
            94..97 => {
                drop(store);
                let tables = tables(&dir, Family::Log);
                if random.random_bool(0.5)
                    && let Some(table) = tables.first()
                {
                    std::fs::remove_file(table).expect("ours");
                }
                store = open(&dir);
            }
            _ => {
                // Like a kill: the files as they are.
                let copy = parent.path().join((step + 1).to_string());
                copy_dir(&dir, &copy);
                drop(store);
                std::fs::remove_dir_all(&dir).expect("ours");
                dir = copy;
                store = open(&dir);
            }
        }
        if set.is_empty() {
            assert!(
                everything(&store) == everything(&model),
                "seed {seed}, step {step}"
            );
        } else {
            write(&store, set.clone());
            write(&model, set);
        }
        if is_trim {
            store.release().expect("released");
        }
    }
    assert!(everything(&store) == everything(&model), "seed {seed}");
}
