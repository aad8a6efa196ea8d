//! Changes the pointers. Only one thread does so, and it may repeat a call that has failed.
//!
//! No two runs in RocksDB have the same entry, also between two writes. The functions return the bytes that RocksDB has got.

use std::ops::Range;

use anabranch_store::entry::HEADER_LEN;
use anabranch_store::{Family, KeyRange, Order, StoreError};
use bytes::Bytes;
use rocksdb::WriteBatch;

use super::lookup::stored_runs;
use super::newest::NewestRuns;
use super::run::{Pointer, PointerRun};
use crate::fault::io_error;
use crate::open::Database;
use crate::segments::contents::{Place, key, place};
use crate::segments::files::{OpenSegments, SegmentFiles};
use crate::segments::frame::{Frame, StoredOperation};

/// Puts wait while the newest runs are written to RocksDB, so this bounds a delay as well as memory.
const NEWEST_RUNS_MAX: usize = 4096;

pub(crate) enum Change {
    Put(Place, Pointer),
    Delete(Range<Place>),
}

impl Change {
    pub(crate) fn delete(range: &KeyRange) -> Self {
        Self::Delete(place(range.start())..place(range.end()))
    }

    /// What `frame` does to log entries. Their headers are read from `segments` if the frame does not have its values.
    pub(crate) fn all_of(frame: &Frame, segments: &OpenSegments) -> Result<Vec<Self>, StoreError> {
        let mut changes = Vec::with_capacity(frame.values.len());
        let mut in_memory = frame.values.iter();
        for operation in frame.operations() {
            let entry = match operation {
                StoredOperation::Put { .. } => in_memory.next(),
                _ => None,
            };
            if operation.family() != Family::Log {
                continue;
            }
            changes.push(match operation {
                StoredOperation::Put { key, value, .. } => {
                    // An entry is verified when it is read, and its header has a checksum of its own.
                    let header = if entry.is_none() && Pointer::needs_header(value) {
                        SegmentFiles::read(segments, value.position, HEADER_LEN)
                            .map_err(|error| io_error("read the log", &error))?
                    } else {
                        Bytes::new()
                    };
                    Self::Put(place(key), Pointer::new(value, entry.unwrap_or(&header)))
                }
                StoredOperation::Delete { key, .. } => {
                    let (shard, index) = place(key);
                    Self::Delete((shard, index)..(shard, index.saturating_add(1)))
                }
                StoredOperation::DeleteRange { start, end, .. } => {
                    Self::Delete(place(start)..place(end))
                }
            });
        }
        Ok(changes)
    }
}

/// Writes `batch` and makes `changes`, which readers see as one step. `may_replace` says whether RocksDB may have an entry or a
/// later one of its shard.
pub(crate) fn apply(
    database: &Database,
    mut batch: WriteBatch,
    changes: Vec<Change>,
    may_replace: impl Fn(Place) -> bool,
) -> Result<u64, StoreError> {
    let mut bytes = 0;
    if database.newest_runs.read().len() >= NEWEST_RUNS_MAX {
        bytes += store_newest(database)?;
    }
    add_deletions(&mut batch, database, &changes)?;
    // Nothing can fail after this write, so a frame is never visible in part.
    let mut newest = database.newest_runs.write();
    bytes += write(database, batch)?;
    for change in changes {
        match change {
            Change::Put(place, pointer) => newest.put(place, pointer, &may_replace),
            Change::Delete(range) if range.is_empty() => {}
            Change::Delete(range) => newest.delete(&range),
        }
    }
    Ok(bytes)
}

/// Moves the newest runs to RocksDB.
pub(crate) fn store_newest(database: &Database) -> Result<u64, StoreError> {
    let newest = database.newest_runs.read();
    let mut bytes = 0;
    let mut batch = WriteBatch::default();
    for run in newest.iter() {
        if run.may_replace {
            bytes += replace_stored(database, &run.pointers)?;
        } else {
            put(&mut batch, database, &run.pointers);
        }
    }
    bytes += write(database, batch)?;
    drop(newest);
    *database.newest_runs.write() = NewestRuns::default();
    Ok(bytes)
}

/// Writes `run` to RocksDB, in the place of the entries that have its keys.
pub(crate) fn replace_stored(database: &Database, run: &PointerRun) -> Result<u64, StoreError> {
    let range = run.places();
    let mut batch = WriteBatch::default();
    for old in stored_runs(database, range.clone(), Order::Forward) {
        let old = old?;
        if old.key() != run.key() {
            batch.delete_cf(database.family(Family::Log), old.key());
        }
        for part in old.without(&range) {
            put(&mut batch, database, &part);
        }
    }
    put(&mut batch, database, run);
    write(database, batch)
}

/// Reads only the runs at the two ends of each range, which may have entries outside it.
fn add_deletions(
    batch: &mut WriteBatch,
    database: &Database,
    changes: &[Change],
) -> Result<(), StoreError> {
    let ranges = changes.iter().filter_map(|change| match change {
        Change::Delete(range) if !range.is_empty() => Some(range),
        _ => None,
    });
    let mut left = NewestRuns::default();
    let ends = ranges.clone().flat_map(|range| [range.start, range.end]);
    for (shard, index) in ends.filter(|(_, index)| *index > 0) {
        let entry = (shard, index)..(shard, index.saturating_add(1));
        if let Some(run) = stored_runs(database, entry, Order::Forward).next() {
            left.insert(run?, true);
        }
    }
    for range in ranges {
        let [start, end] = [range.start, range.end].map(|(shard, index)| key(shard, index));
        batch.delete_range_cf(database.family(Family::Log), start, end);
        left.delete(range);
    }
    for run in left.iter() {
        put(batch, database, &run.pointers);
    }
    Ok(())
}

fn put(batch: &mut WriteBatch, database: &Database, run: &PointerRun) {
    batch.put_cf(database.family(Family::Log), run.key(), run.encode());
}

fn write(database: &Database, batch: WriteBatch) -> Result<u64, StoreError> {
    let bytes = batch.size_in_bytes() as u64;
    database.write(batch).map(|()| bytes)
}
