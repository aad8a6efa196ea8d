//! Follows the readers of a shard, and finds those that fall behind.
//!
//! A read starts where the same reader's last read ended, so the shard can track any consumer without knowing its name. A
//! consumer that has stopped, or that repeats one read, shows no such progress.

use std::collections::VecDeque;
use std::time::Duration;

use super::PEAK_WINDOW;
use crate::Timestamp;

/// Beyond this number, a new reader of the shard replaces another. A stream has at most 20 fan-out consumers by default.
const READERS_MAX: usize = 32;
/// The time over which the read load is averaged. One read can use five seconds of the limit.
const LOAD_SECS: f64 = 30.0;
/// The interval between two samples (marks) of a reader's position.
const MARK_INTERVAL: Duration = Duration::from_secs(5);
/// A reader falls behind if its lag has grown from each of this many marks to the next. A pause affects only two.
const MARKS: usize = 4;
/// A reader with a smaller lag than this does not count as falling behind.
const LAG_MIN: Duration = Duration::from_secs(12);
/// The paces, between two marks, of a reader that falls behind. A slower reader is stuck, and a faster one keeps up.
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
    /// The reader that has called last is at the end.
    readers: Vec<Reader>,
    load: Option<DecayingLoad>,
}

/// The read load at the time of the last read. It decays exponentially from then on.
#[derive(Clone, Copy, Debug)]
struct DecayingLoad {
    load: f64,
    at: Timestamp,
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
        let load = self.load(now) + cost / LOAD_SECS;
        self.load = Some(DecayingLoad { load, at: now });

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
        let known = self
            .readers
            .iter()
            .position(|reader| reader.next_ordinal == ordinal);
        let mut reader = match known {
            Some(index) => self.readers.remove(index),
            None => Reader::default(),
        };
        reader.next_ordinal = ordinal;
        reader.called_at = now;
        if self.readers.len() == READERS_MAX {
            // Evicts a reader with at most one mark first, so that one-off reads do not displace a slow reader that calls rarely.
            let single = self.readers.iter().position(|other| other.marks.len() <= 1);
            self.readers.remove(single.unwrap_or(0));
        }
        self.readers.push(reader);
        self.readers.last_mut().expect("it was just added")
    }

    pub(super) fn load(&self, now: Timestamp) -> f64 {
        self.load.map_or(0.0, |DecayingLoad { load, at }| {
            load * (-now.saturating_since(at).as_secs_f64() / LOAD_SECS).exp()
        })
    }

    pub(super) fn slowest_pace(&self, now: Timestamp) -> f64 {
        let paces = self
            .readers
            .iter()
            .filter_map(|reader| reader.slow_pace(now));
        paces.fold(self.pace_within_limit(now), f64::min)
    }

    /// The pace that the read limit allows each reader.
    ///
    /// Readers that compete for the limit alternate: one catches up completely, while the others read nothing. So none of them has
    /// a slow pace, and only the sum of their needs shows that they cannot all keep up.
    fn pace_within_limit(&self, now: Timestamp) -> f64 {
        let active = self
            .readers
            .iter()
            .filter(|reader| now.saturating_since(reader.called_at) <= ACTIVE_WITHIN);
        if !active.clone().any(|reader| reader.is_waiting) {
            return 1.0;
        }

        // A throttled reader that has read too little to be measured is assumed to need as much as the least of the others.
        let least = active
            .clone()
            .filter_map(Reader::need)
            .filter(|need| *need > 0.0)
            .reduce(f64::min);
        let need: f64 = active
            .filter_map(|reader| reader.need().or(least.filter(|_| reader.is_waiting)))
            .sum();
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

/// How many seconds of the shard a reader has read in each second between two marks.
fn pace(from: &Mark, to: &Mark) -> f64 {
    let read = to.arrival.saturating_since(from.arrival);
    read.div_duration_f64(to.at.saturating_since(from.at))
}
