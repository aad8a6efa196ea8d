//! Compares the runs with a map that has a key for each entry.

use std::collections::BTreeMap;

use anabranch_store::entry::HEADER_LEN;
use anabranch_store::{Family, KeyRange, Order};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rocksdb::WriteBatch;

use super::*;
use crate::RocksOptions;
use crate::open::Database;
use crate::segments::contents::{Place, key};
use crate::segments::frame::{LogPosition, ValuePointer};

fn pointer(segment: u64, offset: u32, len: u32) -> Pointer {
    let value = ValuePointer {
        position: LogPosition { segment, offset },
        len,
        checksum: !offset,
    };
    Pointer::new(value, &[offset.to_le_bytes()[0]; HEADER_LEN])
}

fn stored_keys(database: &Database) -> usize {
    let mut keys = 0;
    database
        .scan_all(Family::Log, &mut |_, _| keys += 1)
        .expect("readable");
    keys
}

#[test]
fn appends_of_many_shards_take_a_key_for_each_run() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let database = Database::open(dir.path(), &RocksOptions::default()).expect("new");
    for index in 0..200 {
        let len = if index % 3 == 0 { 10_000 } else { 100 };
        let puts = (0..50).map(|shard| Change::Put((shard, index), pointer(0, 0, len)));
        apply(&database, WriteBatch::default(), puts.collect(), |_| false).expect("applied");
    }
    assert_eq!(stored_keys(&database), 0);
    store_newest(&database).expect("stored");
    assert_eq!(stored_keys(&database), 50 * 2);
}

#[test]
fn a_scan_keeps_its_snapshot() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let database = Database::open(dir.path(), &RocksOptions::default()).expect("new");
    let change =
        |change| apply(&database, WriteBatch::default(), vec![change], |_| true).expect("applied");
    change(Change::Put((1, 0), pointer(0, 0, 1)));
    store_newest(&database).expect("stored");
    change(Change::Put((1, 1), pointer(0, 1, 1)));
    let scan = entries(&database, &KeyRange::prefix([]), Order::Forward);
    change(Change::Put((1, 2), pointer(0, 2, 1)));
    change(Change::Delete((1, 0)..(1, 2)));
    store_newest(&database).expect("stored");
    let found: Vec<Place> = scan.map(|entry| entry.expect("readable").0).collect();
    assert_eq!(found, [(1, 0), (1, 1)]);
}

#[test]
fn random_changes_give_the_entries_of_a_plain_map() {
    for seed in 0..8 {
        let mut random = StdRng::seed_from_u64(seed);
        let dir = tempfile::tempdir().expect("a temporary directory");
        let database = Database::open(dir.path(), &RocksOptions::default()).expect("new");
        let mut model = BTreeMap::<Place, Pointer>::new();
        for step in 0..400_u32 {
            let mut place = || {
                let index = random.random_range(0..450_u64).saturating_sub(50);
                (random.random_range(0..3), index)
            };
            let [one, other, from, to] = [place(), place(), place(), place()];
            let segment = u64::from(step / 20);
            let count = random.random_range(1..200);
            let len = [5, 9_000][random.random_range(0..2)];
            let before = model.clone();
            let mut changes = Vec::new();
            // A frame can delete entries and write them again. Several of its ranges can end in one run.
            if random.random_bool(0.2) {
                let near = (one.0, one.1.saturating_sub(9))..(one.0, one.1.saturating_sub(3));
                model.retain(|place, _| !near.contains(place));
                changes.push(Change::Delete(near));
            }
            if random.random_bool(0.3) {
                let end = if random.random_bool(0.2) {
                    other
                } else {
                    (one.0, one.1 + count)
                };
                model.retain(|place, _| !(one..end).contains(place));
                changes.push(Change::Delete(one..end));
            }
            if random.random_bool(0.7) {
                for index in one.1..one.1 + count {
                    let pointer = pointer(segment, random.random(), len);
                    model.insert((one.0, index), pointer.clone());
                    changes.push(Change::Put((one.0, index), pointer));
                }
            }
            let may_replace = |place: Place| before.range(place..(place.0 + 1, 0)).next().is_some();
            apply(&database, WriteBatch::default(), changes, may_replace).expect("applied");
            if random.random_bool(0.2) {
                store_newest(&database).expect("stored");
            }

            let some = KeyRange::new(key(from.0, from.1), key(to.0, to.1));
            for range in [some, KeyRange::prefix([])] {
                let scan = |order| -> Vec<_> {
                    let found = entries(&database, &range, order);
                    found.map(|entry| entry.expect("readable")).collect()
                };
                let mut expected: Vec<_> = model.clone().into_iter().collect();
                expected.retain(|((shard, index), _)| range.contains(&key(*shard, *index)));
                assert!(scan(Order::Forward) == expected, "seed {seed}, step {step}");
                expected.reverse();
                assert!(
                    scan(Order::Backward) == expected,
                    "seed {seed}, step {step}"
                );
            }
            let found = find(&database, &key(from.0, from.1)).expect("readable");
            assert_eq!(found.as_ref(), model.get(&from), "seed {seed}, step {step}");
        }
    }
}
