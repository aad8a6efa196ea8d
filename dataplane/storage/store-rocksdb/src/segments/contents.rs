//! Tracks which log entries each segment contains. This module does no I/O.
//!
//! The entries of a shard are consecutive, so a few runs describe a segment.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use anabranch_store::KeyRange;
use anabranch_store::keys::LogKey;

use super::frame::u64_at;

/// An encoded run: shard, first and last index, bytes.
const RUN_BYTES: usize = 40;

/// An encoded range: shard, first and last index.
const RANGE_BYTES: usize = LogKey::LEN + 8;

/// A shard and a log index, as they are in a key.
type Place = (u128, u64);

/// Consecutive log entries of one shard in one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    segment: u64,
    first: u64,
    last: u64,
    bytes: u64,
}

impl Run {
    /// What is left before and after the entries `first..end`.
    fn without(self, first: u64, end: u64) -> [Option<Self>; 2] {
        if end <= self.first || first > self.last {
            return [Some(self), None];
        }
        let before = (first > self.first).then(|| self.part(self.first, first - 1));
        let after = (end <= self.last).then(|| self.part(end, self.last));
        [before, after]
    }

    /// The entries `first..=last` of this run. Their size is estimated as if all entries were equally large, and is never 0.
    fn part(self, first: u64, last: u64) -> Self {
        let entries = u128::from(self.last - self.first) + 1;
        let left = u128::from(last - first) + 1;
        let bytes = u64::try_from(u128::from(self.bytes) * left / entries);
        Self {
            first,
            last,
            bytes: bytes.unwrap_or(self.bytes).max(1),
            ..self
        }
    }
}

/// The live (not deleted) log entries, and the segments that contain them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contents {
    /// In the order of their entries. No two have the same entry.
    runs: BTreeMap<u128, Vec<Run>>,
    /// The size of the entries in each segment.
    live_bytes: BTreeMap<u64, u64>,
    /// Like `live_bytes`, but including the deleted entries whose space is not released yet.
    used_bytes: BTreeMap<u64, u64>,
}

/// The first and the last log index of each shard. All entries between them exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShardRanges(BTreeMap<u128, (u64, u64)>);

impl ShardRanges {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.0.len() * RANGE_BYTES);
        for (shard, (first, last)) in &self.0 {
            bytes.extend_from_slice(&key(*shard, *first));
            bytes.extend_from_slice(&last.to_be_bytes());
        }
        bytes
    }

    /// `None` if `bytes` are not a list of ranges.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let is_whole = bytes.len().is_multiple_of(RANGE_BYTES);
        let ranges = bytes.chunks_exact(RANGE_BYTES).map(|range| {
            let (shard, first) = place(range);
            (shard, (first, u64_at(range, LogKey::LEN)))
        });
        is_whole.then(|| Self(ranges.collect()))
    }

    /// All keys that are not in the ranges.
    pub(crate) fn others(&self) -> Vec<KeyRange> {
        let everything = KeyRange::prefix([]);
        let mut start = everything.start().to_vec();
        let mut others = Vec::with_capacity(self.0.len() + 1);
        for (shard, (first, last)) in &self.0 {
            others.push(KeyRange::new(start, key(*shard, *first)));
            start = key(*shard, last + 1).to_vec();
        }
        others.push(KeyRange::new(start, everything.end()));
        others
    }
}

/// The entries that are left in a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Remains {
    pub(crate) segment: u64,
    /// Sorted by shard.
    runs: Vec<RemainingRun>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct RemainingRun {
    shard: u128,
    indexes: RangeInclusive<u64>,
}

impl Remains {
    pub(crate) fn has(&self, key: &[u8]) -> bool {
        let (shard, index) = place(key);
        let start = self.runs.partition_point(|run| run.shard < shard);
        let mut runs = self.runs[start..]
            .iter()
            .take_while(|run| run.shard == shard);
        runs.any(|run| run.indexes.contains(&index))
    }
}

impl Contents {
    pub(crate) fn add(&mut self, segment: u64, key: &[u8], bytes: u64) {
        let (shard, index) = place(key);
        self.add_run(
            shard,
            Run {
                segment,
                first: index,
                last: index,
                bytes,
            },
        );
    }

    /// An entry that is also in another segment moved from there.
    fn add_run(&mut self, shard: u128, run: Run) {
        let last = self.runs.get(&shard).and_then(|runs| runs.last());
        if last.is_some_and(|last| run.first <= last.last) {
            self.delete_between((shard, run.first), (shard, run.last.saturating_add(1)));
        }
        for bytes in [&mut self.live_bytes, &mut self.used_bytes] {
            *bytes.entry(run.segment).or_default() += run.bytes;
        }
        let runs = self.runs.entry(shard).or_default();
        let place = runs.partition_point(|other| other.first < run.first);
        match runs[..place].last_mut() {
            Some(previous)
                if previous.segment == run.segment
                    && previous.last.wrapping_add(1) == run.first =>
            {
                previous.last = run.last;
                previous.bytes += run.bytes;
            }
            _ => runs.insert(place, run),
        }
    }

    pub(crate) fn delete(&mut self, key: &[u8]) {
        let (shard, index) = place(key);
        self.delete_between((shard, index), (shard, index.saturating_add(1)));
    }

    pub(crate) fn delete_range(&mut self, range: &KeyRange) {
        self.delete_between(place(range.start()), place(range.end()));
    }

    fn delete_between(&mut self, start: Place, end: Place) {
        if end <= start {
            return;
        }
        let (start_shard, start_index) = start;
        let (end_shard, end_index) = end;
        for (shard, runs) in self.runs.range_mut(start_shard..=end_shard) {
            let first = if *shard == start_shard {
                start_index
            } else {
                0
            };
            let end = if *shard == end_shard {
                end_index
            } else {
                u64::MAX
            };
            // A shard has a run in each of thousands of segments, and a copy deletes one entry at a time.
            let from = runs.partition_point(|run| run.last < first);
            let to = runs.partition_point(|run| run.first < end).max(from);
            let parts = runs[from..to]
                .iter()
                .flat_map(|run| run.without(first, end));
            let left: Vec<Run> = parts.flatten().collect();
            for (runs, sign) in [(&runs[from..to], -1), (&left[..], 1)] {
                for run in runs {
                    let live = self.live_bytes.entry(run.segment).or_default();
                    *live = live.saturating_add_signed(sign * run.bytes.cast_signed());
                }
            }
            runs.splice(from..to, left);
        }
    }

    /// Whether a segment has entries.
    pub(crate) fn is_used(&self, segment: u64) -> bool {
        self.live_bytes
            .get(&segment)
            .is_some_and(|bytes| *bytes > 0)
    }

    /// The segment that has the entry under `key`.
    pub(crate) fn segment_of(&self, key: &[u8]) -> Option<u64> {
        let (shard, index) = place(key);
        let runs = self.runs.get(&shard)?;
        let run = runs.get(runs.partition_point(|run| run.last < index))?;
        (run.first <= index).then_some(run.segment)
    }

    /// The segment and the last key of each run.
    pub(crate) fn run_ends(&self) -> impl Iterator<Item = (u64, [u8; LogKey::LEN])> {
        self.runs.iter().flat_map(|(shard, runs)| {
            runs.iter()
                .map(move |run| (run.segment, key(*shard, run.last)))
        })
    }

    /// Forgets a segment that has no entries.
    pub(crate) fn forget(&mut self, segment: u64) {
        self.live_bytes.remove(&segment);
        self.used_bytes.remove(&segment);
    }

    /// What is left in the segments before `end` that lost a quarter of their entries since this last returned them. Nothing
    /// while deleted entries use less than a fifth of the space.
    pub(crate) fn sparse(&mut self, end: u64) -> Vec<Remains> {
        let mut sparse = BTreeMap::new();
        if !self.has_much_garbage(end) {
            return Vec::new();
        }
        for (&segment, &bytes) in self.live_bytes.range(..end) {
            let before = self.used_bytes.entry(segment).or_default();
            if bytes > 0 && bytes < *before / 4 * 3 {
                *before = bytes;
                sparse.insert(segment, Vec::new());
            }
        }
        for (shard, runs) in &self.runs {
            for run in runs {
                if let Some(left) = sparse.get_mut(&run.segment) {
                    left.push(RemainingRun {
                        shard: *shard,
                        indexes: run.first..=run.last,
                    });
                }
            }
        }
        let sparse = sparse.into_iter();
        sparse
            .map(|(segment, runs)| Remains { segment, runs })
            .collect()
    }

    /// Whether deleted entries use a fifth of the space before the segment `end`.
    pub(crate) fn has_much_garbage(&self, end: u64) -> bool {
        let used = self
            .live_bytes
            .range(..end)
            .filter(|(_, bytes)| **bytes > 0);
        let (live, all) = used.fold((0, 0), |(live, all), (segment, bytes)| {
            (live + bytes, all + self.used_bytes[segment])
        });
        all > live / 4 * 5
    }

    /// The runs of a segment, for [`Contents::restore`].
    pub(crate) fn encode(&self, segment: u64) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (shard, runs) in &self.runs {
            for run in runs.iter().filter(|run| run.segment == segment) {
                bytes.extend_from_slice(&shard.to_be_bytes());
                for number in [run.first, run.last, run.bytes] {
                    bytes.extend_from_slice(&number.to_be_bytes());
                }
            }
        }
        bytes
    }

    /// Adds the runs of a segment, as they were when it was full. Returns false if `runs` are not a list of runs.
    #[must_use]
    pub(crate) fn restore(&mut self, segment: u64, runs: &[u8]) -> bool {
        if !runs.len().is_multiple_of(RUN_BYTES) {
            return false;
        }
        for run in runs.chunks_exact(RUN_BYTES) {
            let (shard, _) = place(run);
            let run = Run {
                segment,
                first: u64_at(run, 16),
                last: u64_at(run, 24),
                bytes: u64_at(run, 32),
            };
            self.add_run(shard, run);
        }
        true
    }

    pub(crate) fn ranges(&self) -> ShardRanges {
        let range = |runs: &Vec<Run>| Some((runs.first()?.first, runs.last()?.last));
        let ranges = self.runs.iter();
        ShardRanges(
            ranges
                .filter_map(|(shard, runs)| Some((*shard, range(runs)?)))
                .collect(),
        )
    }

    /// Deletes everything that is not in `ranges`.
    pub(crate) fn keep(&mut self, ranges: &ShardRanges) {
        for others in ranges.others() {
            self.delete_range(&others);
        }
    }

    /// The first entry of `ranges` that no segment has.
    pub(crate) fn missing(&self, ranges: &ShardRanges) -> Option<LogKey> {
        ranges.0.iter().find_map(|(shard, (first, last))| {
            let runs = self.runs.get(shard).into_iter().flatten();
            let next = runs.fold(*first, |next, run| {
                if (run.first..=run.last).contains(&next) {
                    run.last + 1
                } else {
                    next
                }
            });
            let is_missing = next <= *last;
            is_missing.then(|| LogKey::decode(&key(*shard, next)).ok())?
        })
    }
}

fn key(shard: u128, index: u64) -> [u8; LogKey::LEN] {
    let mut key = [0; LogKey::LEN];
    key[..16].copy_from_slice(&shard.to_be_bytes());
    key[16..].copy_from_slice(&index.to_be_bytes());
    key
}

/// Keys of another length sort in the same way.
fn place(key: &[u8]) -> Place {
    let mut padded = [0; LogKey::LEN];
    let len = key.len().min(LogKey::LEN);
    padded[..len].copy_from_slice(&key[..len]);
    let (shard, index) = padded.split_at(16);
    let shard = shard.try_into().map(u128::from_be_bytes);
    let index = index.try_into().map(u64::from_be_bytes);
    (shard.unwrap_or_default(), index.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn used(contents: &Contents) -> Vec<u64> {
        (0..5).filter(|it| contents.is_used(*it)).collect()
    }

    #[test]
    fn a_segment_is_used_until_its_last_entry_is_deleted() {
        let mut contents = Contents::default();
        for index in 0..10 {
            contents.add(index / 4, &key(1, index), 100);
            contents.add(index / 4, &key(2, index), 100);
        }
        assert_eq!(used(&contents), [0, 1, 2]);
        contents.delete_range(&KeyRange::new(key(1, 0), key(1, 9)));
        assert_eq!(used(&contents), [0, 1, 2]);
        contents.delete_range(&KeyRange::new(key(2, 0), key(2, 3)));
        assert_eq!(used(&contents), [0, 1, 2]);
        contents.delete(&key(2, 3));
        assert_eq!(used(&contents), [1, 2]);
        contents.delete_range(&KeyRange::prefix(2_u128.to_be_bytes()));
        assert_eq!(used(&contents), [2]);
        contents.delete_range(&KeyRange::prefix([]));
        assert!(used(&contents).is_empty());
    }

    #[test]
    fn copied_entries_leave_all_others_in_their_segments() {
        let mut contents = Contents::default();
        let mut expected: Vec<_> = (0..40).map(|index| index / 10).collect();
        for (index, segment) in (0..).zip(&expected) {
            contents.add(*segment, &key(1, index), 100);
        }
        for index in [15_u8, 0, 39, 20, 19].into_iter().chain(10..19) {
            contents.add(4, &key(1, index.into()), 100);
            expected[usize::from(index)] = 4;
            let found: Vec<_> = (0..41)
                .filter_map(|it| contents.segment_of(&key(1, it)))
                .collect();
            assert_eq!(found, expected, "after entry {index}");
        }
        assert_eq!(used(&contents), [0, 2, 3, 4]);
    }

    #[test]
    fn a_cut_log_that_grows_again_uses_the_new_segment_only() {
        let mut contents = Contents::default();
        for index in 0..4 {
            contents.add(0, &key(1, index), 100);
        }
        contents.delete_range(&KeyRange::new(key(1, 2), key(2, 0)));
        contents.add(1, &key(1, 2), 100);
        let full = [0, 1].map(|segment| contents.encode(segment));
        contents.delete_range(&KeyRange::new(key(1, 0), key(1, 2)));
        assert_eq!(used(&contents), [1]);
        // After a start, the ranges say which entries are left.
        let mut restored = Contents::default();
        for (segment, runs) in (0..).zip(&full) {
            assert!(restored.restore(segment, runs));
        }
        assert_eq!(used(&restored), [0, 1]);
        let ranges = ShardRanges::decode(&contents.ranges().encode()).expect("ranges");
        assert_eq!(ranges, ShardRanges([(1, (2, 2))].into()));
        restored.keep(&ranges);
        assert_eq!(used(&restored), [1]);
        restored.keep(&ShardRanges::default());
        assert!(used(&restored).is_empty());
    }

    #[test]
    fn an_entry_between_the_ends_of_a_shard_can_be_missing() {
        let mut contents = Contents::default();
        for (segment, index) in [(0, 3), (0, 4), (1, 6), (2, 5), (2, 6)] {
            contents.add(segment, &key(1, index), 100);
        }
        let missing = |first, last| {
            let ranges = ShardRanges([(1, (first, last))].into());
            contents.missing(&ranges).map(|key| key.index)
        };
        assert_eq!(missing(3, 6), None);
        assert_eq!(missing(2, 6), Some(2));
        assert_eq!(missing(4, 7), Some(7));
        let ranges = ShardRanges([(2, (0, 0))].into());
        assert!(contents.missing(&ranges).is_some());
    }
}
