//! Tracks which indexes of a log are in the bucket, and finds the gaps. The ranges of the bucket's objects may overlap.

use std::ops::Range;

/// A set of log indexes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The ranges are ascending, and any two have a gap between them.
    ranges: Vec<Range<u64>>,
}

impl Coverage {
    pub fn add(&mut self, mut range: Range<u64>) {
        if range.is_empty() {
            return;
        }
        let first = self.ranges.partition_point(|run| run.end < range.start);
        let last = self.ranges.partition_point(|run| run.start <= range.end);
        for joined in self.ranges.drain(first..last) {
            range = range.start.min(joined.start)..range.end.max(joined.end);
        }
        self.ranges.insert(first, range);
    }

    /// The first index of the run without gaps that reaches up to `end`. `None` if the set lacks the index before `end`.
    pub fn start_of_run_to(&self, end: u64) -> Option<u64> {
        let position = self.ranges.partition_point(|run| run.end < end);
        let run = self.ranges.get(position)?;
        (run.start < end).then_some(run.start)
    }

    /// The first part of `wanted` that the set lacks.
    pub fn first_gap(&self, wanted: Range<u64>) -> Option<Range<u64>> {
        let mut next = self.ranges.partition_point(|run| run.end <= wanted.start);
        let mut start = wanted.start;
        if let Some(covering) = self.ranges.get(next).filter(|run| run.start <= start) {
            start = covering.end;
            next += 1;
        }
        let end = self.ranges.get(next).map_or(u64::MAX, |run| run.start);
        Some(start..end.min(wanted.end)).filter(|gap| !gap.is_empty())
    }
}

impl FromIterator<Range<u64>> for Coverage {
    fn from_iter<T: IntoIterator<Item = Range<u64>>>(ranges: T) -> Self {
        let mut coverage = Self::default();
        for range in ranges {
            coverage.add(range);
        }
        coverage
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_first_gap_is_that_of_a_plain_set(
            ranges in proptest::collection::vec((0_u64..40, 0_u64..8), 0..8),
            start in 0_u64..50,
            end in 0_u64..50,
        ) {
            let ranges: Vec<_> = ranges.iter().map(|(start, length)| *start..start + length).collect();
            let has = |index: &u64| ranges.iter().any(|it| it.contains(index));
            let expected = (start..end).find(|it| !has(it)).map(|first| first..(first..end).find(has).unwrap_or(end));
            let coverage: Coverage = ranges.iter().cloned().collect();
            prop_assert_eq!(coverage.first_gap(start..end), expected);
            prop_assert_eq!(coverage.start_of_run_to(end), (0..end).rev().take_while(has).last());
        }
    }
}
