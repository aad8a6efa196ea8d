//! A data directory has one owner process, one format and a permanent identity.

use std::fs;

use anabranch_store::{Family, Store, StoreError, WriteSet};
use anabranch_store_rocksdb::{FORMAT, RocksOptions, RocksStore, needs_migration};

use crate::support::{append, is_alone, run_this_test_alone};

fn open(dir: &std::path::Path) -> Result<RocksStore, StoreError> {
    RocksStore::open(dir, &RocksOptions::default())
}

fn refusal(dir: &std::path::Path) -> StoreError {
    open(dir).map(|_| ()).expect_err("refused")
}

#[test]
fn a_locked_directory_names_the_process_that_holds_it() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = open(dir.path()).expect("a new store");
    let error = refusal(dir.path());
    assert!(
        matches!(error, StoreError::Locked { pid: Some(pid), .. } if pid == std::process::id()),
        "{error}"
    );
    assert!(
        error
            .to_string()
            .ends_with(&format!("is in use by process {}", std::process::id())),
        "{error}"
    );
    drop(store);
    open(dir.path()).expect("no longer locked");
}

#[test]
fn each_data_directory_has_a_permanent_identity() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let other = tempfile::tempdir().expect("a temporary directory");
    let uid = open(dir.path()).expect("a new store").uid();
    assert_eq!(open(dir.path()).expect("the same store").uid(), uid);
    assert_ne!(open(other.path()).expect("a new store").uid(), uid);
}

#[test]
fn a_newer_format_is_refused_with_both_numbers() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    drop(open(dir.path()).expect("a new store"));
    let path = dir.path().join("FORMAT");
    let text = fs::read_to_string(&path).expect("a format file");
    fs::write(
        &path,
        text.replacen(&format!("data {FORMAT}"), "data 4294967295", 1),
    )
    .expect("written");
    let error = refusal(dir.path());
    assert!(
        matches!(
            error,
            StoreError::NewerFormat {
                found: u32::MAX,
                supported: FORMAT,
                ..
            }
        ),
        "{error}"
    );
}

#[test]
fn a_directory_of_format_1_without_a_database_is_migrated_and_keeps_its_identity() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("FORMAT");
    let uid = format!("{:032x}", 7);
    fs::write(&path, format!("anabranch data 1\nuid {uid}\n")).expect("written");
    assert!(needs_migration(dir.path()));
    let store = open(dir.path()).expect("migrated");
    assert_eq!(store.uid().to_bits(), 7);
    append(&store, 1, 1, b"value").expect("written");
    assert!(!needs_migration(dir.path()));
    let text = fs::read_to_string(&path).expect("a format file");
    assert_eq!(text, format!("anabranch data {FORMAT}\nuid {uid}\n"));
}

#[test]
fn a_damaged_or_missing_format_file_is_refused_and_not_replaced() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    drop(open(dir.path()).expect("a new store"));
    let path = dir.path().join("FORMAT");
    let text = fs::read_to_string(&path).expect("a format file");
    for damaged in [
        "",
        "hello",
        "anabranch data \n",
        "anabranch data 2\nuid 12\n",
        "anabranch data 2\n",
        "anabranch data 0\nuid 00000000000000000000000000000007\n",
    ] {
        fs::write(&path, damaged).expect("written");
        assert!(
            matches!(refusal(dir.path()), StoreError::NotADataDirectory { .. }),
            "{damaged:?}"
        );
        assert_eq!(fs::read_to_string(&path).expect("still there"), damaged);
    }
    fs::remove_file(&path).expect("removed");
    assert!(matches!(
        refusal(dir.path()),
        StoreError::NotADataDirectory { .. }
    ));
    fs::write(&path, text).expect("written");
    open(dir.path()).expect("valid again");
}

#[test]
fn an_incomplete_format_file_is_rewritten() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::write(dir.path().join("FORMAT.new"), "anabr").expect("written");
    let store = open(dir.path()).expect("a new store");
    append(&store, 1, 1, b"value").expect("written");
}

#[cfg(target_os = "linux")]
#[test]
fn opening_does_not_read_the_data() {
    // The counter of read bytes belongs to the process, so it would include what other tests read meanwhile.
    if !is_alone() {
        run_this_test_alone();
        return;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    let small = RocksOptions {
        segment_bytes: 1 << 20,
        ..RocksOptions::default()
    };
    let store = RocksStore::open(dir.path(), &small).expect("a new store");
    for index in 0..400 {
        append(&store, 1, index, &vec![1; 100_000]).expect("written");
    }
    drop(store);
    let before = bytes_read();
    drop(RocksStore::open(dir.path(), &small).expect("the same store"));
    let read = bytes_read() - before;
    assert!(read < 2_000_000, "{read} bytes read to open 40 MB");
}

/// Bytes that this process has read from the operating system.
#[cfg(target_os = "linux")]
fn bytes_read() -> u64 {
    let text = fs::read_to_string("/proc/self/io").expect("procfs");
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("rchar: "))
        .expect("a counter");
    line.parse().expect("bytes")
}

#[test]
fn a_callback_may_drop_the_last_reference_to_the_store() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let open = || RocksStore::open(dir.path(), &RocksOptions::default());
    let store = std::sync::Arc::new(open().expect("a new store"));
    let (store_dropped, wait_for_drop) = std::sync::mpsc::channel::<()>();
    let (closed, closing) = std::sync::mpsc::channel();
    let last_reference = store.clone();
    let mut set = WriteSet::new();
    set.put_critical(Family::Catalog, b"key", b"value".to_vec());
    store.submit(
        set,
        Box::new(move |written| {
            wait_for_drop.recv().expect("sent");
            drop(last_reference);
            closed.send(written).expect("received");
        }),
    );
    drop(store);
    store_dropped.send(()).expect("received");
    closing
        .recv()
        .expect("the callback ended")
        .expect("written");
    // The commit thread unlocks the directory shortly after its callback has ended.
    let reopened = std::iter::repeat_with(open)
        .take(10_000)
        .find_map(Result::ok);
    let value = reopened.expect("opened").get(Family::Catalog, b"key");
    assert_eq!(value.expect("read").as_deref(), Some(&b"value"[..]));
}
