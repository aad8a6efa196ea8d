//! Maintains the index in RocksDB, which maps each log entry to its place in a segment. The small values of the other column
//! families are stored in RocksDB itself.
//!
//! RocksDB writes no log of its own. It flushes all families together, with the position of the log up to which they have
//! everything. A start replays the frames after it.
//!
//! ```text
//! log        runs of pointers, see `pointers`
//! default    "end": segment u64 ‖ offset u32, the end of the last frame
//!            "position": the same when the store last started a flush. RocksDB also flushes by itself, after a full disk
//!            "ranges": the first and the last entry of each shard at "position"
//!            number of a full segment u64: which entries it has
//!            "gaps" ‖ number of a full segment u64: how scattered they are, u64. It may be missing
//! ```
//!
//! The index has the version of the data directory. A value of another length stops the start. Other keys are kept.

mod relocation;

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anabranch_store::{Family, KeyRange, StoreError};
use rocksdb::WriteBatch;

pub(crate) use self::relocation::Relocation;
use crate::open::Database;
use crate::pointers::{self, Change};
use crate::segments::contents::{Contents, Remains, ShardRanges};
use crate::segments::files::OpenSegments;
use crate::segments::frame::{Frame, LogPosition, StoredOperation, u32_at, u64_at};
use crate::segments::reader::{check_present, damage, read_tail, read_value};

const END: &[u8] = b"end";
const POSITION: &[u8] = b"position";
const RANGES: &[u8] = b"ranges";
const GAPS: &[u8] = b"gaps";

/// How often closing looks whether the readers are done.
const READER_POLL_INTERVAL: Duration = Duration::from_millis(1);

pub(crate) const POSITION_BYTES: usize = 12;

/// Segments with deleted entries.
pub(crate) struct Deleted {
    /// Those without any other entries.
    pub(crate) unused: Vec<u64>,
    pub(crate) sparse: Vec<Remains>,
}

/// Applies frames to RocksDB, when they are written and after a start.
pub(crate) struct Index {
    /// `None` once it is closed.
    database: Option<Arc<Database>>,
    pub(crate) contents: Contents,
    /// The end of the last frame.
    end: LogPosition,
    /// What RocksDB has in memory.
    pub(crate) unflushed_bytes: u64,
    regrouping: Option<Regrouping>,
}

/// A start replays nothing before a checkpoint, so no segment may change behind one. A checkpoint therefore makes a reservation
/// void, and completes a relocation. Opening the index again has the same effects.
enum Regrouping {
    /// A segment after the last checkpoint may be replaced.
    Reserved,
    /// It was replaced.
    Relocating(Box<Relocation>),
}

/// The part of the log that is not in RocksDB's tables yet, and must be replayed.
pub(crate) struct Replay {
    /// The log position up to which the index is flushed.
    pub(crate) flushed: LogPosition,
    /// As of `flushed`.
    contents: Contents,
    /// From `flushed` on.
    pub(crate) frames: Vec<Frame>,
    /// Where the log continues.
    pub(crate) end: LogPosition,
    /// The epoch of the last frame.
    pub(crate) epoch: u32,
}

impl Replay {
    /// Changes nothing. Without a `database`, the whole log is replayed.
    pub(crate) fn read(
        database: Option<&Database>,
        segments: &OpenSegments,
        directory: u128,
    ) -> Result<Self, StoreError> {
        let stored = |key| {
            database.map_or(Ok(LogPosition::default()), |database| {
                stored_position(database, key)
            })
        };
        let flushed = stored(POSITION)?;
        let known_end = flushed.max(stored(END)?);
        check_present(segments, flushed.segment, known_end)?;
        let mut tail = read_tail(segments, directory, flushed.segment, known_end)?;
        if tail.end < known_end {
            return Err(damage(tail.end));
        }
        let count = tail
            .frames
            .partition_point(|frame| frame.placement.position < flushed);
        let frames = tail.frames.split_off(count);
        let mut flushed_contents = Contents::default();
        if let Some(database) = database {
            flushed_contents = contents(database, flushed.segment)?;
            for frame in &tail.frames {
                count_entries(frame, &mut flushed_contents);
            }
            if let Some(ranges) = ranges(database)? {
                flushed_contents.keep(&ranges);
            }
        }
        Ok(Self {
            flushed,
            contents: flushed_contents,
            frames,
            end: tail.end,
            epoch: tail.epoch,
        })
    }

    /// Which entries each segment has at the end of the log.
    pub(crate) fn final_contents(&self) -> Contents {
        let mut contents = self.contents.clone();
        for frame in &self.frames {
            count_entries(frame, &mut contents);
        }
        contents
    }
}

impl Index {
    /// Replays the log.
    pub(crate) fn open(
        database: Database,
        segments: &OpenSegments,
        replay: Replay,
    ) -> Result<Self, StoreError> {
        let mut index = Self {
            database: Some(Arc::new(database)),
            contents: replay.contents,
            end: replay.flushed,
            unflushed_bytes: 0,
            regrouping: None,
        };
        for number in segments.numbers() {
            index.contents.occupancy.register(number);
        }
        for frame in &replay.frames {
            // If RocksDB has flushed by itself, it has entries of which `contents` does not know yet.
            index.apply_from(frame, segments, true)?;
        }
        Ok(index)
    }

    pub(crate) fn database(&self) -> Result<&Arc<Database>, StoreError> {
        self.database.as_ref().ok_or(StoreError::Closed)
    }

    /// Closes RocksDB without a flush, when the reads that have begun are done. No other read may begin. Returns false, and
    /// leaves it open, if a read lasts until `deadline`.
    pub(crate) fn close(&mut self, deadline: Instant) -> bool {
        while let Some(shared) = self.database.take() {
            self.database = Arc::try_unwrap(shared).err();
            if Instant::now() >= deadline {
                break;
            }
            thread::sleep(READER_POLL_INTERVAL);
        }
        self.database.is_none()
    }

    /// Puts what a new frame changes into memory.
    pub(crate) fn apply(&mut self, frame: &Frame) -> Result<(), StoreError> {
        self.apply_from(frame, &OpenSegments::default(), false)
    }

    /// The values are read from `segments` if the frame does not have them.
    fn apply_from(
        &mut self,
        frame: &Frame,
        segments: &OpenSegments,
        is_replay: bool,
    ) -> Result<(), StoreError> {
        let database = self.database.as_ref().ok_or(StoreError::Closed)?;
        let mut batch = WriteBatch::default();
        if frame.placement.position.segment != self.end.segment {
            self.unflushed_bytes += pointers::store_newest(database)?;
            put_summary(&mut batch, &self.contents, self.end.segment);
        }
        add_small_values(&mut batch, database, frame, segments)?;
        batch.put(END, encode_position(frame.end()));
        let changes = Change::all_of(frame, segments)?;
        let may_replace = |place| is_replay || self.contents.reaches(place);
        self.unflushed_bytes += pointers::apply(database, batch, changes, may_replace)?;
        for ended in self.end.segment..frame.end().segment {
            self.contents.occupancy.register(ended);
        }
        self.end = frame.end();
        count_entries(frame, &mut self.contents);
        Ok(())
    }

    /// Where the log entry under `key` is.
    pub(crate) fn position_of(&self, key: &[u8]) -> Result<Option<LogPosition>, StoreError> {
        Ok(pointers::find(self.database()?, key)?.map(|pointer| pointer.value.position))
    }

    /// The segment of the last frame.
    pub(crate) fn open_segment(&self) -> u64 {
        self.end.segment
    }

    /// The live entries of a full segment.
    pub(crate) fn remains(&self, segment: u64) -> Result<Remains, StoreError> {
        let summary = self.database()?.get_default(&segment.to_be_bytes())?;
        Ok(self.contents.remains(segment, &summary.unwrap_or_default()))
    }

    pub(crate) fn is_regrouping(&self) -> bool {
        self.regrouping.is_some()
    }

    pub(crate) fn is_reserved(&self) -> bool {
        matches!(self.regrouping, Some(Regrouping::Reserved))
    }

    pub(crate) fn is_relocating(&self) -> bool {
        matches!(self.regrouping, Some(Regrouping::Relocating(_)))
    }

    /// Call it when the log has reserved a segment.
    pub(crate) fn reserve(&mut self) {
        assert!(!self.is_regrouping(), "one segment is regrouped at a time");
        self.regrouping = Some(Regrouping::Reserved);
    }

    pub(crate) fn cancel_reservation(&mut self) {
        if self.is_reserved() {
            self.regrouping = None;
        }
    }

    /// Call it when the reserved segment was replaced by one with the entries of `sources`.
    pub(crate) fn start_relocation(&mut self, mut relocation: Relocation, sources: Vec<u64>) {
        assert!(
            self.is_reserved(),
            "a segment has changed behind a checkpoint"
        );
        self.contents.occupancy.clear_gaps(&sources);
        relocation.sources = sources;
        self.regrouping = Some(Regrouping::Relocating(Box::new(relocation)));
    }

    /// Continues the relocation, if there is one, with about `entries` entries.
    pub(crate) fn relocate(&mut self, entries: usize) -> Result<(), StoreError> {
        if let Some(Regrouping::Relocating(relocation)) = &mut self.regrouping {
            let database = self.database.as_ref().ok_or(StoreError::Closed)?;
            self.unflushed_bytes += relocation.step(database, &mut self.contents, entries)?;
            if relocation.is_done() {
                self.regrouping = None;
            }
        }
        Ok(())
    }

    fn unused(&self) -> impl Iterator<Item = u64> {
        self.contents.occupancy.unused(self.end.segment)
    }

    /// Whether a flush would release much disk space.
    pub(crate) fn has_much_garbage(&self) -> bool {
        let reserved = usize::from(self.is_reserved());
        self.unused().nth(reserved).is_some()
            || self.contents.occupancy.has_much_garbage(self.end.segment)
    }

    /// Starts to flush the memtables. The log must be synced. Returns the segments with deleted entries. Nothing needs these
    /// entries once the flush is done.
    pub(crate) fn start_flush(&mut self, with_sparse: bool) -> Result<Deleted, StoreError> {
        let mut batch = self.checkpoint()?;
        let unused: Vec<u64> = self.unused().collect();
        for number in &unused {
            batch.delete(number.to_be_bytes());
            batch.delete(gaps_key(*number));
        }
        self.database()?.write(batch)?;
        self.database()?.start_flush()?;
        for number in &unused {
            self.contents.occupancy.forget(*number);
        }
        self.unflushed_bytes = 0;
        let sparse = if with_sparse {
            self.contents.sparse(self.end.segment)
        } else {
            Vec::new()
        };
        Ok(Deleted { unused, sparse })
    }

    /// Writes everything in memory to tables, so that the next start has no log to replay.
    pub(crate) fn flush(&mut self) -> Result<(), StoreError> {
        let batch = self.checkpoint()?;
        self.database()?.write(batch)?;
        self.database()?.flush()
    }

    /// What a start needs to replay the log from here on.
    fn checkpoint(&mut self) -> Result<WriteBatch, StoreError> {
        self.cancel_reservation();
        self.relocate(usize::MAX)?;
        pointers::store_newest(self.database()?)?;
        let mut batch = WriteBatch::default();
        batch.put(POSITION, encode_position(self.end));
        batch.put(RANGES, self.contents.ranges().encode());
        Ok(batch)
    }
}

/// Adds what a start needs to know about `segment`, which is the last one in `contents`.
fn put_summary(batch: &mut WriteBatch, contents: &Contents, segment: u64) {
    batch.put(segment.to_be_bytes(), contents.encode(segment));
    batch.put(
        gaps_key(segment),
        contents.occupancy.of(segment).gaps.to_be_bytes(),
    );
}

fn gaps_key(segment: u64) -> Vec<u8> {
    [GAPS, &segment.to_be_bytes()].concat()
}

/// Adds what `frame` changes besides log entries.
fn add_small_values(
    batch: &mut WriteBatch,
    database: &Database,
    frame: &Frame,
    segments: &OpenSegments,
) -> Result<(), StoreError> {
    let mut in_memory = frame.values.iter();
    for operation in frame.operations() {
        match operation {
            StoredOperation::Put { family, key, value } => match in_memory.next() {
                _ if family == Family::Log => {}
                Some(value) => batch.put_cf(database.family(family), key, value),
                None => {
                    let value = read_value(segments, family, key, value)?;
                    batch.put_cf(database.family(family), key, value);
                }
            },
            _ if operation.family() == Family::Log => {}
            StoredOperation::Delete { family, key } => {
                batch.delete_cf(database.family(family), key);
            }
            StoredOperation::DeleteRange { family, start, end } => {
                batch.delete_range_cf(database.family(family), start, end);
            }
        }
    }
    Ok(())
}

/// Keeps `contents` current.
pub(crate) fn count_entries(frame: &Frame, contents: &mut Contents) {
    contents.begin_frame();
    for operation in frame.operations() {
        match operation {
            StoredOperation::Put {
                family: Family::Log,
                key,
                value,
            } => {
                // Also an empty entry uses its segment.
                let bytes = key.len() as u64 + u64::from(value.len);
                contents.add(value.position.segment, key, bytes.max(1));
            }
            StoredOperation::Delete {
                family: Family::Log,
                key,
            } => contents.delete(key),
            StoredOperation::DeleteRange {
                family: Family::Log,
                start,
                end,
            } => contents.delete_range(&KeyRange::new(start, end)),
            _ => {}
        }
    }
}

pub(crate) fn encode_position(position: LogPosition) -> [u8; POSITION_BYTES] {
    let mut bytes = [0; POSITION_BYTES];
    bytes[..8].copy_from_slice(&position.segment.to_be_bytes());
    bytes[8..].copy_from_slice(&position.offset.to_be_bytes());
    bytes
}

pub(crate) fn decode_position(bytes: &[u8]) -> Option<LogPosition> {
    let bytes: &[u8; POSITION_BYTES] = bytes.try_into().ok()?;
    Some(LogPosition {
        segment: u64_at(bytes, 0),
        offset: u32_at(bytes, 8),
    })
}

/// The log position up to which the index is flushed.
pub(crate) fn position(database: &Database) -> Result<LogPosition, StoreError> {
    stored_position(database, POSITION)
}

fn stored_position(database: &Database, key: &[u8]) -> Result<LogPosition, StoreError> {
    let Some(stored) = database.get_default(key)? else {
        return Ok(LogPosition::default());
    };
    decode_position(&stored)
        .ok_or_else(|| unknown(&format!("the value `{}`", key.escape_ascii()), &stored))
}

/// RocksDB has verified the checksum of `stored`, so another release wrote it.
fn unknown(name: &str, stored: &[u8]) -> StoreError {
    StoreError::UnknownFormat {
        what: format!("{name} in the index").into(),
        detail: format!("unexpected length of {} bytes", stored.len()).into(),
    }
}

/// Which entries the shards have, as of [`position`]. `None` before the first flush.
pub(crate) fn ranges(database: &Database) -> Result<Option<ShardRanges>, StoreError> {
    let stored = database.get_default(RANGES)?;
    let decode = |stored: Vec<u8>| {
        ShardRanges::decode(&stored).ok_or_else(|| unknown("the value `ranges`", &stored))
    };
    stored.map(decode).transpose()
}

/// Restores which entries each segment before `end` had when it was full.
fn contents(database: &Database, end: u64) -> Result<Contents, StoreError> {
    let mut contents = Contents::default();
    let mut failure = None;
    let decode = |bytes: &[u8]| bytes.try_into().map(u64::from_be_bytes).ok();
    // `POSITION` is 8 bytes long too, but as a number it is far beyond `end`.
    let segment = |bytes: &[u8]| decode(bytes).filter(|number| *number < end);
    database.scan_default(&mut |key, value| {
        if let Some(number) = segment(key)
            && !contents.restore(number, value)
        {
            failure = Some(unknown(&format!("the summary of segment {number}"), value));
        }
        // These keys come after all summaries. One without a summary counts as an unused segment, and is deleted.
        if let Some(number) = key.strip_prefix(GAPS).and_then(segment)
            && let Some(gaps) = decode(value)
        {
            contents.occupancy.update(number, |usage| usage.gaps = gaps);
        }
    })?;
    failure.map_or(Ok(contents), Err)
}

#[cfg(test)]
#[path = "index_test.rs"]
mod index_test;
