//! The runs of one shard: which segment has which of its entries.
//!
//! A busy shard has a run in every segment, so 100 shards with 10 TiB have 16 million. All but the newest runs are therefore
//! packed into blocks, in which a run takes about six bytes. The packed form is never stored.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

/// The most runs in a block. A change unpacks whole blocks.
const BLOCK_RUNS: usize = 120;
/// How many runs at the end stay unpacked, because appends and regrouping change them.
const UNPACKED_RUNS: usize = 8;

/// In the place of the distance to the segment of the run before: the segment and the first index follow in full.
const JUMP: u64 = 0;

/// Consecutive log entries of one shard in one segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) segment: u64,
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) bytes: u64,
}

impl Run {
    pub(crate) fn indexes(self) -> Range<u64> {
        self.first..self.last.saturating_add(1)
    }

    /// What is left before and after `indexes`, which overlap this run.
    fn without(self, indexes: &Range<u64>) -> [Option<Self>; 2] {
        let before = (indexes.start > self.first).then(|| self.part(self.first, indexes.start - 1));
        let after = (indexes.end <= self.last).then(|| self.part(indexes.end, self.last));
        [before, after]
    }

    /// The entries `first..=last` of this run. Their size is estimated as if all entries were equally large, and is never 0.
    pub(super) fn part(self, first: u64, last: u64) -> Self {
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

/// Runs in the order of their entries. No two have the same entry.
#[derive(Clone, Debug, Default)]
pub(super) struct RunList {
    blocks: Vec<Block>,
    newest: Vec<Run>,
}

impl RunList {
    pub(super) fn first_index(&self) -> Option<u64> {
        let packed = self.blocks.first().map(|block| block.first);
        packed.or_else(|| self.newest.first().map(|run| run.first))
    }

    pub(super) fn first(&self) -> Option<Run> {
        let packed = self.blocks.first().and_then(|block| block.unpack().next());
        packed.or_else(|| self.newest.first().copied())
    }

    pub(super) fn last_index(&self) -> Option<u64> {
        let unpacked = self.newest.last().map(|run| run.last);
        unpacked.or_else(|| self.blocks.last().map(|block| block.last))
    }

    /// The runs that have the entry `index` or later ones.
    pub(super) fn since(&self, index: u64) -> impl Iterator<Item = Run> {
        self.select(index, |_| true)
    }

    /// Like [`RunList::since`], but only the runs in some segments. `is_wanted` says whether a range has one of them.
    pub(super) fn select(
        &self,
        index: u64,
        is_wanted: impl Fn(RangeInclusive<u64>) -> bool + Copy,
    ) -> impl Iterator<Item = Run> {
        let start = self.blocks.partition_point(|block| block.last < index);
        self.blocks[start..]
            .iter()
            .filter(move |block| is_wanted(block.segments.clone()))
            .flat_map(Block::unpack)
            .chain(self.newest.iter().copied())
            .filter(move |run| run.last >= index && is_wanted(run.segment..=run.segment))
    }

    /// Adds entries that the list does not have.
    pub(super) fn insert(&mut self, run: Run) {
        self.edit(&run.indexes(), |runs| {
            let before = runs.iter().rposition(|other| other.first < run.first);
            let place = before.map_or(0, |before| before + 1);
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
        });
    }

    /// Removes the entries with `indexes`. Calls `shrunk` with each run that this changes, and the bytes that are left of it.
    pub(super) fn remove(&mut self, indexes: &Range<u64>, mut shrunk: impl FnMut(Run, u64)) {
        self.edit(indexes, |runs| {
            let from = runs.partition_point(|run| run.last < indexes.start);
            let to = runs
                .partition_point(|run| run.first < indexes.end)
                .max(from);
            let mut left = Vec::new();
            for run in &runs[from..to] {
                let parts = run.without(indexes).into_iter().flatten();
                shrunk(*run, parts.clone().map(|part| part.bytes).sum());
                left.extend(parts);
            }
            runs.splice(from..to, left);
        });
    }

    /// Lets `change` edit a part of the list that has the place of `indexes`.
    fn edit(&mut self, indexes: &Range<u64>, change: impl FnOnce(&mut Vec<Run>)) {
        let blocks = &mut self.blocks;
        if let Some(last) = blocks.last().map(|block| block.last)
            && indexes.start <= last
        {
            let from = blocks.partition_point(|block| block.last < indexes.start);
            let to = blocks
                .partition_point(|block| block.first < indexes.end)
                .max(from + 1);
            let mut runs: Vec<Run> = blocks[from..to].iter().flat_map(Block::unpack).collect();
            if indexes.end > last {
                runs.append(&mut self.newest);
            }
            change(&mut runs);
            // Blocks of equal length, so that repeated inserts do not split off one run each.
            let count = runs.len().div_ceil(BLOCK_RUNS).max(1);
            let len = runs.len().div_ceil(count).max(1);
            blocks.splice(from..to, runs.chunks(len).map(Block::pack));
        } else {
            change(&mut self.newest);
            if self.newest.len() >= BLOCK_RUNS + UNPACKED_RUNS {
                blocks.push(Block::pack(&self.newest[..BLOCK_RUNS]));
                self.newest.drain(..BLOCK_RUNS);
            }
        }
    }
}

/// At least one run, packed as LEB128 numbers.
#[derive(Clone, Debug)]
struct Block {
    first: u64,
    last: u64,
    /// From the lowest to the highest.
    segments: RangeInclusive<u64>,
    /// Shared, because a start copies the list.
    packed: Arc<[u8]>,
}

impl Block {
    fn pack(runs: &[Run]) -> Self {
        let mut packed = Vec::with_capacity(8 * runs.len());
        let mut previous = Run::default();
        let mut lowest = u64::MAX;
        let mut highest = 0;
        for run in runs {
            if run.segment > previous.segment && run.first == previous.last.wrapping_add(1) {
                put_number(&mut packed, run.segment - previous.segment);
            } else {
                for number in [JUMP, run.segment, run.first] {
                    put_number(&mut packed, number);
                }
            }
            put_number(&mut packed, run.last - run.first);
            put_number(&mut packed, run.bytes);
            lowest = lowest.min(run.segment);
            highest = highest.max(run.segment);
            previous = *run;
        }
        Self {
            first: runs[0].first,
            last: previous.last,
            segments: lowest..=highest,
            packed: packed.into(),
        }
    }

    fn unpack(&self) -> impl Iterator<Item = Run> {
        let mut rest = &self.packed[..];
        let mut run = Run::default();
        std::iter::from_fn(move || {
            let distance = take_number(&mut rest)?;
            if distance == JUMP {
                run.segment = take_number(&mut rest)?;
                run.first = take_number(&mut rest)?;
            } else {
                run.segment += distance;
                run.first = run.last.wrapping_add(1);
            }
            run.last = run.first + take_number(&mut rest)?;
            run.bytes = take_number(&mut rest)?;
            Some(run)
        })
    }
}

fn put_number(packed: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        packed.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    packed.push(number.to_le_bytes()[0]);
}

fn take_number(rest: &mut &[u8]) -> Option<u64> {
    let len = rest.iter().position(|byte| *byte < 0x80)? + 1;
    let digits = rest.split_off(..len)?.iter().rev();
    Some(digits.fold(0, |number, byte| (number << 7) | u64::from(byte & 0x7f)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

    use super::*;

    fn entries(runs: impl Iterator<Item = Run>) -> Vec<(u64, u64)> {
        runs.flat_map(|run| run.indexes().map(move |index| (index, run.segment)))
            .collect()
    }

    #[test]
    fn the_list_agrees_with_a_map_of_all_entries() {
        let mut random = StdRng::seed_from_u64(1);
        let mut list = RunList::default();
        let mut model = BTreeMap::new();
        let mut bytes = 0;
        let mut blocks_max = 0;
        for step in 0..4_000 {
            let end = list.last_index().map_or(0, |last| last + 1);
            let anywhere = random.random_range(0..=end);
            let len = random.random_range(1..5);
            let kind = random.random_range(0..1_000);
            let indexes = match kind {
                0..2 => 0..anywhere / 2 + 1,
                2..4 => anywhere..u64::MAX,
                4..300 => anywhere..anywhere + len,
                _ => end..end + len,
            };
            list.remove(&indexes, |run, left| bytes = bytes + left - run.bytes);
            model.retain(|index, _| !indexes.contains(index));
            if kind >= 50 {
                let segment = step / 2;
                list.insert(Run {
                    segment,
                    first: indexes.start,
                    last: indexes.end - 1,
                    bytes: len * 1_000,
                });
                bytes += len * 1_000;
                model.extend(indexes.map(|index| (index, segment)));
            }
            assert_eq!(bytes, model.len() as u64 * 1_000);
            assert_eq!(list.first_index(), model.keys().next().copied());
            assert_eq!(list.last_index(), model.keys().next_back().copied());
            blocks_max = blocks_max.max(list.blocks.len());
            if step % 20 == 0 {
                let mut expected: Vec<_> = model.clone().into_iter().collect();
                assert_eq!(entries(list.since(0)), expected);
                let wanted = step / 3;
                expected.retain(|(_, segment)| *segment == wanted);
                assert_eq!(
                    entries(list.select(0, |range| range.contains(&wanted))),
                    expected
                );
            }
        }
        assert!(blocks_max > 3);
    }

    #[test]
    fn a_run_of_a_busy_shard_takes_at_most_seven_bytes() {
        let mut list = RunList::default();
        for number in 0..12_008 {
            let first = number * 600;
            list.insert(Run {
                segment: 2 * number,
                first,
                last: first + 599,
                bytes: 670_000,
            });
        }
        let sizes = list
            .blocks
            .iter()
            .map(|block| size_of::<Block>() + block.packed.len());
        assert!(sizes.sum::<usize>() <= 7 * 12_000);
        assert_eq!(list.newest.len(), UNPACKED_RUNS);
    }
}
