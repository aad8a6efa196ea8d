//! Starts after events whose order the commit thread leaves to the clock or to RocksDB.

use std::os::unix::fs::FileExt;
use std::path::Path;

use anabranch_domain::ShardUid;
use anabranch_store::Operation;
use anabranch_store::keys::LogKey;

use super::*;
use crate::RocksOptions;
use crate::segments::frame::FrameBuilder;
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
        let database = Database::open(&dir.join("rocks"), &RocksOptions::default());
        let database = Arc::new(database.expect("a database"));
        let files = Arc::new(SegmentFiles::open(&dir.join("log"), 16 << 10).expect("a log"));
        let opened = Index::open(database, &files.segments(), DIRECTORY);
        let (index, end, epoch) = opened.expect("replayed");
        let log = LogWriter::start(Arc::clone(&files), DIRECTORY, end, epoch + 1).expect("started");
        Self { files, index, log }
    }

    /// Writes without a sync.
    fn append(&mut self, index: u64, bytes: usize) -> Frame {
        let mut frame = FrameBuilder::new();
        frame.add(&Operation::Put {
            family: Family::Log,
            key: key(index).to_vec(),
            value: vec![1; bytes].into(),
        });
        let frame = self.log.append(frame).expect("written");
        let applied = self.index.apply(&frame, &OpenSegments::default());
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
    store.index.database.flush().expect("flushed");
    drop(store);
    let store = Started::new(dir.path());
    assert!((0..4).all(|index| store.has(index)));
    assert_eq!(store.index.unused(&store.files.segments()).next(), None);
}

/// With async durability, a power loss can destroy a frame and keep those after it. They must not come back when a new frame
/// ends where they start.
#[test]
fn frames_after_a_torn_one_never_come_back() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut store = Started::new(dir.path());
    let (torn, later) = (store.append(0, 104), store.append(1, 104));
    let segment = Arc::clone(&store.files.segments()[&0]);
    drop(store);
    let end = u64::from(torn.end().offset);
    segment.file.write_all_at(&[0], end - 1).expect("written");

    let mut store = Started::new(dir.path());
    // The start has written an empty frame.
    let new = store.append(0, 104 - FrameBuilder::new().len() as usize);
    assert_eq!(new.end(), torn.end());
    drop(store);
    // The next power loss keeps the old bytes behind the new frame.
    let old = later.pieces().collect::<Vec<_>>().concat();
    segment.file.write_all_at(&old, end).expect("written");
    let store = Started::new(dir.path());
    assert_eq!([store.has(0), store.has(1)], [true, false]);
}
