//! Tracks the load of one shard over time: its averages, bursts, highest loads and slow consumers.

use std::time::Duration;

use anabranch_domain::load_meter::{LoadReport, PEAK_WINDOW, RATE_WINDOW};
use anabranch_domain::{HashKeyRange, Timestamp};

use crate::averages::Averages;
use crate::loads::{Reading, ShardLoad};
use crate::policy::Policy;
use crate::window_max::WindowMax;

/// For this long after a shard opens, its traffic is not its real load: it includes the puts that waited for the reshard.
const START: Duration = Duration::from_secs(2);
/// The longest time that new shards get for the records that producers have held back.
const BACKLOG_TIME_MAX: Duration = Duration::from_secs(45);
/// The load of each child that is assumed if producers have hidden the load of the parent.
const HELD_BACK_LOAD: f64 = 0.6;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ShardHistory {
    pub(crate) range: HashKeyRange,
    /// The newest reading.
    pub(crate) reading: Option<Reading>,
    pub(crate) averages: Averages,
    /// Since when the averages have been above their thresholds.
    pub(crate) over_since: Option<Timestamp>,
    pub(crate) bursts: Option<Bursts>,
    /// Since when a consumer has been falling behind.
    pub(crate) slow_reader_since: Option<Timestamp>,
    /// What one consumer read of the shard's parent at most, as a fraction of the write limit, if it fell behind there.
    pub(crate) parent_read_capacity: Option<f64>,
    /// The shard's part of its parents' peak. It counts for some time, because the next such burst may not have come yet.
    inherited_peak: f64,
    inherited_peak_until: Timestamp,
    /// Traffic before this time is not the shard's own load.
    settles_at: Timestamp,
    /// For how long producers have been retrying throttled records.
    retried_for: Duration,
    /// The newest period without a gap in the readings.
    known: Option<Period>,
    means: WindowMax,
    peaks: WindowMax,
    reads: WindowMax,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Period {
    start: Timestamp,
    end: Timestamp,
}

impl Period {
    fn intersection(self, other: Self) -> Self {
        Self {
            start: self.start.max(other.start),
            end: self.end.min(other.end),
        }
    }
}

/// Throttled peaks, each within [`PEAK_WINDOW`] of the one before.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Bursts {
    pub(crate) peak: f64,
    pub(crate) first_at: Timestamp,
    pub(crate) last_at: Timestamp,
    /// The number of readings that showed another burst.
    pub(crate) count: u32,
}

/// The highest loads within some time, as fractions of the limits.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Usage {
    /// Over 15 s.
    pub(crate) mean: f64,
    pub(crate) peak: f64,
    pub(crate) read: f64,
}

impl Usage {
    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            mean: self.mean + other.mean,
            peak: self.peak + other.peak,
            read: self.read + other.read,
        }
    }
}

impl ShardHistory {
    /// A shard that replaces `parents`, or a part of them. The first parent has `children` children.
    pub(crate) fn new(shard: &ShardLoad, parents: &[&Self], children: u32) -> Self {
        let peak: f64 = parents
            .iter()
            .map(|parent| parent.peak_at(shard.opened_at))
            .sum();
        let mut new = Self {
            inherited_peak: peak / f64::from(children.max(1)),
            inherited_peak_until: shard.opened_at.plus(PEAK_WINDOW),
            range: shard.range,
            reading: None,
            averages: Averages::default(),
            over_since: None,
            bursts: None,
            slow_reader_since: None,
            parent_read_capacity: None,
            settles_at: shard.opened_at.plus(START),
            retried_for: Duration::ZERO,
            known: None,
            means: WindowMax::default(),
            peaks: WindowMax::default(),
            reads: WindowMax::default(),
        };

        let is_merge_of_parents =
            parents
                .first()
                .zip(parents.last())
                .is_some_and(|(first, last)| {
                    first.range.start() == shard.range.start()
                        && last.range.end() == shard.range.end()
                });
        if is_merge_of_parents {
            new.continue_merged(parents);
        } else if let [parent] = parents {
            new.parent_read_capacity = parent.read_capacity();
            new.settles_at = new.settles_at.plus(parent.backlog_time(children));
        }
        new
    }

    /// A merged shard inherits the load history of its parents. Otherwise each step of a rate-limited scale-down would wait for
    /// another stabilization window.
    fn continue_merged(&mut self, parents: &[&Self]) {
        let known: Option<Vec<_>> = parents.iter().map(|parent| parent.known).collect();
        self.known = known.and_then(|periods| periods.into_iter().reduce(Period::intersection));
        self.means = WindowMax::sum(parents.iter().map(|parent| &parent.means));
        self.peaks = WindowMax::sum(parents.iter().map(|parent| &parent.peaks));
        self.reads = WindowMax::sum(parents.iter().map(|parent| &parent.reads));
    }

    /// How long `children` shards need for the records that producers have kept for retries.
    fn backlog_time(&self, children: u32) -> Duration {
        let report = self.report();
        let children = f64::from(children);
        let mut load = self
            .averages
            .demand()
            .max(self.bursts.map_or(0.0, |bursts| bursts.peak));
        if report.is_held_back() {
            load = load.max(HELD_BACK_LOAD * children);
        }
        if !report.has_retries() || !(1.0..children).contains(&load) {
            return Duration::ZERO;
        }
        // The backlog has grown during the reshard, and it is not spread evenly over the children.
        let backlog = 1.5 * (load - 1.0) * (self.retried_for + RATE_WINDOW).as_secs_f64();
        let secs = backlog / (children - load);
        Duration::from_secs_f64(secs.min(BACKLOG_TIME_MAX.as_secs_f64()))
    }

    /// Adds a reading, unless it is not newer than the last one. Returns the time since the last reading.
    pub(crate) fn observe(
        &mut self,
        policy: &Policy,
        reading: Reading,
        now: Timestamp,
    ) -> Option<Duration> {
        let at = reading.at();
        let report = reading.report();
        let before = self.reading;
        if before.is_some_and(|before| at <= before.at()) {
            return None;
        }

        let passed = before.map_or(RATE_WINDOW, |before| at.saturating_since(before.at()));
        if before.is_some_and(|before| self.is_settled(before.at())) {
            self.averages.update(report, passed);
        } else {
            self.averages = Averages::of(report);
        }
        self.reading = Some(reading);

        let continued = self.known.filter(|known| at <= known.end.plus(PEAK_WINDOW));
        self.known = Some(Period {
            start: continued.map_or(at, |known| known.start),
            end: at,
        });
        let oldest = at.minus(policy.loads_kept());
        self.peaks.add(self.peak_at(at), at, oldest);
        self.reads.add(report.read, at, oldest);
        self.means.add(self.averages.fast, at, oldest);

        self.retried_for = if report.has_retries() {
            self.retried_for + passed
        } else {
            Duration::ZERO
        };
        self.observe_bursts(report, at);

        let averages = self.averages;
        let is_over = averages.fast > policy.target
            && (averages.demand() > policy.split_above_fast()
                || averages.slow > policy.split_above_slow());
        self.over_since = (is_over && self.is_settled(at)).then(|| self.over_since.unwrap_or(now));
        let is_slow = self.read_capacity().is_some();
        self.slow_reader_since = is_slow.then(|| self.slow_reader_since.unwrap_or(now));
        Some(passed)
    }

    /// The peak of the newest reading, or the inherited peak if that is higher and still counts at `at`.
    fn peak_at(&self, at: Timestamp) -> f64 {
        let inherited = if at < self.inherited_peak_until {
            self.inherited_peak
        } else {
            0.0
        };
        self.report().peak.max(inherited)
    }

    /// Whether a reading at `at` shows the shard's own load.
    pub(crate) fn is_settled(&self, at: Timestamp) -> bool {
        at >= self.settles_at.plus(RATE_WINDOW)
    }

    fn observe_bursts(&mut self, report: &LoadReport, at: Timestamp) {
        let age = report.peak_age_secs.min(PEAK_WINDOW.as_secs_f64());
        let last_at = at.minus(Duration::from_secs_f64(age));
        // A later peak also counts as another burst, because the rates of a reading miss a burst between two scrapes.
        let is_later = |bursts: Bursts| last_at > bursts.last_at.plus(Duration::from_secs(1));
        let is_another = report.throttled > 0.0 || self.bursts.is_none_or(is_later);
        // A peak of exactly 1 may be a burst that no split divides.
        let has_throttled = report.throttled > 0.0 || self.bursts.is_some();
        let is_throttled = report.peak > 1.0 || report.peak >= 1.0 && has_throttled;
        self.bursts = (is_throttled && last_at > self.settles_at).then(|| Bursts {
            peak: report.peak,
            first_at: self.bursts.map_or(last_at, |bursts| bursts.first_at),
            last_at,
            count: self.bursts.map_or(0, |bursts| bursts.count) + u32::from(is_another),
        });
    }

    pub(crate) fn report(&self) -> &LoadReport {
        self.reading
            .as_ref()
            .map_or(&LoadReport::IDLE, Reading::report)
    }

    /// The write load that the shard's slowest consumer keeps up with. `None` unless one is falling behind.
    pub(crate) fn read_capacity(&self) -> Option<f64> {
        let pace = self.report().reader_pace;
        // An idle shard is left out: a split does not help a consumer that is slow to read its old records.
        (pace < 1.0 && self.report().peak > 0.0).then_some(pace * self.averages.slow)
    }

    /// Whether the newest reading shows the shard's own load.
    pub(crate) fn has_settled(&self) -> bool {
        self.reading
            .is_some_and(|reading| self.is_settled(reading.at()))
    }

    /// The load that the shard needs room for now. The peak of a smooth load that has ended does not count.
    pub(crate) fn current_load(&self) -> f64 {
        let report = self.report();
        let averages = self.averages;
        let is_recent = report.peak_age_secs <= 2.0 * RATE_WINDOW.as_secs_f64();
        if is_recent || averages.slow < 0.3 * report.peak {
            averages.fast.max(report.peak)
        } else {
            averages.fast
        }
    }

    /// Whether there are readings from `start` on, without a gap.
    pub(crate) fn is_known_since(&self, start: Timestamp) -> bool {
        self.known.is_some_and(|known| known.start <= start)
    }

    /// The highest observed loads from `start` on.
    pub(crate) fn usage_since(&self, start: Timestamp) -> Usage {
        Usage {
            mean: self.means.since(start),
            peak: self.peaks.since(start),
            read: self.reads.since(start),
        }
    }
}
