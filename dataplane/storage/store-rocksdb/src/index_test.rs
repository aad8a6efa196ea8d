//! Starts after events whose order the commit thread leaves to the clock or to RocksDB, and with the bytes of other releases.

use std::os::unix::fs::FileExt;
use std::path::Path;

use anabranch_domain::ShardUid;
use anabranch_store::Operation;
use anabranch_store::entry::HEADER_LEN;
use anabranch_store::keys::LogKey;

use super::*;
use crate::RocksOptions;
use crate::data_dir::Access;
use crate::pointers::PointerRun;
use crate::segments::files::SegmentFiles;
use crate::segments::frame::{FrameBuilder, HEADER_BYTES, Placement};
use crate::segments::golden_file::unchanged;
use crate::segments::writer::LogWriter;

const DIRECTORY: u128 = 7;

/// A store without its commit thread. Dropping it is a crash.
struct Started {
    files: Arc<SegmentFiles>,
    index: Index,
    log: LogWriter,
}

impl Started {
    fn new(dir: &Path) -> Self {
        Self::open(dir).expect("started")
    }

    fn open(dir: &Path) -> Result<Self, StoreError> {
        let options = RocksOptions {
            segment_bytes: 16 << 10,
            ..RocksOptions::default()
        };
        let database = Database::open(&dir.join("rocks"), &options)?;
        let files = Arc::new(SegmentFiles::open(
            &dir.join("log"),
            &options,
            Access::Write,
        )?);
        let replay = Replay::read(Some(&database), &files.segments(), DIRECTORY)?;
        let end = replay.end;
        let epoch = replay.epoch;
        let index = Index::open(database, &files.segments(), replay)?;
        let log = LogWriter::start(Arc::clone(&files), DIRECTORY, end, epoch + 1)?;
        Ok(Self { files, index, log })
    }

    fn database(&self) -> &Database {
        self.index.database().expect("open")
    }

    /// Writes without a sync.
    fn append(&mut self, index: u64, bytes: usize) -> Frame {
        let mut frame = FrameBuilder::new();
        frame.add(&Operation::Put {
            family: Family::Log,
            key: key(index)[..].into(),
            value: vec![1; bytes].into(),
        });
        let frame = self.log.append(frame).expect("written");
        let applied = self.index.apply(&frame);
        applied.expect("applied");
        frame
    }

    fn has(&self, index: u64) -> bool {
        let position = self.index.position_of(&key(index));
        position.expect("readable").is_some()
    }
}

fn key(index: u64) -> [u8; LogKey::LEN] {
    LogKey::new(ShardUid::from_bits(1), index).encode()
}

/// RocksDB flushes by itself when it recovers from a full disk.
#[test]
fn no_segment_with_entries_is_released_after_a_flush_by_rocksdb() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut store = Started::new(dir.path());
    store.append(0, 10_000);
    store.index.flush().expect("flushed");
    for index in 1..4 {
        store.append(index, 10_000);
    }
    store.database().flush().expect("flushed");
    drop(store);
    let store = Started::new(dir.path());
    assert!((0..4).all(|index| store.has(index)));
    assert_eq!(store.index.unused().next(), None);
}

/// With async durability, a power loss can destroy a frame and keep those after it. They must not come back when a new frame
/// ends where they start.
#[test]
fn frames_after_a_torn_one_never_come_back() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut store = Started::new(dir.path());
    let torn = store.append(0, 104);
    let later = store.append(1, 104);
    let segment = Arc::clone(store.files.segments().get(0).expect("a segment"));
    drop(store);
    let end = u64::from(torn.end().offset);
    segment
        .file()
        .expect("open")
        .write_all_at(&[0], end - 1)
        .expect("written");

    let mut store = Started::new(dir.path());
    // The start has written an empty frame.
    let new = store.append(0, 104 - FrameBuilder::new().len() as usize);
    assert_eq!(new.end(), torn.end());
    drop(store);
    // The next power loss keeps the old bytes behind the new frame.
    let old = later.pieces().collect::<Vec<_>>().concat();
    segment
        .file()
        .expect("open")
        .write_all_at(&old, end)
        .expect("written");
    let store = Started::new(dir.path());
    assert_eq!([store.has(0), store.has(1)], [true, false]);
}

/// The text of the error of a start that finds bytes of another release.
fn unknown_format(dir: &Path) -> String {
    match Started::open(dir).err() {
        Some(error @ StoreError::UnknownFormat { .. }) => error.to_string(),
        other => panic!("the start ended with {other:?}"),
    }
}

/// The frame is the last one and is not synced, so that a damaged one would be cut off.
#[test]
fn an_unknown_operation_stops_the_start_and_stays_in_the_log() {
    for (at, byte, named) in [
        (0, 4, "unknown operation kind 4"),
        (0, 0, "unknown operation kind 0"),
        (1, 9, "unknown column family 9"),
        (2, 1, "an operation does not fit into the frame"),
    ] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut store = Started::new(dir.path());
        store.append(0, 100);
        let last = store.append(1, 100);
        let segment = Arc::clone(store.files.segments().get(0).expect("a segment"));
        drop(store);
        let mut newer = last.bytes.clone();
        newer[HEADER_BYTES + at] = byte;
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&DIRECTORY.to_be_bytes()), &newer[4..]);
        newer[..4].copy_from_slice(&checksum.to_be_bytes());
        let offset = last.placement.position.offset;
        segment
            .file()
            .expect("open")
            .write_all_at(&newer, offset.into())
            .expect("written");

        let error = unknown_format(dir.path());
        assert!(
            error.starts_with(&format!("the frame in segment 0 at byte {offset} ")),
            "{error}"
        );
        assert!(error.contains(named), "{error}");
        assert_eq!(segment.read(offset, newer.len()).expect("readable"), newer);

        segment
            .file()
            .expect("open")
            .write_all_at(&last.bytes, offset.into())
            .expect("written");
        let store = Started::new(dir.path());
        assert!(store.has(0) && store.has(1));
    }
}

/// A flushed store with a large entry in each of two segments, and a small one.
fn flushed(dir: &Path) -> Started {
    let mut store = Started::new(dir);
    for (index, bytes) in [(0, 10_000), (1, 10_000), (2, 5)] {
        store.append(index, bytes);
    }
    store.log.sync().expect("synced");
    store.index.flush().expect("flushed");
    store
}

fn put_and_flush(store: &Started, key: &[u8], value: &[u8]) {
    let mut batch = WriteBatch::default();
    batch.put(key, value);
    store.database().write(batch).expect("written");
    store.database().flush().expect("flushed");
}

#[test]
fn the_index_has_its_golden_bytes() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = flushed(dir.path());
    let database = store.database();
    for (name, key) in [
        ("index-end", &b"end"[..]),
        ("index-position", b"position"),
        ("index-ranges", b"ranges"),
        ("index-summary", &[0; 8]),
        ("index-gaps", b"gaps\0\0\0\0\0\0\0\0"),
    ] {
        unchanged(
            name,
            &database
                .get_default(key)
                .expect("readable")
                .expect("stored"),
        );
    }
    let stored = database.get(Family::Log, &key(2)).expect("readable");
    let golden = unchanged("index-pointer-run", &stored.expect("stored"));
    let run = PointerRun::decode(&key(2), &golden).expect("a run");
    // Releases before 0.7 have stored these runs of one entry.
    for (name, index, len, header) in [
        ("index-pointer-large", 1, 10_000, Some([1; HEADER_LEN])),
        ("index-pointer-small", 2, 5, None),
    ] {
        let (place, pointer) = run.entry(index);
        assert_eq!(
            (pointer.value.position.segment, pointer.value.len),
            (1, len)
        );
        assert_eq!(pointer.header.as_deref(), header.as_ref());
        let single = PointerRun::new(place, pointer);
        let golden = unchanged(name, &single.encode());
        assert_eq!(PointerRun::decode(&key(index), &golden), Some(single));
    }
    drop(store);
    let store = Started::new(dir.path());
    assert!((0..3).all(|index| store.has(index)));
    assert_eq!(store.index.contents.occupancy.used(1).next(), Some(0));
}

#[test]
fn an_index_value_of_another_length_stops_the_start() {
    for (key, len, named) in [
        (END, 11, "`end`"),
        (POSITION, 0, "`position`"),
        (POSITION, 13, "`position`"),
        (RANGES, 33, "`ranges`"),
        (&[0; 8], 39, "the summary of segment 0"),
    ] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        put_and_flush(&flushed(dir.path()), key, &vec![0; len]);
        let error = unknown_format(dir.path());
        assert!(
            error.contains(named) && error.contains(&format!("{len} bytes")),
            "{error}"
        );
    }
}

#[test]
fn an_unknown_key_of_the_index_is_kept() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    put_and_flush(&flushed(dir.path()), b"archived", b"1");
    let mut store = Started::new(dir.path());
    store.index.flush().expect("flushed");
    let kept = store.database().get_default(b"archived").expect("readable");
    assert_eq!(kept.as_deref(), Some(&b"1"[..]));
}

#[test]
fn a_read_that_outlasts_the_deadline_leaves_the_index_open() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut store = Started::new(dir.path());
    let reader = Arc::clone(store.index.database().expect("open"));
    assert!(!store.index.close(Instant::now() + READER_POLL_INTERVAL));
    store.append(0, 1);
    assert!(store.has(0));
    drop(reader);
    assert!(store.index.close(Instant::now()));
    assert!(store.index.database().is_err());
}

/// Writes 1,200 entries to segment 1, replaces segment 3 by a copy of them, and relocates the first ones.
fn half_relocated(dir: &Path) -> Started {
    let entries = || {
        let mut frame = FrameBuilder::new();
        for index in 0..1_200 {
            frame.put(
                Family::Log,
                &key(index),
                "entry".into(),
                crc32c::crc32c(b"entry"),
            );
        }
        frame
    };
    let mut store = Started::new(dir);
    let original = store.log.append(entries()).expect("written");
    store.index.apply(&original).expect("applied");
    let reserved = store.log.reserve_segment().expect("reserved");
    store.index.reserve();
    store.append(1_199, 1);
    store.log.sync().expect("synced");
    let copy = entries().finish(DIRECTORY, reserved);
    let replacement = store.files.create_replacement(3, 0).expect("created");
    let mut writer = store
        .files
        .replacement_writer(&replacement)
        .expect("opened");
    let end = FrameBuilder::new().finish(
        DIRECTORY,
        Placement {
            position: copy.end(),
            synced: copy.end(),
            ..reserved
        },
    );
    writer
        .write(0, copy.pieces().chain(end.pieces()))
        .expect("written");
    store.files.replace(&replacement).expect("replaced");
    let mut relocation = Relocation::new(3);
    relocation.add(&copy, &[1; 1_200]);
    store.index.start_relocation(relocation, vec![1]);
    store.index.relocate(1).expect("relocated");
    assert!(store.index.is_relocating());
    store
}

#[test]
fn a_relocation_is_complete_after_a_flush_amid_it_and_a_crash() {
    let flushes: [fn(&mut Started); 3] = [
        |_| (),
        |store| store.database().flush().expect("flushed"),
        |store| store.index.flush().expect("flushed"),
    ];
    for flush in flushes {
        let dir = tempfile::tempdir().expect("a temporary directory");
        flush(&mut half_relocated(dir.path()));
        let store = Started::new(dir.path());
        for index in 0..1_200 {
            let expected = Some(if index == 1_199 { 4 } else { 3 });
            let position = store.index.position_of(&key(index)).expect("readable");
            assert_eq!(position.map(|it| it.segment), expected);
            assert_eq!(store.index.contents.segment_of(&key(index)), expected);
        }
        assert_eq!(store.index.unused().collect::<Vec<_>>(), [0, 1, 2]);
    }
}

#[test]
fn a_checkpoint_makes_a_reservation_void() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut store = Started::new(dir.path());
    store.index.reserve();
    store.index.start_flush(false).expect("started");
    assert!(!store.index.is_reserved());
}

#[test]
fn a_regrouped_segment_without_its_end_is_damage() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let segments = half_relocated(dir.path()).files.segments();
    let file = segments.get(3).expect("regrouped").file().expect("open");
    file.set_len(HEADER_BYTES as u64 + 1_200 * 45).expect("cut");
    let error = Started::open(dir.path()).err().expect("rejected");
    assert!(
        error.to_string().contains("segment 3 is damaged"),
        "{error}"
    );
}
