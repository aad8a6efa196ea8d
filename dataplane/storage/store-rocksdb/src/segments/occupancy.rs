//! Counts how full each segment is, and keeps the sets of those that need work. No question visits all segments.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;

/// Reads of this size reach the bandwidth of a volume with 3,000 operations and 125 MB a second.
const PIECE_BYTES_MIN: u64 = 64 << 10;
/// To save fewer reads than this is not worth a second write.
const GAPS_MIN: u64 = 32;

/// How one segment is used.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SegmentUse {
    /// The size of its entries.
    pub(crate) live_bytes: u64,
    /// Like `live_bytes`, but including the deleted entries whose space is not released yet.
    pub(crate) used_bytes: u64,
    /// How often other shards lie between two entries of a shard. Each gap costs a reader one more disk read.
    pub(crate) gaps: u64,
}

impl SegmentUse {
    pub(crate) fn grow(&mut self, bytes: u64) {
        self.live_bytes += bytes;
        self.used_bytes += bytes;
    }

    fn is_empty(self) -> bool {
        self.live_bytes == 0
    }

    fn is_sparse(self) -> bool {
        !self.is_empty() && self.live_bytes < self.used_bytes / 4 * 3
    }

    pub(crate) fn is_scattered(self) -> bool {
        !self.is_empty() && self.gaps >= GAPS_MIN && self.used_bytes / PIECE_BYTES_MIN < self.gaps
    }

    /// An empty segment does not count, because the next flush releases it as a whole.
    fn held_bytes(self) -> u64 {
        if self.is_empty() { 0 } else { self.used_bytes }
    }
}

/// How all segments are used.
#[derive(Clone, Debug, Default)]
pub(crate) struct Occupancy {
    segments: BTreeMap<u64, SegmentUse>,
    live_bytes: u64,
    held_bytes: u64,
    empty: BTreeSet<u64>,
    sparse: BTreeSet<u64>,
    scattered: BTreeSet<u64>,
}

impl Occupancy {
    pub(crate) fn of(&self, segment: u64) -> SegmentUse {
        self.segments.get(&segment).copied().unwrap_or_default()
    }

    /// Makes a segment known, so that it is released even if it never gets an entry.
    pub(crate) fn register(&mut self, segment: u64) {
        self.update(segment, |_| ());
    }

    pub(crate) fn update(&mut self, segment: u64, change: impl FnOnce(&mut SegmentUse)) {
        let after = self.segments.entry(segment).or_insert_with(|| {
            self.empty.insert(segment);
            SegmentUse::default()
        });
        let before = *after;
        change(after);
        self.live_bytes = self.live_bytes + after.live_bytes - before.live_bytes;
        self.held_bytes = self.held_bytes + after.held_bytes() - before.held_bytes();
        for (set, was_member, is_member) in [
            (&mut self.empty, before.is_empty(), after.is_empty()),
            (&mut self.sparse, before.is_sparse(), after.is_sparse()),
            (
                &mut self.scattered,
                before.is_scattered(),
                after.is_scattered(),
            ),
        ] {
            if is_member && !was_member {
                set.insert(segment);
            } else if was_member && !is_member {
                set.remove(&segment);
            }
        }
    }

    /// Stops counting `segments` as scattered.
    pub(crate) fn clear_gaps(&mut self, segments: &[u64]) {
        for segment in segments {
            self.update(*segment, |usage| usage.gaps = 0);
        }
    }

    /// Forgets a segment that has no entries.
    pub(crate) fn forget(&mut self, segment: u64) {
        assert!(self.empty.remove(&segment), "segment {segment} has entries");
        self.segments.remove(&segment);
    }

    /// The segments before `end` without entries.
    pub(crate) fn unused(&self, end: u64) -> impl Iterator<Item = u64> {
        self.empty.range(..end).copied()
    }

    /// The segments before `end` with entries.
    pub(crate) fn used(&self, end: u64) -> impl Iterator<Item = u64> {
        let known = self.segments.range(..end);
        known.filter_map(|(segment, usage)| (!usage.is_empty()).then_some(*segment))
    }

    /// The size of the entries of each segment before `end`.
    pub(crate) fn live_bytes_before(&self, end: u64) -> BTreeMap<u64, u64> {
        let known = self.segments.range(..end);
        known
            .map(|(segment, usage)| (*segment, usage.live_bytes))
            .collect()
    }

    /// The segments in which the entries of a shard lie in many small pieces.
    pub(crate) fn scattered(
        &self,
        range: impl RangeBounds<u64>,
    ) -> impl DoubleEndedIterator<Item = u64> {
        self.scattered.range(range).copied()
    }

    /// The segments before `end` that lost a quarter of their entries since this last returned them. None while deleted entries
    /// use less than a fifth of the space.
    pub(super) fn take_sparse(&mut self, end: u64) -> BTreeSet<u64> {
        if !self.has_much_garbage(end) {
            return BTreeSet::new();
        }
        let sparse: BTreeSet<u64> = self.sparse.range(..end).copied().collect();
        for segment in &sparse {
            self.update(*segment, |usage| usage.used_bytes = usage.live_bytes);
        }
        sparse
    }

    /// Whether deleted entries use a fifth of the space before `end`, which is the segment at the end of the log.
    pub(crate) fn has_much_garbage(&self, end: u64) -> bool {
        let open = self.of(end);
        self.held_bytes - open.held_bytes() > (self.live_bytes - open.live_bytes) / 4 * 5
    }
}
