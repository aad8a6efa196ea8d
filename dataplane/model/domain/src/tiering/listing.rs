//! Interprets listings of a shard's chunks: which entries the bucket has, which of them have expired, and where a record is.
//!
//! Chunks may overlap, because a former leader may upload too.

use std::ops::Range;

use super::ChunkName;
use crate::Timestamp;

/// The entries before the local log that have not all expired. Only the bucket has them.
///
/// **Invariant:** an entry from `start_index` on is served, or has expired, or its read fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ColdRange {
    /// Earlier entries have expired. The range ends where the local log starts.
    pub start_index: u64,
    /// The trim horizon. It never goes back. The entries at the start that arrived before it have expired too.
    pub expired_before: Timestamp,
    /// The latest arrival time in the range.
    pub newest: Timestamp,
}

/// The end of the entries from `from` on that `chunks` have without a gap. `chunks` are in the order of their names.
pub fn covered_end(chunks: &[ChunkName], from: u64) -> u64 {
    let extend = |end, chunk: &ChunkName| {
        if chunk.contains(end) {
            chunk.end_index
        } else {
            end
        }
    };
    chunks.iter().fold(from, extend)
}

/// Finds the first entry that has not expired. It goes from the start, as a trim does, so that a wrong time in the middle of a
/// log expires nothing before it.
#[derive(Clone, Copy, Debug)]
pub struct ExpiryScan {
    /// All entries before this index have expired.
    pub start_index: u64,
    before: Timestamp,
    latest: Timestamp,
}

impl ExpiryScan {
    /// A time after `last_arrival`, that of the shard's newest entry, comes from a wrong clock.
    pub fn new(range: ColdRange, last_arrival: Timestamp) -> Self {
        Self {
            start_index: range.start_index,
            before: range.expired_before,
            latest: last_arrival.max(range.expired_before),
        }
    }

    /// Takes the time of the entry before `end_index`. Returns whether the scan goes on. An entry with a wrong time has
    /// expired if a later one has.
    pub fn pass(&mut self, end_index: u64, time: Timestamp) -> bool {
        if time < self.before {
            self.start_index = self.start_index.max(end_index);
        }
        time < self.before || time > self.latest
    }

    /// Takes the next chunk of the listing. Returns whether the scan goes on. Missing chunks are passed only if they have expired.
    pub fn pass_chunk(&mut self, chunk: &ChunkName) -> bool {
        self.pass(chunk.first_index, chunk.previous_time);
        self.pass(chunk.end_index, chunk.last_time)
    }
}

/// What a reader looks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Ordinal(u64),
    /// The first entry that arrived at this time or later.
    Time(Timestamp),
}

impl Target {
    fn value(self) -> u64 {
        match self {
            Self::Ordinal(ordinal) => ordinal,
            Self::Time(time) => time.as_millis(),
        }
    }

    /// The values that `chunk` lies between, in the unit of this target.
    fn values_of(self, chunk: &ChunkName) -> ChunkValues {
        match self {
            Self::Ordinal(_) => ChunkValues {
                previous: chunk.first_ordinal.checked_sub(1),
                last: chunk.next_ordinal.checked_sub(1),
            },
            Self::Time(_) => ChunkValues {
                previous: Some(chunk.previous_time.as_millis()),
                last: Some(chunk.last_time.as_millis()),
            },
        }
    }
}

/// The ordinals or times around a chunk. `None` stands for a place before the first record, and precedes every target.
struct ChunkValues {
    /// The value just before the chunk.
    previous: Option<u64>,
    /// The value at the end of the chunk.
    last: Option<u64>,
}

/// Finds the chunk of a [`Target`] with few listings: it interpolates, and every third step bisects.
///
/// **Invariant:** it passes only entries that are known to precede the target. If the target's chunk is missing, the search
/// ends in the gap.
#[derive(Clone, Debug)]
pub struct Search {
    target: Target,
    /// Entries before the start precede the target. A listing from the end on shows nothing useful.
    indexes: Range<u64>,
    /// The ordinals or times at both ends, as far as they are known.
    values: Range<u64>,
    /// Half of the entries of the last listing, so that the next one surrounds the estimate.
    margin: u64,
    steps: u32,
    is_done: bool,
}

impl Search {
    /// `end_value` is about the ordinal, or the time in milliseconds, at the end of `indexes`.
    pub fn new(target: Target, indexes: Range<u64>, end_value: u64) -> Self {
        Self {
            target,
            indexes,
            values: 0..end_value,
            margin: 0,
            steps: 0,
            is_done: false,
        }
    }

    /// The index to list from. `None` once [`Self::found`] is final.
    pub fn next_listing(&self) -> Option<u64> {
        let Range { start, end } = self.indexes;
        if self.is_done || start >= end {
            return None;
        }
        let offset = match self.steps {
            0 => 0,
            steps if steps.is_multiple_of(3) => (end - start) / 2,
            _ => {
                let part = self.target.value().saturating_sub(self.values.start);
                let whole = self.values.end.saturating_sub(self.values.start).max(1);
                let offset = u128::from(end - start) * u128::from(part) / u128::from(whole);
                let offset = u64::try_from(offset).unwrap_or(u64::MAX);
                offset.min(end - start - 1).saturating_sub(self.margin)
            }
        };
        Some(start + offset)
    }

    /// Narrows the search with a listing: the first `chunks` that end after the index `from`.
    pub fn take(&mut self, from: u64, chunks: &[ChunkName]) {
        self.steps += 1;
        if let Some(last) = chunks.last() {
            self.margin = last.end_index.saturating_sub(from) / 2;
        }
        let precedes = |value| value < Some(self.target.value());
        let mut has_passed = false;
        for chunk in chunks {
            let ChunkValues { previous, last } = self.target.values_of(chunk);
            if precedes(last) {
                self.indexes.start = self.indexes.start.max(chunk.end_index);
                self.values.start = last.unwrap_or(0);
                has_passed = true;
                continue;
            }
            if precedes(previous) {
                self.indexes.start = self.indexes.start.max(chunk.first_index);
            }
            self.is_done = has_passed || precedes(previous) || from <= self.indexes.start;
            self.indexes.end = from;
            self.values.end = previous.unwrap_or(0);
            return;
        }
        if !has_passed {
            self.indexes.end = from;
        }
    }

    /// All entries before this index precede the target.
    pub fn found(&self) -> u64 {
        self.indexes.start
    }
}
