//! Follows the readers of a shard, and finds those that fall behind.
//!
//! A read continues where the reader's last one ended, so the shard can follow any consumer without knowing its name. A
//! consumer that has stopped, or that repeats one read, continues nothing.

use std::collections::VecDeque;
use std::time::Duration;

use super::PEAK_WINDOW;
use crate::Timestamp;

/// More readers of one shard replace each other. A stream has at most 20 fan-out consumers by default.
const READERS_MAX: usize = 32;
/// The time over which the read load is averaged. One read can use five seconds of the limit.
const LOAD_SECS: f64 = 30.0;
/// The positions of a reader are noted this far apart.
const MARK_INTERVAL: Duration = Duration::from_secs(5);
/// A reader falls behind if its lag has grown from each of this many marks to the next. A pause affects only two.
const MARKS: usize = 4;
/// A smaller lag is ordinary.
const LAG_MIN: Duration = Duration::from_secs(12);
/// Between two marks, a slower reader is stuck and a faster one keeps up.
const PACES: std::ops::Range<f64> = 0.01..0.98;
/// A reader competes for the read limit if it has called within this time.
const ACTIVE_WITHIN: Duration = Duration::from_secs(10);
/// Readers can use this fraction of the read limit together. A large read leaves some of it unused.
const USABLE: f64 = 0.85;

/// A read that returned records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Read {
    /// The ordinal of its first record.
    pub first_ordinal: u64,
    /// The ordinal after its last record.
    pub next_ordinal: u64,
    /// When its first record arrived.
    pub first_arrival: Timestamp,
    /// The bytes that count against the limit of `GetRecords`. Zero for enhanced fan-out.
    pub polled_bytes: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Readers {
    /// The one that has called last is at the end.
    readers: Vec<Reader>,
    /// The read load, and its time.
    load: Option<(f64, Timestamp)>,
}

#[derive(Clone, Debug, Default)]
struct Reader {
    next_ordinal: u64,
    /// What its reads have cost so far, in seconds of the read limit.
    cost: f64,
    called_at: Timestamp,
    /// Whether its last call was throttled.
    is_waiting: bool,
    marks: VecDeque<Mark>,
}

/// At `at`, the reader read a record that had arrived at `arrival`.
#[derive(Clone, Copy, Debug)]
struct Mark {
    at: Timestamp,
    arrival: Timestamp,
    /// The cost of its earlier reads.
    cost: f64,
}

impl Readers {
    /// `cost` is in seconds of the read limit.
    pub(super) fn add(&mut self, read: Read, cost: f64, now: Timestamp) {
        self.load = Some((self.load(now) + cost / LOAD_SECS, now));
        let reader = self.calling_at(read.first_ordinal, now);
        reader.is_waiting = false;
        reader.next_ordinal = read.next_ordinal;
        let is_recent = |mark: &Mark| now.saturating_since(mark.at) < MARK_INTERVAL;
        if !reader.marks.back().is_some_and(is_recent) {
            if reader.marks.len() == MARKS {
                reader.marks.pop_front();
            }
            reader.marks.push_back(Mark {
                at: now,
                arrival: read.first_arrival,
                cost: reader.cost,
            });
        }
        reader.cost += cost;
    }

    pub(super) fn add_throttled(&mut self, ordinal: u64, now: Timestamp) {
        self.calling_at(ordinal, now).is_waiting = true;
    }

    /// The reader whose last read ended before `ordinal`, or a new one. Of several, the one that has waited longest.
    fn calling_at(&mut self, ordinal: u64, now: Timestamp) -> &mut Reader {
        let mut reader = match self
            .readers
            .iter()
            .position(|it| it.next_ordinal == ordinal)
        {
            Some(index) => self.readers.remove(index),
            None => Reader::default(),
        };
        reader.next_ordinal = ordinal;
        reader.called_at = now;
        if self.readers.len() == READERS_MAX {
            // Single reads must not push out a slow reader, which comes rarely.
            let single = self.readers.iter().position(|it| it.marks.len() <= 1);
            self.readers.remove(single.unwrap_or(0));
        }
        self.readers.push(reader);
        self.readers.last_mut().expect("it was just added")
    }

    pub(super) fn load(&self, now: Timestamp) -> f64 {
        self.load.map_or(0.0, |(load, at)| {
            load * (-now.saturating_since(at).as_secs_f64() / LOAD_SECS).exp()
        })
    }

    pub(super) fn slowest_pace(&self, now: Timestamp) -> f64 {
        let paces = self.readers.iter().filter_map(|it| it.slow_pace(now));
        paces.fold(self.pace_within_limit(now), f64::min)
    }

    /// Readers that compete for the read limit take turns: one catches up completely, while the others read nothing. So
    /// none of them has a slow pace, and only the sum of their needs shows that they cannot all keep up.
    fn pace_within_limit(&self, now: Timestamp) -> f64 {
        let is_active = |it: &&Reader| now.saturating_since(it.called_at) <= ACTIVE_WITHIN;
        let active = self.readers.iter().filter(is_active);
        if !active.clone().any(|it| it.is_waiting) {
            return 1.0;
        }
        // One that has hardly had a turn needs as much as the others.
        let least = active
            .clone()
            .filter_map(Reader::need)
            .filter(|it| *it > 0.0)
            .reduce(f64::min);
        let needs = active.filter_map(|it| it.need().or(least.filter(|_| it.is_waiting)));
        let need: f64 = needs.sum();
        if need > USABLE { USABLE / need } else { 1.0 }
    }
}

impl Reader {
    /// The fraction of the read limit that the reader needs to keep up.
    fn need(&self) -> Option<f64> {
        let first = self.marks.front()?;
        let last = self.marks.back()?;
        let read = last.arrival.saturating_since(first.arrival);
        (read >= MARK_INTERVAL).then(|| (last.cost - first.cost) / read.as_secs_f64())
    }

    /// The pace of a reader that is falling behind.
    fn slow_pace(&self, now: Timestamp) -> Option<f64> {
        let first = self.marks.front()?;
        let last = self.marks.back()?;
        let mut steps = self.marks.iter().zip(self.marks.iter().skip(1));
        let falls_behind = self.marks.len() == MARKS
            && now.saturating_since(last.at) <= PEAK_WINDOW
            && last.at.saturating_since(last.arrival) >= LAG_MIN
            && steps.all(|(from, to)| PACES.contains(&pace(from, to)));
        falls_behind.then(|| pace(first, last))
    }
}

fn pace(from: &Mark, to: &Mark) -> f64 {
    let read = to.arrival.saturating_since(from.arrival);
    read.div_duration_f64(to.at.saturating_since(from.at))
}
