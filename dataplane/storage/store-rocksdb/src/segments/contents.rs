//! Tracks which log entries each segment contains. This module does no I/O.
//!
//! The entries of a shard are consecutive, so a few runs describe a segment.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anabranch_store::KeyRange;
use anabranch_store::keys::LogKey;

use super::frame::u64_at;
use super::occupancy::Occupancy;
use super::runs::{Run, RunList};

/// The size of the entries of one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogSize {
    pub(crate) bytes: u64,
    /// Its part of `bytes` is an estimate if a trim has ended in it.
    pub(crate) first_run: Run,
}

/// An encoded run: shard, first and last index, bytes.
const RUN_BYTES: usize = 40;

/// An encoded range: shard, first and last index.
const RANGE_BYTES: usize = LogKey::LEN + 8;

/// A shard and a log index, as they are in a key.
pub(crate) type Place = (u128, u64);

/// The live (not deleted) log entries, and the segments that contain them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contents {
    /// Only those with entries.
    shards: BTreeMap<u128, ShardContents>,
    pub(crate) occupancy: Occupancy,
    /// The shards whose size has changed since [`Contents::take_sizes`].
    resized: Vec<u128>,
    /// How many frames have begun.
    frames: u64,
    /// The shard of the last entry that was added.
    last_shard: u128,
}

#[derive(Clone, Debug, Default)]
struct ShardContents {
    runs: RunList,
    bytes: u64,
    /// Whether [`Contents::resized`] has this shard.
    is_resized: bool,
    last_write: Option<LastWrite>,
}

/// Where the last entry of a shard was added.
#[derive(Clone, Copy, Debug)]
struct LastWrite {
    segment: u64,
    frame: u64,
    /// Of all entries of the shard in this segment.
    lowest_index: u64,
}

impl ShardContents {
    fn remove(&mut self, indexes: &Range<u64>, occupancy: &mut Occupancy) {
        if indexes.is_empty() || self.runs.last_index() < Some(indexes.start) {
            return;
        }
        self.runs.remove(indexes, |run, left| {
            self.bytes = self.bytes + left - run.bytes;
            occupancy.update(run.segment, |usage| {
                usage.live_bytes = (usage.live_bytes + left).saturating_sub(run.bytes);
            });
        });
    }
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
    indexes: Range<u64>,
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

    pub(crate) fn key_ranges(&self) -> impl Iterator<Item = KeyRange> {
        self.runs.iter().map(|run| {
            KeyRange::new(
                key(run.shard, run.indexes.start),
                key(run.shard, run.indexes.end),
            )
        })
    }

    /// The last key of each run.
    pub(crate) fn run_ends(&self) -> impl Iterator<Item = [u8; LogKey::LEN]> {
        self.runs
            .iter()
            .map(|run| key(run.shard, run.indexes.end - 1))
    }
}

impl Contents {
    /// Within a frame, the entries of a shard lie beside each other.
    pub(crate) fn begin_frame(&mut self) {
        self.frames += 1;
    }

    /// Adds an entry at the end of the log.
    pub(crate) fn add(&mut self, segment: u64, key: &[u8], bytes: u64) {
        let (shard, index) = place(key);
        let frame = self.frames;
        let follows_other = std::mem::replace(&mut self.last_shard, shard) != shard;
        let contents = self.insert_into(
            shard,
            Run {
                segment,
                first: index,
                last: index,
                bytes,
            },
        );
        let before = contents.last_write.filter(|write| write.segment == segment);
        contents.last_write = Some(LastWrite {
            segment,
            frame,
            lowest_index: before.map_or(index, |write| write.lowest_index.min(index)),
        });
        let is_gap = follows_other && before.is_some_and(|write| write.frame != frame);
        self.occupancy.update(segment, |usage| {
            usage.grow(bytes);
            usage.gaps += u64::from(is_gap);
        });
    }

    /// Adds runs of `segment`, each with its shard, which take `used_bytes` there.
    pub(crate) fn add_runs(
        &mut self,
        segment: u64,
        runs: impl Iterator<Item = (u128, Run)>,
        used_bytes: u64,
    ) {
        let mut live_bytes = 0;
        for (shard, run) in runs {
            self.insert_into(shard, run);
            live_bytes += run.bytes;
        }
        self.occupancy.update(segment, |usage| {
            usage.live_bytes += live_bytes;
            usage.used_bytes += used_bytes;
        });
    }

    /// An entry that is also in another segment moved from there. The caller counts the bytes for the new segment.
    fn insert_into(&mut self, shard: u128, run: Run) -> &mut ShardContents {
        let contents = self.shards.entry(shard).or_default();
        contents.remove(&run.indexes(), &mut self.occupancy);
        contents.runs.insert(run);
        contents.bytes += run.bytes;
        if !std::mem::replace(&mut contents.is_resized, true) {
            self.resized.push(shard);
        }
        contents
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
        let mut emptied = Vec::new();
        for (shard, contents) in self.shards.range_mut(start_shard..=end_shard) {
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
            contents.remove(&(first..end), &mut self.occupancy);
            if !std::mem::replace(&mut contents.is_resized, true) {
                self.resized.push(*shard);
            }
            if contents.runs.last_index().is_none() {
                emptied.push(*shard);
            }
        }
        for shard in emptied {
            self.shards.remove(&shard);
        }
    }

    /// Updates `sizes`, the bytes of each shard with entries, with the changes since the last call.
    pub(crate) fn take_sizes(&mut self, sizes: &mut BTreeMap<u128, LogSize>) {
        for shard in self.resized.drain(..) {
            if let Some(contents) = self.shards.get_mut(&shard) {
                contents.is_resized = false;
                let size = LogSize {
                    bytes: contents.bytes,
                    first_run: contents.runs.first().unwrap_or_default(),
                };
                sizes.insert(shard, size);
            } else {
                sizes.remove(&shard);
            }
        }
    }

    fn runs_since(&self, shard: u128, index: u64) -> impl Iterator<Item = Run> {
        let contents = self.shards.get(&shard).into_iter();
        contents.flat_map(move |contents| contents.runs.since(index))
    }

    /// Whether the shard has this entry or a later one.
    pub(crate) fn reaches(&self, (shard, index): Place) -> bool {
        let contents = self.shards.get(&shard);
        contents.is_some_and(|contents| contents.runs.last_index() >= Some(index))
    }

    /// The segment that has the entry under `key`.
    pub(crate) fn segment_of(&self, key: &[u8]) -> Option<u64> {
        let (shard, index) = place(key);
        let run = self.runs_since(shard, index).next()?;
        (run.first <= index).then_some(run.segment)
    }

    /// The parts of `run` that its segment still has.
    pub(crate) fn live_parts(&self, shard: u128, run: Run) -> impl Iterator<Item = Run> {
        self.runs_since(shard, run.first)
            .take_while(move |live| live.first <= run.last)
            .filter(move |live| live.segment == run.segment)
            .map(move |live| run.part(live.first.max(run.first), live.last.min(run.last)))
    }

    /// What is left of the runs in the `summary` of a segment.
    pub(crate) fn remains(&self, segment: u64, summary: &[u8]) -> Remains {
        let mut runs = Vec::new();
        for (shard, run) in decode_runs(segment, summary) {
            runs.extend(self.live_parts(shard, run).map(|live| RemainingRun {
                shard,
                indexes: live.indexes(),
            }));
        }
        Remains { segment, runs }
    }

    /// What is left in `segments`. This needs no summaries, but looks at each block of runs.
    pub(crate) fn find_remains(&self, segments: &BTreeSet<u64>) -> Vec<Remains> {
        if segments.is_empty() {
            return Vec::new();
        }
        let mut found = BTreeMap::<u64, Vec<RemainingRun>>::new();
        for (&shard, contents) in &self.shards {
            for run in contents
                .runs
                .select(0, |range| segments.range(range).next().is_some())
            {
                found.entry(run.segment).or_default().push(RemainingRun {
                    shard,
                    indexes: run.indexes(),
                });
            }
        }
        found
            .into_iter()
            .map(|(segment, runs)| Remains { segment, runs })
            .collect()
    }

    /// What is left in the segments of [`Occupancy::take_sparse`].
    pub(crate) fn sparse(&mut self, end: u64) -> Vec<Remains> {
        let segments = self.occupancy.take_sparse(end);
        self.find_remains(&segments)
    }

    /// The summary of the segment at the end of the log: its runs, for [`Contents::restore`].
    pub(crate) fn encode(&self, segment: u64) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (shard, contents) in &self.shards {
            let Some(write) = contents.last_write.filter(|write| write.segment >= segment) else {
                continue;
            };
            assert_eq!(write.segment, segment, "the log has a later segment");
            for run in contents
                .runs
                .select(write.lowest_index, |range| range.contains(&segment))
            {
                bytes.extend_from_slice(&shard.to_be_bytes());
                for number in [run.first, run.last, run.bytes] {
                    bytes.extend_from_slice(&number.to_be_bytes());
                }
            }
        }
        bytes
    }

    /// Adds the runs of a segment, as they were when it was full. Returns false if `summary` is not a list of runs.
    #[must_use]
    pub(crate) fn restore(&mut self, segment: u64, summary: &[u8]) -> bool {
        if !summary.len().is_multiple_of(RUN_BYTES) {
            return false;
        }
        let runs: Vec<_> = decode_runs(segment, summary).collect();
        let bytes = runs.iter().map(|(_, run)| run.bytes).sum();
        if runs.len() > 1 {
            // The index may lack the number of gaps. This is the most that there can be.
            let gaps = runs.iter().map(|(_, run)| run.last - run.first).sum();
            self.occupancy.update(segment, |usage| usage.gaps = gaps);
        }
        self.add_runs(segment, runs.into_iter(), bytes);
        true
    }

    pub(crate) fn ranges(&self) -> ShardRanges {
        let range = |runs: &RunList| runs.first_index().zip(runs.last_index());
        let shards = self.shards.iter();
        ShardRanges(
            shards
                .filter_map(|(shard, contents)| Some((*shard, range(&contents.runs)?)))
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
            let runs = self.runs_since(*shard, *first);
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

/// The runs in the summary of a segment, each with its shard.
fn decode_runs(segment: u64, summary: &[u8]) -> impl Iterator<Item = (u128, Run)> {
    summary.chunks_exact(RUN_BYTES).map(move |run| {
        let (shard, first) = place(run);
        let last = u64_at(run, 24);
        let bytes = u64_at(run, 32);
        (
            shard,
            Run {
                segment,
                first,
                last,
                bytes,
            },
        )
    })
}

pub(crate) fn key(shard: u128, index: u64) -> [u8; LogKey::LEN] {
    let mut key = [0; LogKey::LEN];
    key[..16].copy_from_slice(&shard.to_be_bytes());
    key[16..].copy_from_slice(&index.to_be_bytes());
    key
}

/// Keys of another length sort in the same way.
pub(crate) fn place(key: &[u8]) -> Place {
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
        contents.occupancy.used(5).collect()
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
        let first = contents.encode(0);
        contents.add(1, &key(1, 2), 100);
        let full = [first, contents.encode(1)];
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
