//! The traffic of a shard over the last seven days, in constant memory.
//!
//! The newest traffic has the finest resolution:
//!
//! | Resolution | Kept for |
//! |---|---|
//! | 5 s | 15 min |
//! | 1 min | 6 h |
//! | 10 min | 24 h |
//! | 1 h | 7 days |
//!
//! **Invariant:** a period without traffic needs no memory. Periods start at multiples of their length, so the histories
//! of several replicas can be added.

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::time::CLOCK_SKEW_MAX;
use crate::{LoadCounts, ShardUid, Timestamp};

/// The length of the periods of a history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resolution {
    FiveSeconds,
    Minute,
    TenMinutes,
    Hour,
}

impl Resolution {
    pub const ALL: [Self; 4] = [
        Self::FiveSeconds,
        Self::Minute,
        Self::TenMinutes,
        Self::Hour,
    ];

    /// The length of a period.
    pub const fn period(self) -> Duration {
        Duration::from_secs(match self {
            Self::FiveSeconds => 5,
            Self::Minute => 60,
            Self::TenMinutes => 600,
            Self::Hour => 3_600,
        })
    }

    /// How long periods are kept.
    pub const fn kept(self) -> Duration {
        Duration::from_secs(match self {
            Self::FiveSeconds => 900,
            Self::Minute => 6 * 3_600,
            Self::TenMinutes => 24 * 3_600,
            Self::Hour => 7 * 24 * 3_600,
        })
    }

    /// The finest resolution that is still kept for `start`.
    pub fn reaching(start: Timestamp, now: Timestamp) -> Self {
        let age = now.saturating_since(start);
        let fitting = Self::ALL
            .into_iter()
            .find(|resolution| age <= resolution.kept());
        fitting.unwrap_or(Self::Hour)
    }

    /// The resolution with this period.
    pub fn from_period(period: Duration) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|resolution| resolution.period() == period)
    }

    /// The start of the period that contains `time`.
    pub fn start_of(self, time: Timestamp) -> Timestamp {
        let period = self.period().as_secs();
        Timestamp::from_secs(time.as_secs() / period * period)
    }
}

/// The traffic within one period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "[u64; 6]", into = "[u64; 6]")]
pub struct LoadPeriod {
    pub start: Timestamp,
    pub counts: LoadCounts,
}

/// The stored form is short, because a busy shard has 850 periods.
impl From<LoadPeriod> for [u64; 6] {
    fn from(period: LoadPeriod) -> Self {
        let counts = period.counts;
        [
            period.start.as_secs(),
            counts.accepted_bytes,
            counts.accepted_records,
            counts.refused_bytes,
            counts.refused_records,
            counts.read_bytes,
        ]
    }
}

impl From<[u64; 6]> for LoadPeriod {
    fn from(stored: [u64; 6]) -> Self {
        let [
            start,
            accepted_bytes,
            accepted_records,
            refused_bytes,
            refused_records,
            read_bytes,
        ] = stored;
        Self {
            start: Timestamp::from_secs(start),
            counts: LoadCounts {
                accepted_bytes,
                accepted_records,
                refused_bytes,
                refused_records,
                read_bytes,
            },
        }
    }
}

/// What is known about the recent traffic of some shards.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PastTraffic {
    /// The periods with traffic, oldest first.
    pub periods: HashMap<ShardUid, Vec<LoadPeriod>>,
    /// The times for which a replica cannot tell its traffic, because its process was killed or does not answer.
    pub gaps: HashMap<ShardUid, Vec<Range<Timestamp>>>,
}

impl PastTraffic {
    pub fn of(&self, shard: ShardUid) -> &[LoadPeriod] {
        self.periods.get(&shard).map_or(&[], Vec::as_slice)
    }

    /// Whether traffic of the shard within `time` may be missing.
    pub fn has_gap(&self, shard: ShardUid, time: &Range<Timestamp>) -> bool {
        let mut gaps = self.gaps.get(&shard).into_iter().flatten();
        gaps.any(|gap| gap.start < time.end && time.start < gap.end)
    }

    pub fn add_gaps(&mut self, shard: ShardUid, gaps: &[Range<Timestamp>]) {
        if !gaps.is_empty() {
            self.gaps.entry(shard).or_default().extend_from_slice(gaps);
        }
    }
}

/// The traffic of one shard over time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadHistory {
    /// One for each resolution.
    levels: [Level; Resolution::ALL.len()],
}

impl LoadHistory {
    /// Adds traffic that was counted at `time`, and drops periods that are too old.
    pub fn add(&mut self, time: Timestamp, counts: LoadCounts) {
        for (resolution, level) in Resolution::ALL.into_iter().zip(&mut self.levels) {
            let start = resolution.start_of(time);
            // Drops periods with a future time from a wrong clock. They would collect all traffic until that time.
            let is_ahead = |period: &LoadPeriod| period.start > time.plus(CLOCK_SKEW_MAX);
            if level.newest.as_ref().is_some_and(is_ahead) {
                let past: Vec<_> = level.periods().filter(|period| !is_ahead(period)).collect();
                *level = past.into();
            }
            match &mut level.newest {
                // After the clock went back, the traffic belongs to the newest period.
                Some(newest) if newest.start >= start => newest.counts += counts,
                _ => level.push(LoadPeriod { start, counts }),
            }
            level.drop_before(time.minus(resolution.kept()));
        }
    }

    /// The periods with traffic that start at `since` or later.
    pub fn periods(
        &self,
        resolution: Resolution,
        since: Timestamp,
    ) -> impl Iterator<Item = LoadPeriod> + '_ {
        let periods = self.levels[resolution as usize].periods();
        periods.filter(move |period| period.start >= since)
    }
}

/// The periods with traffic of one resolution.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<LoadPeriod>", into = "Vec<LoadPeriod>")]
struct Level {
    /// Oldest first, each as six LEB128 numbers: a third of their plain size.
    older: Vec<u8>,
    newest: Option<LoadPeriod>,
}

impl Level {
    /// Six numbers of ten bytes.
    const PERIOD_BYTES_MAX: usize = 60;

    fn push(&mut self, period: LoadPeriod) {
        let Some(complete) = self.newest.replace(period) else {
            return;
        };
        // Grows in small steps, because doubling the capacity would leave up to half of it unused.
        if self.older.capacity() - self.older.len() < Self::PERIOD_BYTES_MAX {
            self.older.reserve_exact(4 * Self::PERIOD_BYTES_MAX);
        }
        for mut number in <[u64; 6]>::from(complete) {
            while number > 0x7f {
                self.older.push(number.to_le_bytes()[0] | 0x80);
                number >>= 7;
            }
            self.older.push(number.to_le_bytes()[0]);
        }
    }

    fn drop_before(&mut self, oldest: Timestamp) {
        let mut kept = &self.older[..];
        while let Some((period, rest)) = first_period(kept)
            && period.start < oldest
        {
            kept = rest;
        }
        let dropped = self.older.len() - kept.len();
        self.older.drain(..dropped);
    }

    fn periods(&self) -> impl Iterator<Item = LoadPeriod> + '_ {
        let first = first_period(&self.older);
        let older = std::iter::successors(first, |(_, rest)| first_period(rest));
        older.map(|(period, _)| period).chain(self.newest)
    }
}

/// The first period in [`Level::older`], and the bytes after it.
fn first_period(mut bytes: &[u8]) -> Option<(LoadPeriod, &[u8])> {
    let mut numbers = [0_u64; 6];
    for number in &mut numbers {
        let (digits, rest) = bytes.split_at(bytes.iter().position(|byte| *byte < 0x80)? + 1);
        let digits = digits.iter().rev().map(|byte| u64::from(byte & 0x7f));
        *number = digits.fold(0, |high, low| (high << 7) | low);
        bytes = rest;
    }
    Some((numbers.into(), bytes))
}

impl From<Vec<LoadPeriod>> for Level {
    fn from(periods: Vec<LoadPeriod>) -> Self {
        let mut level = Self::default();
        for period in periods {
            level.push(period);
        }
        level
    }
}

impl From<Level> for Vec<LoadPeriod> {
    fn from(level: Level) -> Self {
        level.periods().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Timestamp = Timestamp::from_secs(1_700_002_800);

    fn bytes(accepted_bytes: u64) -> LoadCounts {
        LoadCounts {
            accepted_bytes,
            ..LoadCounts::default()
        }
    }

    #[test]
    fn old_traffic_keeps_its_sum_at_a_coarser_resolution() {
        let mut history = LoadHistory::default();
        // One byte each 5 s for a day.
        for second in (0..24 * 3_600).step_by(5) {
            history.add(START.plus(Duration::from_secs(second)), bytes(1));
        }
        let now = START.plus(Duration::from_hours(24));
        for (age, period, count) in [
            (Duration::from_mins(15), 5, 180),
            (Duration::from_hours(1), 60, 60),
            (Duration::from_hours(12), 600, 72),
            (Duration::from_hours(48), 3_600, 24),
        ] {
            let since = now.minus(age);
            let resolution = Resolution::reaching(since, now);
            assert_eq!(resolution.period().as_secs(), period);
            let periods: Vec<_> = history.periods(resolution, since).collect();
            assert_eq!(periods.len(), count, "{resolution:?}");
            assert!(periods.iter().all(|it| it.counts == bytes(period / 5)));
        }
        let kept: usize = history.levels.iter().map(|it| it.periods().count()).sum();
        assert!(kept <= 180 + 360 + 144 + 168 + 4, "{kept}");
    }

    #[test]
    fn traffic_has_its_own_time_again_after_a_clock_that_was_far_ahead() {
        let mut history = LoadHistory::default();
        history.add(START.plus(Duration::from_hours(3)), bytes(1));
        history.add(START, bytes(2));
        let periods = history.periods(Resolution::FiveSeconds, Timestamp::EPOCH);
        let periods: Vec<_> = periods.map(|it| (it.start, it.counts)).collect();
        assert_eq!(periods, [(START, bytes(2))]);
    }

    #[test]
    fn a_week_at_the_limits_of_a_shard_needs_17_kib() {
        let counts = LoadCounts {
            accepted_bytes: 60 << 20,
            accepted_records: 60_000,
            read_bytes: 120 << 20,
            ..LoadCounts::default()
        };
        let mut history = LoadHistory::default();
        let week = 7 * 24 * 3_600;
        let recent = 1_000;
        for second in (0..week)
            .step_by(60)
            .chain((week..week + recent).step_by(5))
        {
            history.add(START.plus(Duration::from_secs(second)), counts);
        }
        let bytes: usize = history.levels.iter().map(|it| it.older.capacity()).sum();
        assert!(bytes <= 17 << 10, "{bytes}");
    }

    #[test]
    fn the_stored_form_is_that_of_the_releases() {
        let stored = r#"{"levels":[[[5,0,127,128,16384,18446744073709551615],[10,1,2,3,4,5]],[[0,1,2,3,4,5]],[],[]]}"#;
        let history: LoadHistory = serde_json::from_str(stored).expect("valid");
        assert_eq!(serde_json::to_string(&history).expect("JSON"), stored);
    }

    #[test]
    fn traffic_is_not_lost_when_the_clock_goes_back() {
        let mut history = LoadHistory::default();
        history.add(START.plus(Duration::from_mins(5)), bytes(1));
        history.add(START, bytes(2));
        let periods = history.periods(Resolution::Minute, Timestamp::EPOCH);
        assert_eq!(
            periods.map(|it| it.counts).collect::<Vec<_>>(),
            vec![bytes(3)]
        );
    }
}
