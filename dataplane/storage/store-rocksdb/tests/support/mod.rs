//! Shared test helpers: blocking writes, keys, and copies of a data directory as after a crash.

// Each test binary uses only some of them.
#![allow(dead_code)]

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc;

use anabranch_domain::ShardUid;
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, KeyRange, Order, Store, StoreError, WriteSet};
use anabranch_store_rocksdb::{RocksOptions, RocksStore};
use bytes::Bytes;
use rocksdb::{DB, Options};

pub(crate) fn is_nightly() -> bool {
    std::env::var_os("ANABRANCH_NIGHTLY").is_some()
}

/// Segments that are soon full.
pub(crate) fn small_segments() -> RocksOptions {
    RocksOptions {
        segment_bytes: 64 << 10,
        ..RocksOptions::default()
    }
}

pub(crate) fn open(dir: &Path) -> Result<RocksStore, StoreError> {
    RocksStore::open(dir, &small_segments())
}

/// The names of everything below `dir`, with the checksums of the files.
pub(crate) fn checksums(dir: &Path) -> BTreeMap<PathBuf, u32> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            found.extend(checksums(&path));
        }
        found.insert(
            path.clone(),
            crc32c::crc32c(&fs::read(path).unwrap_or_default()),
        );
    }
    found
}

/// Writes `set` and waits for the result.
pub(crate) fn try_write(store: &dyn Store, set: WriteSet) -> Result<(), StoreError> {
    let (sender, receiver) = mpsc::channel();
    store.submit(set, Box::new(move |result| drop(sender.send(result))));
    receiver.recv().expect("done is always called")
}

/// Writes `set`, which must succeed.
pub(crate) fn write(store: &dyn Store, set: WriteSet) {
    try_write(store, set).expect("written");
}

/// Writes `set`, and copies the data directory to `to` before the store writes anything else. So nothing in the copy says that
/// `set` was synced.
pub(crate) fn write_and_copy(store: &RocksStore, set: WriteSet, to: &Path) {
    let (sender, receiver) = mpsc::channel();
    let from = store.path().to_owned();
    let to = to.to_owned();
    let receipt = fs::read(from.join("SYNCED")).expect("readable");
    let done = move |result| {
        copy_dir(&from, &to);
        fs::write(to.join("SYNCED"), receipt).expect("written");
        drop(sender.send(result));
    };
    store.submit(set, Box::new(done));
    receiver.recv().expect("copied").expect("written");
}

/// The segments of the log under `dir`, in order.
pub(crate) fn segments(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir.join("log")).expect("the log");
    let mut files: Vec<_> = files.map(|file| file.expect("readable").path()).collect();
    files.sort();
    files
}

pub(crate) fn log_key(shard: u128, index: u64) -> [u8; LogKey::LEN] {
    LogKey::new(ShardUid::from_bits(shard), index).encode()
}

pub(crate) fn append(
    store: &dyn Store,
    shard: u128,
    index: u64,
    value: &[u8],
) -> Result<(), StoreError> {
    try_write(store, entry(shard, index, value))
}

/// A write set with one log entry.
pub(crate) fn entry(shard: u128, index: u64, value: &[u8]) -> WriteSet {
    let mut set = WriteSet::new();
    set.put(Family::Log, log_key(shard, index), value.to_vec());
    set
}

/// Everything in `store`.
pub(crate) fn content(store: &dyn Store) -> Result<Vec<(Family, Vec<u8>, Bytes)>, StoreError> {
    let mut content = Vec::new();
    for family in Family::ALL {
        let mut visit = |key: &[u8], value: Bytes| {
            content.push((family, key.to_vec(), value));
            ControlFlow::Continue(())
        };
        store.scan(family, &KeyRange::prefix([]), Order::Forward, &mut visit)?;
    }
    Ok(content)
}

/// The tables of RocksDB that have values of `family`. The store in `dir` must be closed.
pub(crate) fn tables(dir: &Path, family: Family) -> Vec<PathBuf> {
    let rocks = dir.join("rocks");
    let families = Family::ALL.map(Family::name).into_iter().chain(["default"]);
    let opened = DB::open_cf_for_read_only(&Options::default(), &rocks, families, false);
    let files = opened.expect("whole").live_files().expect("a list");
    let files = files
        .into_iter()
        .filter(|file| file.column_family_name == family.name());
    files
        .map(|file| rocks.join(file.name.trim_start_matches('/')))
        .collect()
}

/// Copies the files of `from`, which may belong to an open store, to the empty directory `to`, as a crash would leave
/// them. Starts again if a file changes during the copy. Otherwise the manifest might be from an earlier moment than
/// the log. `SYNCED` sorts before `log`, so its copy is never ahead of the log.
pub(crate) fn copy_dir(from: &Path, to: &Path) {
    while !try_copy(from, to) {
        fs::remove_dir_all(to).expect("ours");
    }
}

fn try_copy(from: &Path, to: &Path) -> bool {
    fs::create_dir_all(to).expect("a directory");
    let before = files(from);
    for (name, _) in &before {
        let source = from.join(name);
        let target = to.join(name);
        let is_copied = if source.is_dir() {
            try_copy(&source, &target)
        } else {
            fs::copy(&source, &target).is_ok()
        };
        if !is_copied {
            return false;
        }
    }
    files(from) == before
}

/// Names and sizes of the files in `dir`.
fn files(dir: &Path) -> BTreeSet<(OsString, u64)> {
    let length = |entry: &fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_file() => metadata.len(),
        _ => 0,
    };
    fs::read_dir(dir)
        .expect("a directory")
        .filter_map(Result::ok)
        .map(|entry| (entry.file_name(), length(&entry)))
        .collect()
}

const ALONE: &str = "ANABRANCH_TEST_ALONE";

/// Whether [`run_this_test_alone`] has started this process.
pub(crate) fn is_alone() -> bool {
    std::env::var_os(ALONE).is_some()
}

/// Runs the calling test in a process of its own, and fails unless it passes there.
pub(crate) fn run_this_test_alone() {
    let thread = std::thread::current();
    let test = thread.name().expect("the thread has the name of its test");
    let alone = Command::new(std::env::current_exe().expect("this binary"))
        .args(["--exact", test, "--nocapture"])
        .env(ALONE, "1")
        .output()
        .expect("a process");
    eprint!("{}", String::from_utf8_lossy(&alone.stderr));
    let report = String::from_utf8_lossy(&alone.stdout);
    assert!(report.contains("ok. 1 passed"), "{report}");
}
