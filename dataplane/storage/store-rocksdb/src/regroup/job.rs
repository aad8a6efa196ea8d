//! Writes the live entries of some segments, sorted by shard, to the file that will replace a reserved segment. Runs on a thread
//! of its own.

use std::io;
use std::sync::Arc;

use anabranch_store::{Family, Order, Reserve, StoreError, failpoints};

use super::pace::Pace;
use super::recent::SourceEntry;
use crate::fault::{io_error, sync_error};
use crate::index::Relocation;
use crate::pointers;
use crate::segments::contents::{Remains, key, place};
use crate::segments::files::{OpenSegments, PREFETCH_BYTES, Replacement, SegmentFiles};
use crate::segments::frame::{FrameBuilder, LogPosition, Placement};
use crate::segments::reader::read_value;
use crate::shared_database::SharedDatabase;

/// A put waits for at most one write of about this size.
const FRAME_BYTES: u32 = 1 << 20;
/// What a frame needs for an entry besides its value.
const ENTRY_HEAD_BYTES: u32 = 40;

/// Fail-points.
const BEFORE_FRAME: &str = "store-regroup-before-frame";
const BEFORE_SYNC: &str = "store-regroup-before-sync";

/// A segment whose entries are regrouped.
pub(super) struct Source {
    /// Its live entries at the time of the reservation.
    pub(super) remains: Remains,
    /// All that was written to it, if that is still in memory.
    pub(super) written: Option<Vec<SourceEntry>>,
}

/// The result of a job.
pub(super) struct Regrouped {
    /// Complete and synced.
    pub(super) replacement: Replacement,
    pub(super) relocation: Relocation,
}

pub(super) struct Job {
    pub(super) files: Arc<SegmentFiles>,
    pub(super) database: Arc<SharedDatabase>,
    /// The files of the sources.
    pub(super) segments: OpenSegments,
    pub(super) directory: u128,
    /// That of the only frame in the reserved segment.
    pub(super) reserved: Placement,
    pub(super) pace: Arc<Pace>,
}

impl Job {
    pub(super) fn run(&self, sources: Vec<Source>) -> Result<Regrouped, StoreError> {
        // Each job takes new space, so it first returns what earlier ones have freed, and what its reservation has left unused.
        while self.files.delete_spare(Reserve::Intact)? {}
        let ended = self.reserved.synced;
        if self.segments.get(ended.segment).is_none() {
            self.files.release_after(ended)?;
        }
        let mut entries = Vec::new();
        for Source { remains, written } in sources {
            if let Some(written) = written {
                entries.extend(
                    written
                        .into_iter()
                        .rev()
                        .filter(|entry| remains.has(&entry.key)),
                );
            } else {
                let listed = self.list(&remains)?;
                self.prefetch(&listed)?;
                entries.extend(listed);
            }
        }
        // After a truncation, a segment can have a key twice. The later write comes first here, and the sort is stable.
        entries.sort_by_cached_key(|entry| place(&entry.key));
        entries.dedup_by_key(|entry| entry.key);
        self.write(entries)
    }

    /// Asks the index, which also knows the entries behind a damaged frame. What points to the segment now has done so since
    /// before the reservation.
    fn list(&self, remains: &Remains) -> Result<Vec<SourceEntry>, StoreError> {
        let mut entries = Vec::new();
        for range in remains.key_ranges() {
            self.pace.spend(0)?;
            let database = self.database.get_now()?;
            for entry in pointers::entries(&database, &range, Order::Forward) {
                let ((shard, index), pointer) = entry?;
                if pointer.value.position.segment == remains.segment {
                    entries.push(SourceEntry {
                        key: key(shard, index),
                        pointer: pointer.value,
                        value: None,
                    });
                }
            }
        }
        Ok(entries)
    }

    /// Loads the entries of one segment into the page cache, in the order of the file.
    fn prefetch(&self, entries: &[SourceEntry]) -> Result<(), StoreError> {
        let positions = entries.iter().map(|entry| entry.pointer.position);
        let Some((first, last)) = positions.clone().min().zip(positions.max()) else {
            return Ok(());
        };
        for offset in (first.offset..=last.offset).step_by(PREFETCH_BYTES as usize) {
            self.pace.spend(PREFETCH_BYTES / 2)?;
            let position = LogPosition { offset, ..first };
            SegmentFiles::prefetch(&self.segments, position, PREFETCH_BYTES);
            // This waits for the disk, so that no queue of reads builds up before puts. The read of an entry reports any error.
            let _ = SegmentFiles::read(&self.segments, position, 1);
        }
        Ok(())
    }

    fn write(&self, entries: Vec<SourceEntry>) -> Result<Regrouped, StoreError> {
        let number = self.reserved.position.segment;
        let bytes = entries
            .iter()
            .map(|entry| ENTRY_HEAD_BYTES + entry.pointer.len)
            .sum();
        let replacement = self
            .files
            .create_replacement(number, bytes)
            .map_err(|it| fail(&it))?;
        let mut writer = self
            .files
            .replacement_writer(&replacement)
            .map_err(|it| fail(&it))?;
        let mut relocation = Relocation::new(number);
        let mut placement = self.reserved;
        let mut entries = entries.into_iter();
        loop {
            let mut builder = FrameBuilder::new();
            let origins = self.fill(&mut builder, &mut entries)?;
            self.pace.spend(builder.len())?;
            failpoints::pass(BEFORE_FRAME)?;
            let frame = builder.finish(self.directory, placement);
            writer
                .write(placement.position.offset, frame.pieces())
                .map_err(|it| fail(&it))?;
            // The last frame is empty. It tells damage to the one before from the end of the segment.
            if origins.is_empty() {
                break;
            }
            relocation.add(&frame, &origins);
            placement.position = frame.end();
            // This is true by the time that the file is part of the log.
            placement.synced = frame.end();
        }
        failpoints::pass(BEFORE_SYNC)?;
        replacement
            .file
            .sync_all()
            .map_err(|error| sync_error(&error))?;
        Ok(Regrouped {
            replacement,
            relocation,
        })
    }

    /// Verifies the next entries and adds them to `frame`. Returns the segment that each is from. Damaged entries stay behind.
    fn fill(
        &self,
        frame: &mut FrameBuilder,
        entries: &mut impl Iterator<Item = SourceEntry>,
    ) -> Result<Vec<u64>, StoreError> {
        let mut origins = Vec::new();
        while frame.len() < FRAME_BYTES
            && let Some(SourceEntry {
                key,
                pointer,
                value,
            }) = entries.next()
        {
            let value = match value {
                Some(value) if pointer.matches(&value) => value,
                _ => match read_value(&self.segments, Family::Log, &key, pointer) {
                    Err(StoreError::Corrupt { .. }) => continue,
                    read => read?,
                },
            };
            frame.put(Family::Log, &key, value, pointer.checksum);
            origins.push(pointer.position.segment);
        }
        Ok(origins)
    }
}

fn fail(error: &io::Error) -> StoreError {
    io_error("write a regrouped segment", error)
}
