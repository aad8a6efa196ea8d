//! A damaged index of the log is built again from the segments. Damage to other values is refused by name.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use anabranch_domain::ShardUid;
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, Store, WriteSet};
use anabranch_store_rocksdb::RocksStore;

use crate::support::{append, content, log_key, open, tables, write};

const SHARDS: u128 = 3;

/// Writes until segments with deletions were released, while older ones still have entries.
fn write_much(store: &RocksStore) {
    for index in 0..200 {
        for shard in 1..=SHARDS {
            let bytes = if shard == 1 { 10 } else { 9_000 };
            append(store, shard, index, &vec![7; bytes]).expect("written");
        }
        let mut set = WriteSet::new();
        let second = ShardUid::from_bits(2);
        set.delete_range(
            Family::Log,
            LogKey::between(second, 0, index.saturating_sub(3)),
        );
        let third = ShardUid::from_bits(3);
        set.delete_range(Family::Log, LogKey::between(third, 0, index / 50 * 50));
        set.put(Family::Raft, b"trimmed", index.to_string());
        write(store, set);
        store.release().expect("released");
    }
    // The end of a log that was cut must not come back.
    let mut set = WriteSet::new();
    set.delete_range(Family::Log, LogKey::from(ShardUid::from_bits(1), 150));
    write(store, set);
}

fn flip_a_bit(table: &Path) {
    let file = File::options()
        .read(true)
        .write(true)
        .open(table)
        .expect("a table");
    let mut byte = [0];
    file.read_exact_at(&mut byte, 40).expect("a byte");
    file.write_all_at(&[byte[0] ^ 4], 40).expect("written");
}

#[test]
fn a_damaged_index_is_built_again() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(dir.path()).expect("a new store");
    write_much(&store);
    let expected = content(&store).expect("readable");
    drop(store);
    for damage in ["one bit", "a shortened file", "a missing file"] {
        let tables = tables(dir.path(), Family::Log);
        assert!(!tables.is_empty());
        for table in tables {
            match damage {
                "one bit" => flip_a_bit(&table),
                "a missing file" => fs::remove_file(&table).expect("ours"),
                _ => {
                    let file = File::options().write(true).open(&table);
                    file.and_then(|file| file.set_len(100)).expect("shorter");
                }
            }
        }
        // Some damage is noticed by the first read only. The next start repairs it.
        let store = open(dir.path()).expect(damage);
        let is_whole = content(&store).is_ok();
        drop(store);
        assert!(is_whole || damage == "one bit", "{damage}");
        let store = open(dir.path()).expect(damage);
        assert!(content(&store).expect(damage) == expected, "{damage}");
        append(&store, 1, 150, b"next").expect("goes on");
        let mut set = WriteSet::new();
        set.delete(Family::Log, log_key(1, 150));
        write(&store, set);
    }
}

#[test]
fn damage_to_other_values_is_refused_by_name() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(dir.path()).expect("a new store");
    write_much(&store);
    drop(store);
    for table in tables(dir.path(), Family::Raft) {
        fs::remove_file(table).expect("ours");
    }
    let refusal = open(dir.path()).err().expect("a vote is missing");
    assert!(
        refusal.to_string().contains(" in raft: corrupt"),
        "{refusal}"
    );
}
