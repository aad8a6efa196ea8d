//! Points the index to the entries of a regrouped segment, a few at a time, so that puts need not wait.

use std::collections::VecDeque;

use anabranch_store::{StoreError, failpoints};
use rocksdb::WriteBatch;

use super::{count_entries, gaps_key, put_summary};
use crate::open::Database;
use crate::pointers::{self, Pointer, PointerRun};
use crate::segments::contents::{Contents, place};
use crate::segments::frame::{Frame, StoredOperation};
use crate::segments::runs::Run;

/// A fail-point.
const BEFORE_STEP: &str = "store-regroup-before-relocation";

/// A step counts a shorter run as this many entries, because each run takes a search in RocksDB.
const RUN_WEIGHT_MIN: u64 = 8;

/// The entries of a regrouped segment to which the index does not point yet.
pub(crate) struct Relocation {
    segment: u64,
    /// All entries of the segment, as a replay counts them.
    written: Contents,
    waiting: VecDeque<CopiedRun>,
    pub(super) sources: Vec<u64>,
}

struct CopiedRun {
    shard: u128,
    /// In its old segment.
    run: Run,
    /// To the new segment.
    pointers: PointerRun,
}

impl Relocation {
    pub(crate) fn new(segment: u64) -> Self {
        Self {
            segment,
            written: Contents::default(),
            waiting: VecDeque::new(),
            sources: Vec::new(),
        }
    }

    /// Adds a frame that only puts log entries. `origins` has the old segment of each.
    pub(crate) fn add(&mut self, frame: &Frame, origins: &[u64]) {
        count_entries(frame, &mut self.written);
        for ((operation, entry), &segment) in frame.operations().zip(&frame.values).zip(origins) {
            let StoredOperation::Put { key, value, .. } = operation else {
                unreachable!("a regrouped segment has only puts");
            };
            let (shard, index) = place(key);
            let bytes = (key.len() + entry.len()) as u64;
            let pointer = Pointer::new(value, entry);
            match self.waiting.back_mut() {
                Some(last)
                    if last.run.segment == segment
                        && last.pointers.continues_with((shard, index), &pointer) =>
                {
                    last.run.last = index;
                    last.run.bytes += bytes;
                    last.pointers.push(pointer);
                }
                _ => self.waiting.push_back(CopiedRun {
                    shard,
                    run: Run {
                        segment,
                        first: index,
                        last: index,
                        bytes,
                    },
                    pointers: PointerRun::new((shard, index), pointer),
                }),
            }
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Relocates about `entries` entries. Skips those that were deleted or written again since the reservation. Returns the bytes
    /// that RocksDB has got. After an error, the step can be repeated.
    pub(super) fn step(
        &mut self,
        database: &Database,
        contents: &mut Contents,
        entries: usize,
    ) -> Result<u64, StoreError> {
        failpoints::pass(BEFORE_STEP)?;
        let mut bytes = 0;
        let mut weight = 0;
        let mut moved = Vec::new();
        let mut copied_bytes = 0;
        let mut count = 0;
        while weight < entries as u64
            && let Some(copied) = self.waiting.get(count)
        {
            for live in contents.live_parts(copied.shard, copied.run) {
                let places = (copied.shard, live.first)..(copied.shard, live.indexes().end);
                let part = copied.pointers.part(&places).expect("a part of the run");
                bytes += pointers::replace_stored(database, &part)?;
                weight += RUN_WEIGHT_MIN.max(live.indexes().end - live.first);
                moved.push((
                    copied.shard,
                    Run {
                        segment: self.segment,
                        ..live
                    },
                ));
            }
            copied_bytes += copied.run.bytes;
            count += 1;
        }
        let mut batch = WriteBatch::default();
        if count == self.waiting.len() {
            put_summary(&mut batch, &self.written, self.segment);
            // A source outlives this if it has a damaged entry, and must not be regrouped again and again.
            for source in &self.sources {
                batch.put(gaps_key(*source), 0_u64.to_be_bytes());
            }
        }
        bytes += batch.size_in_bytes() as u64;
        database.write(batch)?;
        self.waiting.drain(..count);
        contents.add_runs(self.segment, moved.into_iter(), copied_bytes);
        Ok(bytes)
    }
}
