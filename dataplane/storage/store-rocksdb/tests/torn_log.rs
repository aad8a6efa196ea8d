//! Starts with a torn or damaged log. An incomplete end is removed, other damage is refused, and reads never return anything
//! that was not written.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anabranch_store::{Family, Store, StoreError, WriteSet};
use anabranch_store_rocksdb::{Inspection, RocksOptions, RocksStore, repair};
use tempfile::TempDir;

use crate::support::{
    append, checksums, content, copy_dir, entry, is_nightly, log_key, segments, write,
    write_and_copy,
};

const ENTRIES: u64 = 8;
const VALUE_BYTES: usize = 60;

fn options() -> RocksOptions {
    RocksOptions {
        segment_bytes: 1 << 20,
        ..RocksOptions::default()
    }
}

fn value(index: u64) -> Vec<u8> {
    vec![u8::try_from(index + 1).expect("few entries"); VALUE_BYTES]
}

/// A data directory after a crash: every entry acknowledged, and nothing flushed.
struct Crashed {
    dir: TempDir,
    /// Where the value of each entry starts in the segment.
    values: Vec<usize>,
}

impl Crashed {
    /// If the store `was_idle` after the last entry, the log says that this entry was synced.
    fn new(after_restart: bool, was_idle: bool) -> Self {
        let live = tempfile::tempdir().expect("a temporary directory");
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut store = RocksStore::open(live.path(), &options()).expect("a new store");
        if after_restart {
            drop(store);
            store = RocksStore::open(live.path(), &options()).expect("the same store");
        }
        for index in 0..ENTRIES - 1 {
            append(&store, 1, index, &value(index)).expect("written");
        }
        let last = entry(1, ENTRIES - 1, &value(ENTRIES - 1));
        write_and_copy(&store, last, dir.path());
        if was_idle {
            let log = |dir| fs::read(segment(dir)).expect("the log");
            let has_changed = (0..6_000).any(|_| {
                std::thread::sleep(Duration::from_millis(10));
                log(live.path()) != log(dir.path())
            });
            assert!(has_changed, "an idle store writes an empty frame");
            copy_dir(live.path(), dir.path());
        }
        let bytes = fs::read(segment(dir.path())).expect("the log");
        let value_at = |index| find(&bytes, &value(index)).expect("the entry");
        let values = (0..ENTRIES).map(value_at).collect();
        Self { dir, values }
    }

    /// Opens a copy whose log was changed by `damage`. Returns the number of entries in it.
    fn entries_after(&self, damage: impl FnOnce(&mut Vec<u8>)) -> Result<u64, StoreError> {
        let copy = tempfile::tempdir().expect("a temporary directory");
        copy_dir(self.dir.path(), copy.path());
        let path = segment(copy.path());
        let mut bytes = fs::read(&path).expect("the log");
        damage(&mut bytes);
        fs::write(&path, bytes).expect("written");
        let store = RocksStore::open(copy.path(), &options())?;
        let mut found = Vec::new();
        for index in 0..ENTRIES {
            let entry = store.get(Family::Log, &log_key(1, index))?;
            if let Some(entry) = &entry {
                assert_eq!(*entry, value(index), "the value is unchanged");
            }
            found.push(entry.is_some());
        }
        let count = found.iter().take_while(|is_there| **is_there).count();
        assert!(!found[count..].contains(&true), "there are no gaps");
        Ok(count as u64)
    }
}

fn find(bytes: &[u8], value: &[u8]) -> Option<usize> {
    bytes
        .windows(value.len())
        .position(|window| window == value)
}

/// The first segment of the log under `dir`.
fn segment(dir: &Path) -> PathBuf {
    segments(dir).remove(0)
}

#[test]
fn a_tail_torn_at_any_byte_loses_only_the_unacknowledged_entry() {
    for after_restart in [false, true] {
        let crashed = Crashed::new(after_restart, false);
        let [.., before, last] = crashed.values[..] else {
            panic!("several entries")
        };
        let whole = crashed.entries_after(|_| ()).expect("an undamaged log");
        assert_eq!(whole, ENTRIES);
        let start = (before + VALUE_BYTES).next_multiple_of(8);
        let end = last + VALUE_BYTES;
        for at in (start..end).step_by(if is_nightly() { 3 } else { 11 }) {
            // What a disk may have there: nothing, or what was there before.
            for rest in [0, 0xab] {
                let cut = |bytes: &mut Vec<u8>| bytes[at..].fill(rest);
                let count = crashed.entries_after(cut);
                let count = count.expect("a torn tail is not damage");
                assert_eq!(count, ENTRIES - 1, "cut at {at} of {end}");
            }
        }
    }
}

#[test]
fn a_segment_that_ends_in_the_padding_of_its_last_frame_loses_nothing() {
    let crashed = Crashed::new(false, false);
    let end = crashed.values.last().expect("several entries") + VALUE_BYTES;
    assert_ne!(end % 8, 0, "the frame has padding");
    let count = crashed.entries_after(|bytes| bytes.truncate(end));
    assert_eq!(count.expect("no damage"), ENTRIES);
}

#[test]
fn a_missing_or_shortened_segment_is_refused() {
    let live = tempfile::tempdir().expect("a temporary directory");
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = RocksStore::open(live.path(), &options()).expect("a new store");
    for index in 0..25 {
        append(&store, 1, index, &vec![7; 100_000]).expect("written");
    }
    copy_dir(live.path(), dir.path());
    let segments = segments(dir.path());
    assert!(segments.len() > 2, "{segments:?}");
    let refusal = || {
        let opened = RocksStore::open(dir.path(), &options()).map(|_| ());
        let refusal = opened.expect_err("something is missing");
        assert!(matches!(refusal, StoreError::Corrupt { .. }), "{refusal}");
    };
    let bytes = fs::read(&segments[0]).expect("the log");
    fs::write(&segments[0], &bytes[..bytes.len() / 2]).expect("written");
    refusal();
    fs::remove_file(&segments[0]).expect("removed");
    refusal();
}

#[test]
fn a_log_without_its_acknowledged_end_is_refused_until_a_repair_accepts_the_loss() {
    let live = tempfile::tempdir().expect("a temporary directory");
    let store = RocksStore::open(live.path(), &options()).expect("a new store");
    // Ten entries fill a segment.
    for index in 0..25 {
        append(&store, 1, index, &vec![7; 100_000]).expect("written");
    }
    let written = content(&store).expect("readable");
    for (how, kept) in [
        ("shortened", 24),
        ("zeros", 22),
        ("empty", 20),
        ("missing", 20),
        ("no log", 0),
    ] {
        let copy = tempfile::tempdir().expect("a temporary directory");
        let dir = copy.path();
        copy_dir(live.path(), dir);
        let newest = segments(dir).pop().expect("a segment");
        let mut bytes = fs::read(&newest).expect("the log");
        let damaged = match how {
            "shortened" => fs::write(&newest, &bytes[..450_000]),
            "zeros" => {
                bytes[250_000..].fill(0);
                fs::write(&newest, bytes)
            }
            "empty" => fs::write(&newest, ""),
            "missing" => fs::remove_file(&newest),
            _ => fs::remove_dir_all(dir.join("log")),
        };
        damaged.expect(how);

        let before = checksums(dir);
        let refusal = RocksStore::open(dir, &options()).map(drop).expect_err(how);
        let is_named = matches!(&refusal, StoreError::NeedsRepair { file, .. } if *file == newest);
        assert!(is_named, "{how}: {refusal}");
        let findings = Inspection::read_only(dir, &options())
            .expect(how)
            .findings();
        assert!(findings.iter().any(|it| it.is_damage), "{how}");
        repair(dir, &options(), || Err(io::Error::other("not marked"))).expect_err(how);
        assert_eq!(checksums(dir), before, "{how}");

        assert_eq!(repair(dir, &options(), || Ok(())).expect(how).len(), 1);
        let repaired = RocksStore::open(dir, &options()).expect(how);
        assert!(content(&repaired).expect(how) == written[..kept], "{how}");
        append(&repaired, 1, kept as u64, &vec![7; 100_000]).expect(how);
        drop(repaired);
        let restarted = RocksStore::open(dir, &options()).expect(how);
        assert!(content(&restarted).expect(how) == written[..=kept], "{how}");
    }
}

#[test]
fn the_loss_of_frames_that_a_start_has_replayed_is_noticed() {
    let [first, second, third] = [(); 3].map(|()| TempDir::new().expect("a temporary directory"));
    let store = RocksStore::open(first.path(), &options()).expect("a new store");
    append(&store, 1, 0, &vec![7; 100_000]).expect("written");
    copy_dir(first.path(), second.path());
    fs::write(second.path().join("SYNCED"), "").expect("written");

    let _restarted = RocksStore::open(second.path(), &options()).expect("whole");
    copy_dir(second.path(), third.path());
    fs::write(&segments(third.path())[0], "").expect("written");
    let opened = RocksStore::open(third.path(), &options()).map(drop);
    assert!(
        matches!(opened, Err(StoreError::NeedsRepair { .. })),
        "{opened:?}"
    );
}

#[test]
fn damage_to_acknowledged_entries_is_refused_or_found_by_reads() {
    let crashed = Crashed::new(false, true);
    let end = crashed.values.last().expect("several entries") + VALUE_BYTES;
    for at in (0..end).step_by(if is_nightly() { 7 } else { 29 }) {
        match crashed.entries_after(|bytes| bytes[at] ^= 1_u8 << (at % 8)) {
            // Some bytes are between two frames.
            Err(StoreError::Corrupt { .. }) | Ok(ENTRIES) => {}
            other => panic!("byte {at}: {other:?}"),
        }
    }
}

/// A disk may write the pages of one large write in any order.
#[test]
fn a_last_write_with_missing_pages_is_removed() {
    const PAGE: usize = 4096;
    let live = tempfile::tempdir().expect("a temporary directory");
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = RocksStore::open(live.path(), &options()).expect("a new store");
    let value = |index: u8| vec![index + 1; 100_000];
    for index in 0..2 {
        append(&store, 1, index.into(), &value(index)).expect("written");
    }
    write_and_copy(&store, entry(1, 2, &value(2)), dir.path());
    let bytes = fs::read(segment(dir.path())).expect("the log");
    let pages = |index| {
        let start = find(&bytes, &value(index)).expect("the entry");
        start.div_ceil(PAGE)..(start + 100_000) / PAGE
    };
    let open_without = |page: usize| {
        let copy = tempfile::tempdir().expect("a temporary directory");
        copy_dir(dir.path(), copy.path());
        let mut bytes = bytes.clone();
        bytes[page * PAGE..(page + 1) * PAGE].fill(0);
        fs::write(segment(copy.path()), bytes).expect("written");
        let store = RocksStore::open(copy.path(), &options()).expect("opens");
        [0, 1, 2].map(|index| {
            let read = store.get(Family::Log, &log_key(1, index));
            read.map(|value| value.is_some())
        })
    };
    for page in pages(1) {
        let found = open_without(page);
        let damaged = matches!(found[1], Err(StoreError::Corrupt { entry: Some(_), .. }));
        assert!(damaged, "an acknowledged page is missing: {found:?}");
    }
    for page in pages(2) {
        let found = open_without(page).map(|read| read.expect("readable"));
        assert_eq!(found, [true, true, false], "without page {page}");
    }
}

#[test]
fn a_repaired_log_accepts_new_entries() {
    let crashed = Crashed::new(false, false);
    let last = *crashed.values.last().expect("several entries");
    let path = segment(crashed.dir.path());
    let mut bytes = fs::read(&path).expect("the log");
    bytes[last] ^= 1;
    fs::write(&path, bytes).expect("written");
    for round in 0..3 {
        let store = RocksStore::open(crashed.dir.path(), &options()).expect("a torn tail");
        append(&store, 1, ENTRIES - 1 + round, &value(0)).expect("written");
        let copy = tempfile::tempdir().expect("a temporary directory");
        copy_dir(crashed.dir.path(), copy.path());
        let copied = RocksStore::open(copy.path(), &options()).expect("a crash");
        for index in 0..ENTRIES + round {
            let found = copied.get(Family::Log, &log_key(1, index));
            assert!(found.expect("readable").is_some(), "entry {index}");
        }
    }
}

/// RocksDB has no checksum of the log, so no read would find this damage after the replay.
#[test]
fn a_damaged_small_value_is_refused_and_not_replayed() {
    for family in [Family::Raft, Family::Catalog] {
        let live = tempfile::tempdir().expect("a temporary directory");
        let dir = tempfile::tempdir().expect("a temporary directory");
        let store = RocksStore::open(live.path(), &options()).expect("a new store");
        let mut set = WriteSet::new();
        set.put(family, b"retention", "8760 hours");
        write(&store, set);
        write_and_copy(&store, entry(1, 0, &value(0)), dir.path());
        let mut bytes = fs::read(segment(dir.path())).expect("the log");
        let at = find(&bytes, b"8760 hours").expect("the value");
        bytes[at] = b'0';
        fs::write(segment(dir.path()), bytes).expect("written");
        let opened = RocksStore::open(dir.path(), &options()).map(drop);
        let refusal = opened.expect_err("damaged").to_string();
        let place = format!("segment 0 at byte {at}");
        assert!(refusal.contains(&place), "{refusal}");
    }
}

#[test]
fn a_damaged_entry_in_the_last_write_before_a_stop_costs_only_itself() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = RocksStore::open(dir.path(), &options()).expect("a new store");
    for index in 0..2 {
        append(&store, 1, index, &value(index)).expect("written");
    }
    drop(store);
    let mut bytes = fs::read(segment(dir.path())).expect("the log");
    let last = find(&bytes, &value(1)).expect("the entry");
    bytes[last] ^= 1;
    fs::write(segment(dir.path()), bytes).expect("written");
    for shard in 2..4 {
        let store = RocksStore::open(dir.path(), &options()).expect("it starts");
        let read = |index| store.get(Family::Log, &log_key(1, index));
        assert_eq!(read(0).expect("intact").expect("present"), value(0));
        let damaged = read(1);
        let is_named = matches!(damaged, Err(StoreError::Corrupt { entry: Some(_), .. }));
        assert!(is_named, "{damaged:?}");
        append(&store, shard, 0, &value(2)).expect("written");
    }
}
