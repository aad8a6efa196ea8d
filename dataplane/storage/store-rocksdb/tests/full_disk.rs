//! Full and read-only disks. Mounting the small test disks needs root. Without it, the tests print `SKIPPED` and pass.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use anabranch_domain::ShardUid;
use anabranch_store::keys::LogKey;
use anabranch_store::{
    DiskFault, Family, GroupCommitStats, Reserve, Store, StoreError, StoreObserver, WriteSet,
};
use anabranch_store_rocksdb::{Inspection, ReserveSize, RocksOptions, RocksStore};
use tempfile::TempDir;

use crate::support::{append, entry, is_alone, log_key, run_this_test_alone, write};

const MIB: u64 = 1 << 20;
const VALUE_BYTES: usize = 100_000;

/// A mounted directory, unmounted when dropped.
struct Mount {
    path: PathBuf,
    _dir: TempDir,
}

impl Mount {
    /// A disk of 64 MiB, or `None` if this process cannot mount, or if the calling test has passed in a process of its own.
    fn small() -> Option<Self> {
        // A child process of another test has all files open until it executes its program, and so keeps the space of deleted ones.
        if !is_alone() {
            run_this_test_alone();
            return None;
        }
        Self::new(&["-t", "tmpfs", "-o", "size=64m", "tmpfs"])
    }

    fn new(arguments: &[&str]) -> Option<Self> {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("mount");
        fs::create_dir(&path).expect("a directory");
        let mount = Command::new("mount").args(arguments).arg(&path).output();
        if mount.as_ref().is_ok_and(|output| output.status.success()) {
            return Some(Self { path, _dir: dir });
        }
        eprintln!("SKIPPED: cannot mount: {mount:?}");
        None
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = Command::new("umount")
            .arg("--lazy")
            .arg(&self.path)
            .status();
    }
}

fn options(reserve_bytes: u64) -> RocksOptions {
    RocksOptions {
        segment_bytes: 2 << 20,
        reserve: ReserveSize::Bytes(reserve_bytes),
        ..RocksOptions::default()
    }
}

/// Appends entries from `first` on until one is refused. Returns the error and the index of the refused entry.
fn append_until_refused(store: &RocksStore, first: u64) -> (StoreError, u64) {
    for index in first.. {
        if let Err(error) = append(store, 1, index, &vec![1; VALUE_BYTES]) {
            return (error, index);
        }
    }
    unreachable!("the disk is small")
}

fn assert_whole(store: &RocksStore, first: u64, end: u64) {
    for index in first..end {
        let found = store
            .get(Family::Log, &log_key(1, index))
            .expect("readable");
        assert_eq!(
            found.map(|value| value.len()),
            Some(VALUE_BYTES),
            "entry {index} of {first}..{end}"
        );
    }
}

fn trim(store: &RocksStore, end: u64) {
    let range = LogKey::between(ShardUid::from_bits(1), 0, end);
    let mut set = WriteSet::new();
    set.delete_range(Family::Log, range);
    set.put_critical(Family::Raft, b"purged", end.to_string());
    write(store, set);
    store.release().expect("released");
}

/// Counts refused write sets.
#[derive(Default)]
struct Refusals(AtomicU64);

impl StoreObserver for Refusals {
    fn group_committed(&self, _: &GroupCommitStats) {}

    fn write_refused(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn puts_that_are_not_admitted_are_counted() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let refusals = Arc::new(Refusals::default());
    let options = RocksOptions {
        observer: Some(refusals.clone()),
        ..options(u64::MAX)
    };
    let store = RocksStore::open(dir.path(), &options).expect("a new store");
    let refused = store.admits(1);
    assert!(
        matches!(refused, Err(StoreError::StorageLow { .. })),
        "{refused:?}"
    );
    assert_eq!(refusals.0.load(Ordering::Relaxed), 1);
}

#[test]
fn puts_below_the_reserve_are_refused_until_a_trim_frees_space() {
    let Some(disk) = Mount::small() else { return };
    let store = RocksStore::open(&disk.path, &options(24 * MIB)).expect("a new store");
    let mut first = 0;
    let mut end = 0;
    for _ in 0..3 {
        let (refusal, acknowledged) = append_until_refused(&store, end);
        assert!(refusal.is_retryable(), "{refusal}");
        // Checks the values in the error, because a flush may have freed space since.
        let StoreError::StorageLow {
            free_bytes,
            reserve_bytes,
        } = refusal
        else {
            panic!("{refusal}");
        };
        assert!(free_bytes < reserve_bytes, "{free_bytes} {reserve_bytes}");
        assert_whole(&store, first, acknowledged);
        first = acknowledged - 20;
        end = acknowledged;
        trim(&store, first);
        assert_eq!(store.usage().expect("readable").reserve, Reserve::Intact);
        store.admits(1).expect("there is free space again");
    }
    drop(store);
    let store = RocksStore::open(&disk.path, &options(24 * MIB)).expect("the same store");
    assert_whole(&store, first, end);
    assert_eq!(
        store
            .get(Family::Log, &log_key(1, first - 1))
            .expect("readable"),
        None
    );
}

#[test]
fn the_state_of_consumers_uses_a_part_of_the_reserve() {
    let Some(disk) = Mount::small() else { return };
    let store = RocksStore::open(&disk.path, &options(24 * MIB)).expect("a new store");
    let (_, first) = append_until_refused(&store, 0);
    let mut end = first;
    while store.admits_state(VALUE_BYTES).is_ok() {
        let mut set = WriteSet::new();
        set.put_critical(Family::Log, log_key(1, end), vec![1; VALUE_BYTES]);
        write(&store, set);
        end += 1;
    }
    assert!(end > first);
    assert!(store.usage().expect("readable").free_bytes > MIB);
    assert!(store.unwritable().is_none());
    trim(&store, end);
    assert_eq!(store.usage().expect("readable").reserve, Reserve::Intact);
    store
        .admits(1)
        .expect("the rest of the reserve was enough for a trim");
}

#[test]
fn a_disk_filled_by_other_files_loses_nothing_and_recovers() {
    let Some(disk) = Mount::small() else { return };
    let store = RocksStore::open(&disk.path, &options(0)).expect("a new store");
    let filler = disk.path.join("filler");
    fs::write(&filler, vec![0; 48 << 20]).expect("enough space");
    // Without a reserve, the disk really fills up: during a write to the log, a flush or a manifest update.
    let (failure, end) = append_until_refused(&store, 0);
    assert!(
        matches!(
            failure,
            StoreError::Disk {
                fault: DiskFault::NoSpace,
                ..
            }
        ),
        "{failure}"
    );
    assert!(failure.is_retryable());
    assert_whole(&store, 0, end);
    // A write that must not be refused waits for space.
    let (sender, receiver) = mpsc::channel();
    let mut set = WriteSet::new();
    set.put_critical(Family::Log, log_key(1, end), vec![1; VALUE_BYTES]);
    store.submit(
        set,
        Box::new(move |result| sender.send(result).expect("waited for")),
    );
    assert!(receiver.try_recv().is_err(), "the disk is full");
    fs::remove_file(&filler).expect("ours");
    receiver
        .recv()
        .expect("done is always called")
        .expect("written once there is space");
    append(&store, 1, end + 1, &vec![1; VALUE_BYTES]).expect("puts work again");
    assert_whole(&store, 0, end + 2);
    drop(store);
    let store = RocksStore::open(&disk.path, &options(0)).expect("the same store");
    assert_whole(&store, 0, end + 2);
}

/// An idle store writes an empty frame, which may need the next segment.
#[test]
fn a_disk_that_is_full_at_the_end_of_a_segment_recovers() {
    let Some(disk) = Mount::small() else { return };
    let store = RocksStore::open(&disk.path, &options(0)).expect("a new store");
    let filler = disk.path.join("filler");
    append(&store, 2, 0, b"keeps the first segment").expect("written");
    let set = entry(2, 1, &vec![1; 3 << 20]);
    let (sender, receiver) = mpsc::channel();
    let path = filler.clone();
    let fill = move |result| drop(sender.send((result, fs::write(path, vec![0; 64 << 20]))));
    store.submit(set, Box::new(fill));
    let (written, overflow) = receiver.recv().expect("done is always called");
    written.expect("enough space");
    overflow.expect_err("the disk is full");
    // The store is idle between these two.
    store.release().expect("nothing to release");
    store.release().expect("nothing to release");
    fs::remove_file(&filler).expect("ours");
    append(&store, 1, 0, &vec![1; VALUE_BYTES]).expect("puts work again");
}

#[test]
fn a_flush_that_found_the_disk_full_needs_less_space_than_a_memtable() {
    let Some(disk) = Mount::small() else { return };
    let store = Arc::new(RocksStore::open(&disk.path, &options(0)).expect("a new store"));
    for index in 0..30 {
        append(&*store, 1, index, &vec![1; VALUE_BYTES]).expect("written");
    }
    let filler = disk.path.join("filler");
    fs::write(&filler, vec![0; 64 << 20]).expect_err("the disk is full");
    let (sender, trimmed) = mpsc::channel();
    let trimming = Arc::clone(&store);
    thread::spawn(move || {
        trim(&trimming, 25);
        sender.send(())
    });
    let waited = trimmed.recv_timeout(Duration::from_secs(1));
    waited.expect_err("the flush has no space");
    fs::remove_file(&filler).expect("ours");
    let waited = trimmed.recv_timeout(Duration::from_mins(2));
    waited.expect("the flush is repeated");
    append(&*store, 1, 30, &vec![1; VALUE_BYTES]).expect("puts work again");
    assert_whole(&store, 25, 31);
}

#[test]
fn a_store_on_a_full_disk_can_be_closed_and_reopened() {
    let Some(disk) = Mount::small() else { return };
    let store = RocksStore::open(&disk.path, &options(0)).expect("a new store");
    let filler = disk.path.join("filler");
    fs::write(&filler, vec![0; 48 << 20]).expect("enough space");
    let (_, end) = append_until_refused(&store, 0);
    let (sender, receiver) = mpsc::channel();
    let mut set = WriteSet::new();
    set.put_critical(Family::Log, log_key(1, end), vec![1; VALUE_BYTES]);
    store.submit(
        set,
        Box::new(move |result| sender.send(result).expect("waited for")),
    );
    drop(store);
    // The write was not acknowledged, so it may or may not be present later.
    receiver
        .recv()
        .expect("done is always called")
        .expect_err("the disk is full");
    fs::remove_file(&filler).expect("ours");
    let store = RocksStore::open(&disk.path, &options(0)).expect("the same store");
    assert_whole(&store, 0, end);
}

#[test]
fn a_read_only_disk_gives_a_read_only_error() {
    let writable = tempfile::tempdir().expect("a temporary directory");
    drop(RocksStore::open(writable.path(), &options(0)).expect("a new store"));
    let Some(disk) = Mount::new(&["--bind", writable.path().to_str().expect("plain")]) else {
        return;
    };
    let remount = Command::new("mount")
        .args(["-o", "remount,bind,ro"])
        .arg(&disk.path)
        .status()
        .expect("mount");
    assert!(remount.success());
    Inspection::read_only(&disk.path, &options(0)).expect("a check writes nothing");
    let error = RocksStore::open(&disk.path, &options(0))
        .map(|_| ())
        .expect_err("read-only");
    assert!(
        matches!(
            error,
            StoreError::Disk {
                fault: DiskFault::ReadOnly,
                ..
            }
        ),
        "{error}"
    );
    assert!(!error.is_retryable());
    let missing = Path::new(&disk.path).join("new");
    let error = RocksStore::open(&missing, &options(0))
        .map(|_| ())
        .expect_err("read-only");
    assert!(
        matches!(
            error,
            StoreError::Disk {
                fault: DiskFault::ReadOnly,
                ..
            }
        ),
        "{error}"
    );
}

#[test]
fn a_store_without_a_free_byte_starts_and_trims_again_and_again() {
    let Some(disk) = Mount::small() else { return };
    let options = RocksOptions {
        segment_bytes: 4 << 20,
        ..options(16 * MIB)
    };
    let store = RocksStore::open(&disk.path, &options).expect("a new store");
    let (_, end) = append_until_refused(&store, 0);
    drop(store);
    for first in [end - 20, end - 10] {
        let filler = disk.path.join(format!("filler-{first}"));
        fs::write(&filler, vec![0; 64 << 20]).expect_err("the disk is full");
        let store = RocksStore::open(&disk.path, &options).expect("the ballast makes room");
        trim(&store, first);
        assert_whole(&store, first, end);
        fs::remove_file(&filler).expect("ours");
        store.release().expect("the ballast is back");
    }
}

#[test]
fn the_room_falls_with_each_entry_and_counts_the_segments_of_trimmed_ones() {
    let Some(disk) = Mount::small() else { return };
    let store = RocksStore::open(&disk.path, &options(24 * MIB)).expect("a new store");
    let room = || store.usage().expect("readable").room_bytes;
    let empty = room();
    let mut end = 0;
    while room() > 0 {
        let before = room();
        append(&store, 1, end, &vec![1; VALUE_BYTES]).expect("it is within the room");
        assert!(room().abs_diff(before) < MIB / 2, "{before} {}", room());
        end += 1;
    }
    trim(&store, end);
    assert!(room() > empty - 3 * MIB, "{empty} {}", room());
}

#[test]
fn an_erasure_may_use_the_reserve() {
    let Some(disk) = Mount::small() else { return };
    let store = RocksStore::open(&disk.path, &options(24 * MIB)).expect("a new store");
    append_until_refused(&store, 0);
    store.erase(&|| false).expect("the next segment fits");
}
