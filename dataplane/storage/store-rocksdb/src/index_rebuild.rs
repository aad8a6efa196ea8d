//! Builds the index of the log again from the segments, when a table of it is damaged.
//!
//! Small values are only in RocksDB. If one of their tables is damaged too, only another replica has them.

use anabranch_store::{Family, StoreError};
use rocksdb::WriteBatch;
use tracing::info;

use crate::data_dir::DataDir;
use crate::filled::{Filled, Source};
use crate::index::{count_entries, position, ranges};
use crate::open::Database;
use crate::options::RocksOptions;
use crate::pointers::{self, Change};
use crate::segments::contents::{Contents, place};
use crate::segments::files::OpenSegments;
use crate::tuning::INDEX_BYTES_MAX;

/// Fails if [`rebuild`] would. Changes nothing.
pub(crate) fn check(
    database: &Database,
    segments: &OpenSegments,
    filled: &Filled,
    directory: u128,
    options: &RocksOptions,
) -> Result<(), StoreError> {
    let mut contents = Contents::default();
    let mut count = |source: Source<'_>| {
        match source {
            Source::Frame(frame) => count_entries(frame, &mut contents),
            // Only the presence of the entry is checked, so any size will do.
            Source::Kept { key, pointer } => contents.add(pointer.value.position.segment, key, 1),
        }
        options.check_cancelled()
    };
    filled.visit_log(segments, directory, position(database)?, &mut count)?;
    match ranges(database)?.and_then(|ranges| contents.missing(&ranges)) {
        None => Ok(()),
        entry => Err(StoreError::Corrupt {
            doing: "build the index again",
            family: Family::Log,
            entry,
            detail: "no segment has this entry".into(),
        }),
    }
}

/// Opens the database in `data_dir` with a new index. Call [`check`] first: the old index is removed.
pub(crate) fn rebuild(
    data_dir: &DataDir,
    segments: &OpenSegments,
    options: &RocksOptions,
) -> Result<Database, StoreError> {
    info!("building the index of the log again from its segments");
    let path = data_dir.rocks_path();
    // Mark the index as damaged until the rebuild is complete, so that a start after a crash rebuilds it again.
    Database::mark(&path)?;
    let database = Database::open_without_index(&path, options)?;
    let mut unflushed_bytes = 0;
    let apply = |changes| pointers::apply(&database, WriteBatch::default(), changes, |_| true);
    let mut add = |source: Source<'_>| {
        unflushed_bytes += apply(match source {
            Source::Frame(frame) => Change::all_of(frame, segments)?,
            Source::Kept { key, pointer } => vec![Change::Put(place(key), pointer)],
        })?;
        if unflushed_bytes >= INDEX_BYTES_MAX {
            unflushed_bytes = 0;
            database.flush()?;
        }
        options.check_cancelled()
    };
    let directory = data_dir.uid().to_bits();
    Filled::of(data_dir.path()).visit_log(segments, directory, position(&database)?, &mut add)?;
    if let Some(ranges) = ranges(&database)? {
        // Repeat the deletions, because some of them were recorded in segments that are already released.
        apply(ranges.others().iter().map(Change::delete).collect())?;
    }
    pointers::store_newest(&database)?;
    database.flush()?;
    Database::unmark(&path)?;
    Ok(database)
}
