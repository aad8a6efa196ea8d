//! Measures the write rates of a shard over the last seconds, and the peaks of its bursts.

use std::collections::VecDeque;
use std::ops::AddAssign;
use std::time::Duration;

use super::{LoadReport, PEAK_WINDOW, RATE_WINDOW};
use crate::Timestamp;

/// Records within this time are counted together.
const SLOT: Duration = Duration::from_millis(200);
/// The longest burst that counts as a peak. Longer ones show in the mean.
const BURST_MAX: Duration = Duration::from_secs(8);
/// One peak is kept for each such period.
const PEAK_PERIOD: Duration = Duration::from_secs(5);
/// The age in a report is that of the last peak that reached this fraction of the highest one.
const NEAR: f64 = 0.9;
/// A burst of fewer records is a chance collision of large ones, which happens in any number of shards.
const BURST_RECORDS_MIN: f64 = 5.5;
/// A burst of fewer keys is that of one key, which no split divides.
const BURST_KEYS_MIN: f64 = 1.5;
/// The rate of a burst is taken over at least this many seconds, so that of a single batch is less than twice its peak.
const RATE_SECS_MIN: f64 = 0.55;

/// The share of each write limit that records use, in seconds of that limit.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    pub(super) bytes: f64,
    pub(super) records: f64,
}

impl Cost {
    fn times(self, factor: f64) -> Self {
        Self {
            bytes: self.bytes * factor,
            records: self.records * factor,
        }
    }

    fn highest(self) -> f64 {
        self.bytes.max(self.records)
    }
}

impl AddAssign for Cost {
    fn add_assign(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.records += other.records;
    }
}

/// The records that arrived within one [`SLOT`].
#[derive(Clone, Copy, Debug)]
struct Slot {
    first_at: Timestamp,
    last_at: Timestamp,
    new: Cost,
    /// `new`, with at most one second for a record: a full token bucket admits a record of any size.
    burst: Cost,
    /// The sums of the squares of what each record, and each run of records with one key, adds to `burst`. The square of
    /// a sum, divided by the sum of the squares, is the number of its parts, where small ones count less.
    record_squares: f64,
    run_squares: f64,
    accepted: Cost,
    throttled: Cost,
}

#[derive(Clone, Copy, Debug)]
struct Peak {
    load: f64,
    /// The rate of the burst if it was throttled. At least `load`.
    rate: f64,
    at: Timestamp,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Writes {
    /// Oldest first. The last one is not in `peaks` yet.
    slots: VecDeque<Slot>,
    peaks: VecDeque<Peak>,
    /// The run that the last record belongs to. `None` if that record has no key.
    run: Option<KeyRun>,
}

/// Consecutive records with the same key.
#[derive(Clone, Copy, Debug)]
struct KeyRun {
    /// A hash of the key.
    key: u64,
    /// What the records have added to the burst.
    size: f64,
}

impl Writes {
    /// `new` is the fraction of the record that counts as new load. `key` is a hash of its keys, if it has one.
    pub(super) fn add(
        &mut self,
        key: Option<u64>,
        cost: Cost,
        new: f64,
        is_admitted: bool,
        now: Timestamp,
    ) {
        let is_current = |slot: &Slot| now.saturating_since(slot.first_at) < SLOT;
        if !self.slots.back().is_some_and(is_current) {
            self.start_slot(now);
        }
        let slot = self.slots.back_mut().expect("a slot was started");
        slot.last_at = slot.last_at.max(now);
        slot.new += cost.times(new);
        let bytes = cost.bytes.min(1.0);
        let burst = Cost { bytes, ..cost }.times(new);
        slot.burst += burst;
        let size = burst.highest();
        let continued = self.run.filter(|run| Some(run.key) == key);
        let before = continued.map_or(0.0, |run| run.size);
        self.run = key.map(|key| KeyRun {
            key,
            size: before + size,
        });
        slot.record_squares += size * size;
        slot.run_squares += size * (size + 2.0 * before);
        if is_admitted {
            slot.accepted += cost;
        } else {
            slot.throttled += cost;
        }
    }

    fn start_slot(&mut self, now: Timestamp) {
        if let Some(peak) = self.newest_peak() {
            let period = |peak: &Peak| peak.at.as_secs() / PEAK_PERIOD.as_secs();
            match self.peaks.back_mut() {
                Some(last) if period(last) != period(&peak) => self.peaks.push_back(peak),
                Some(last) => {
                    if peak.load >= last.load || peak.rate > last.rate {
                        last.at = peak.at;
                    }
                    last.load = last.load.max(peak.load);
                    last.rate = last.rate.max(peak.rate);
                }
                None => self.peaks.push_back(peak),
            }
        }
        self.peaks
            .retain(|peak| now.saturating_since(peak.at) <= PEAK_WINDOW);
        let is_old = |slot: &Slot| now.saturating_since(slot.first_at) > BURST_MAX;
        while self.slots.front().is_some_and(is_old) {
            self.slots.pop_front();
        }
        // A run goes on in the next slot only if that follows at once.
        let is_next = |slot: &Slot| now.saturating_since(slot.last_at) < SLOT;
        self.run = self.run.filter(|_| self.slots.back().is_some_and(is_next));
        self.slots.push_back(Slot {
            first_at: now,
            last_at: now,
            new: Cost::default(),
            burst: Cost::default(),
            record_squares: 0.0,
            run_squares: 0.0,
            accepted: Cost::default(),
            throttled: Cost::default(),
        });
    }

    /// The limit that the bursts up to the newest record need. Within `t` seconds, a token bucket admits `1 + t` seconds'
    /// worth.
    fn newest_peak(&self) -> Option<Peak> {
        let at = self.slots.back()?.last_at;
        let mut sum = Cost::default();
        let mut load = 0.0_f64;
        let mut rate = 0.0_f64;
        let mut record_squares = 0.0;
        let mut run_squares = 0.0;
        for slot in self.slots.iter().rev() {
            sum += slot.burst;
            record_squares += slot.record_squares;
            run_squares += slot.run_squares;
            let secs = at.saturating_since(slot.first_at).as_secs_f64();
            let square = sum.highest() * sum.highest();
            let is_divisible = square >= BURST_RECORDS_MIN * record_squares
                && square >= BURST_KEYS_MIN * run_squares;
            let needed = sum.highest() / (1.0 + secs);
            let needed = if is_divisible {
                needed
            } else {
                needed.min(1.0)
            };
            load = load.max(needed);
            rate = rate.max(if needed > 1.0 {
                sum.highest() / secs.max(RATE_SECS_MIN)
            } else {
                needed
            });
        }
        Some(Peak { load, rate, at })
    }

    pub(super) fn report(&self, now: Timestamp) -> LoadReport {
        let rate = |of: fn(&Slot) -> Cost| {
            let mut sum = Cost::default();
            let slots = self.slots.iter().rev();
            for slot in slots.take_while(|slot| now.saturating_since(slot.first_at) < RATE_WINDOW) {
                sum += of(slot);
            }
            sum.highest() / RATE_WINDOW.as_secs_f64()
        };
        let rates = LoadReport {
            load: rate(|slot| slot.new),
            accepted: rate(|slot| slot.accepted),
            throttled: rate(|slot| slot.throttled),
            ..LoadReport::IDLE
        };

        let height = |peak: &Peak| {
            if rates.is_held_back() {
                peak.rate
            } else {
                peak.load
            }
        };
        let recent = self
            .peaks
            .iter()
            .copied()
            .chain(self.newest_peak())
            .filter(|peak| now.saturating_since(peak.at) <= PEAK_WINDOW);
        let highest = recent.clone().map(|peak| height(&peak)).fold(0.0, f64::max);
        let last_near_highest = recent
            .filter(|peak| height(peak) >= NEAR * highest)
            .map(|peak| peak.at)
            .max();
        let age = last_near_highest.map(|at| now.saturating_since(at));
        LoadReport {
            peak: highest,
            peak_age_secs: age.unwrap_or_default().as_secs_f64(),
            ..rates
        }
    }
}
