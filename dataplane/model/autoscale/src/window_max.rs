//! Computes the maximum of a time series from any start time until now, in little memory.

use std::collections::VecDeque;

use anabranch_domain::Timestamp;

/// A new value replaces the earlier ones that are at most this much higher, and takes the highest of them. This bounds the
/// number of entries.
const TOLERANCE: f64 = 1.05;
/// Lower loads count as none.
const NEGLIGIBLE: f64 = 1e-4;

/// The values of a series, each with its time, that no later value has exceeded.
///
/// **Invariant:** times ascend and values descend.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct WindowMax(VecDeque<(Timestamp, f64)>);

impl WindowMax {
    /// Adds the newest value, and drops those before `oldest`.
    pub(crate) fn add(&mut self, value: f64, at: Timestamp, oldest: Timestamp) {
        let mut value = if value < NEGLIGIBLE { 0.0 } else { value };
        let near = value * TOLERANCE;
        while let Some((_, last)) = self.0.pop_back_if(|(_, last)| *last <= near) {
            value = value.max(last);
        }
        while self.0.pop_front_if(|(time, _)| *time < oldest).is_some() {}
        self.0.push_back((at, value));
    }

    /// The highest value from `start` on. The newest value lasts until there is another.
    pub(crate) fn since(&self, start: Timestamp) -> f64 {
        let first = self.0.partition_point(|(time, _)| *time < start);
        let highest = self.0.get(first).or(self.0.back());
        highest.map_or(0.0, |(_, value)| *value)
    }

    /// An upper bound for the sum of the series.
    pub(crate) fn sum<'a>(all: impl Iterator<Item = &'a Self>) -> Self {
        let all: Vec<_> = all.collect();
        let entries = all.iter().flat_map(|series| &series.0);
        let mut times: Vec<_> = entries.map(|(time, _)| *time).collect();
        times.sort_unstable();
        times.dedup();
        let mut sum = Self::default();
        for time in times {
            let value = all.iter().map(|series| series.since(time)).sum();
            sum.add(value, time, Timestamp::EPOCH);
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_is_never_below_the_true_maximum_and_little_above(
            values in prop::collection::vec(0.001_f64..5.0, 1..300), start in 0_usize..300,
        ) {
            let mut series = WindowMax::default();
            for (second, value) in (0..).zip(&values) {
                series.add(*value, Timestamp::from_secs(second), Timestamp::EPOCH);
            }
            let start = start.min(values.len() - 1);
            let expected = values[start..].iter().copied().fold(0.0, f64::max);
            let found = series.since(Timestamp::from_secs(start as u64));
            prop_assert!((expected..=expected * TOLERANCE).contains(&found), "{found} {expected}");
        }
    }
}
