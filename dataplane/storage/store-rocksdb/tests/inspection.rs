//! A check and a refused start change nothing, whichever file is damaged. A repair is explicit.

use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use anabranch_domain::ShardUid;
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, Store, StoreError, WriteSet};
use anabranch_store_rocksdb::{Inspection, RocksStore};
use bytes::Bytes;
use rocksdb::{DB, Options};
use tempfile::TempDir;

use crate::support::{
    append, checksums, content, copy_dir, is_nightly, log_key, open, segments, small_segments,
    tables, write,
};

type Content = Vec<(Family, Vec<u8>, Bytes)>;

/// A store that has released segments, so that only RocksDB has its catalog. It was killed with changes that are only in the log.
struct Used {
    dir: TempDir,
    content: Content,
}

impl Used {
    fn new() -> Self {
        let [live, dir] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
        let mut store = open(live.path()).expect("a new store");
        for round in 0..4 {
            for shard in [2, 1] {
                for index in round * 14..(round + 1) * 14 {
                    append(&store, shard, index, &[7; 9_000]).expect("written");
                }
            }
            let mut set = WriteSet::new();
            set.delete_range(
                Family::Log,
                LogKey::between(ShardUid::from_bits(2), 0, round * 14),
            );
            set.put(Family::Raft, b"trimmed", round.to_string());
            set.put(Family::Catalog, format!("stream {round}"), "orders");
            write(&store, set);
            store.release().expect("released");
        }
        let mut set = WriteSet::new();
        set.put(Family::Catalog, "stream 0", "changed");
        write(&store, set);
        drop(store);
        store = open(live.path()).expect("the same store");
        let mut set = WriteSet::new();
        set.delete_range(Family::Log, LogKey::from(ShardUid::from_bits(1), 50));
        set.put(Family::Log, log_key(1, 50), "again");
        set.delete(Family::Catalog, "stream 1");
        set.put(Family::Catalog, "stream 9", "new");
        write(&store, set);
        copy_dir(live.path(), dir.path());
        remove_unused_tables(dir.path());
        let content = content(&store).expect("readable");
        Self { dir, content }
    }

    fn copy(&self) -> TempDir {
        let copy = tempfile::tempdir().expect("a temporary directory");
        copy_dir(self.dir.path(), copy.path());
        copy
    }

    fn entries(&self) -> Content {
        let entries = self.content.iter().filter(|it| it.0 == Family::Log);
        entries.cloned().collect()
    }
}

/// A compaction may have run during the copy. Its tables would make the tests depend on timing.
fn remove_unused_tables(dir: &Path) {
    let rocks = dir.join("rocks");
    let names = Family::ALL.map(Family::name).into_iter().chain(["default"]);
    let db = DB::open_cf_for_read_only(&Options::default(), &rocks, names, false);
    let used = db.expect("whole").live_files().expect("a list");
    for path in checksums(&rocks).into_keys() {
        let is_used = used.iter().any(|it| path.ends_with(&it.name[1..]));
        if !is_used && path.extension().is_some_and(|it| it == "sst") {
            fs::remove_file(path).expect("ours");
        }
    }
}

/// What a check finds.
#[derive(Debug)]
struct Checked {
    whole: Content,
    damaged: usize,
    has_damaged_files: bool,
}

fn check(dir: &Path) -> Result<Checked, StoreError> {
    let before = checksums(dir);
    let checked = Inspection::read_only(dir, &small_segments()).and_then(|mut inspection| {
        let mut whole = Vec::new();
        let mut damaged = 0;
        inspection.visit_entries(&mut |key, value| {
            match value {
                Ok(value) => whole.push((Family::Log, key.encode().to_vec(), value)),
                Err(_) => damaged += 1,
            }
            ControlFlow::Continue(())
        })?;
        whole.sort();
        let has_damaged_files = inspection.findings().iter().any(|it| it.is_damage);
        Ok(Checked {
            whole,
            damaged,
            has_damaged_files,
        })
    });
    assert_eq!(checksums(dir), before, "a check changes nothing");
    checked
}

fn start(dir: &Path) -> Result<RocksStore, StoreError> {
    // As after another process.
    fs::write(dir.join("LOCK"), "1\n").expect("written");
    let before = checksums(dir);
    open(dir).inspect_err(|error| assert_eq!(checksums(dir), before, "{error}"))
}

fn repair(dir: &Path) -> Result<Vec<String>, StoreError> {
    anabranch_store_rocksdb::repair(dir, &small_segments(), || panic!("the log has its end"))
}

fn refusal(dir: &Path) -> String {
    start(dir).err().expect("refused").to_string()
}

const DAMAGES: [&str; 4] = ["a wrong bit", "shortened", "empty", "missing"];

fn damage(file: &Path, how: &str) {
    let mut bytes = fs::read(file).expect("a file");
    // The first block of a table has its keys. Some later ones are never read.
    let is_table = file.extension().is_some_and(|it| it == "sst");
    let at = if is_table { 10 } else { bytes.len() / 8 };
    match how {
        "a wrong bit" => bytes
            .iter_mut()
            .skip(at)
            .take(1)
            .for_each(|byte| *byte ^= 1),
        "shortened" => bytes.truncate(at),
        "empty" => bytes.clear(),
        _ => return fs::remove_file(file).expect("ours"),
    }
    fs::write(file, bytes).expect("written");
}

fn manifest(dir: &Path) -> PathBuf {
    let current = fs::read_to_string(dir.join("rocks/CURRENT")).expect("the name of the manifest");
    dir.join("rocks").join(current.trim())
}

#[test]
fn a_check_finds_what_a_start_finds() {
    let used = Used::new();
    let checked = check(used.dir.path()).expect("whole");
    assert!(checked.whole == used.entries());
    assert_eq!((checked.damaged, checked.has_damaged_files), (0, false));
    let inspection = Inspection::read_only(used.dir.path(), &small_segments()).expect("whole");
    let (catalog, others) = inspection.catalog().expect("whole");
    let expected = used.content.iter().filter(|it| it.0 == Family::Catalog);
    assert!(content(&*catalog).expect("in memory").iter().eq(expected));
    assert_eq!(others, 5);
    assert!(refusal(used.dir.path()).ends_with("is in use by another process"));
    drop(inspection);
    let before = checksums(used.dir.path());
    let changes = repair(used.dir.path()).expect("whole");
    assert!(
        changes.is_empty() && checksums(used.dir.path()) == before,
        "{changes:?}"
    );
}

#[test]
fn no_damage_to_any_file_makes_a_check_or_a_refused_start_change_anything() {
    let used = Used::new();
    let files = checksums(used.dir.path())
        .into_keys()
        .filter(|it| it.is_file());
    let mut refused = 0;
    for (number, file) in files.enumerate() {
        let name = file.strip_prefix(used.dir.path()).expect("below it");
        let some = &DAMAGES[number % DAMAGES.len()..][..1];
        for how in if is_nightly() { &DAMAGES[..] } else { some } {
            let copy = used.copy();
            damage(&copy.path().join(name), how);
            let checked = check(copy.path());
            let Ok(store) = start(copy.path()) else {
                refused += 1;
                let is_reported = checked.map_or(true, |it| it.has_damaged_files);
                assert!(is_reported, "{name:?} {how}");
                continue;
            };
            let checked = checked.expect("a start has accepted it");
            match content(&store) {
                Ok(found) => assert!(found == used.content, "{name:?} {how}"),
                Err(_) => assert!(
                    checked.damaged > 0 || checked.has_damaged_files,
                    "{name:?} {how}"
                ),
            }
        }
    }
    assert!(refused > 3, "{refused}");
}

#[test]
fn a_check_reports_a_damaged_sync_receipt_and_a_repair_writes_it_again() {
    let used = Used::new();
    let dir = used.dir.path();
    damage(&dir.join("SYNCED"), "a wrong bit");
    assert!(check(dir).expect("readable").has_damaged_files);
    assert_eq!(repair(dir).expect("repaired").len(), 1);
    let checked = check(dir).expect("readable");
    assert!(!checked.has_damaged_files && checked.whole == used.entries());
}

#[test]
fn a_damaged_manifest_is_named_and_a_repair_builds_it_again() {
    let used = Used::new();
    for (is_current, how) in [false, true]
        .into_iter()
        .flat_map(|it| DAMAGES.map(|how| (it, how)))
    {
        let copy = used.copy();
        let dir = copy.path();
        let file = if is_current {
            dir.join("rocks/CURRENT")
        } else {
            manifest(dir)
        };
        damage(&file, how);
        let error = refusal(dir);
        assert!(error.contains(&*file.to_string_lossy()), "{how}: {error}");
        assert!(error.contains("anabranch check --repair"), "{how}: {error}");
        let old: Vec<_> = checksums(&dir.join("rocks")).into_values().collect();
        repair(dir).expect("the tables are whole");
        assert!(
            checksums(&dir.join("rocks.damaged-1"))
                .into_values()
                .eq(old)
        );
        let store = start(dir).expect("repaired");
        assert!(
            content(&store).expect("readable") == used.content,
            "{file:?} {how}"
        );
    }
}

#[test]
fn a_repair_that_would_lose_the_catalog_changes_nothing() {
    let used = Used::new();
    for how in DAMAGES {
        let copy = used.copy();
        for table in tables(copy.path(), Family::Catalog) {
            damage(&table, how);
        }
        damage(&manifest(copy.path()), "missing");
        let before = checksums(copy.path());
        repair(copy.path()).expect_err(how);
        assert_eq!(checksums(copy.path()), before, "{how}");
    }
}

#[test]
fn a_check_reports_a_damaged_index_and_a_repair_builds_it_again() {
    let used = Used::new();
    for how in DAMAGES {
        let copy = used.copy();
        damage(&tables(copy.path(), Family::Log)[0], how);
        let checked = check(copy.path()).expect(how);
        assert!(
            checked.has_damaged_files && checked.whole == used.entries(),
            "{how}"
        );
        assert_eq!(repair(copy.path()).expect(how).len(), 1);
        let checked = check(copy.path()).expect(how);
        assert!(
            !checked.has_damaged_files && checked.whole == used.entries(),
            "{how}"
        );
    }
}

#[test]
fn an_index_that_cannot_be_built_again_is_not_removed() {
    let used = Used::new();
    let dir = used.dir.path();
    damage(&segment_with_old_entries(&used), "missing");
    damage(&tables(dir, Family::Log)[0], "missing");
    assert!(refusal(dir).contains("no segment has this entry"));
}

/// A segment that no start replays.
fn segment_with_old_entries(used: &Used) -> PathBuf {
    let key = log_key(1, 7);
    let has_key = |path: &PathBuf| {
        fs::read(path)
            .expect("a segment")
            .windows(key.len())
            .any(|it| it == key)
    };
    segments(used.dir.path())
        .into_iter()
        .rfind(has_key)
        .expect("the entry")
}

#[test]
fn a_lost_old_segment_stops_the_start_until_a_repair_accepts_the_loss() {
    let used = Used::new();
    let segment = segment_with_old_entries(&used);
    let name = segment.strip_prefix(used.dir.path()).expect("below it");
    for how in ["empty", "missing"] {
        let copy = used.copy();
        let dir = copy.path();
        damage(&dir.join(name), how);
        assert!(refusal(dir).contains(&*name.to_string_lossy()), "{how}");
        let lost = check(dir).expect(how).damaged;
        assert!((1..=7).contains(&lost), "{lost}");
        repair(dir).expect(how);
        let checked = check(dir).expect(how);
        assert_eq!((checked.damaged, checked.has_damaged_files), (lost, false));
        let store = start(dir).expect("repaired");
        let read = store.get(Family::Log, &log_key(1, 7));
        assert!(matches!(read, Err(StoreError::Corrupt { .. })), "{how}");
        assert!(
            store
                .get(Family::Log, &log_key(1, 40))
                .expect("readable")
                .is_some()
        );
    }
}

#[test]
fn an_index_is_built_again_after_a_repair_has_filled_a_segment() {
    let used = Used::new();
    let segment = segment_with_old_entries(&used);
    let name = segment.strip_prefix(used.dir.path()).expect("below it");
    for how in ["shortened", "missing"] {
        let copy = used.copy();
        let dir = copy.path();
        damage(&dir.join(name), how);
        repair(dir).expect(how);
        let before = check(dir).expect(how);
        assert!(before.damaged > 0, "{how}");
        let is_unchanged = || {
            let after = check(dir).expect(how);
            after.whole == before.whole && after.damaged == before.damaged
        };
        damage(&tables(dir, Family::Log)[0], "missing");
        assert!(is_unchanged(), "{how}");
        drop(start(dir).expect(how));
        assert!(is_unchanged(), "{how}");
        // The intact file still helps.
        fs::copy(&segment, dir.join(name)).expect("copied");
        let store = start(dir).expect(how);
        assert!(content(&store).expect("readable") == used.content, "{how}");
    }
}

#[test]
fn segments_without_a_format_file_are_not_taken_for_a_new_directory() {
    let used = Used::new();
    let dir = used.dir.path();
    fs::remove_dir_all(dir.join("rocks")).expect("ours");
    assert!(refusal(dir).contains("segment 0 is missing"));
    fs::remove_file(dir.join("FORMAT")).expect("ours");
    assert!(refusal(dir).contains("no FORMAT file"));
}
