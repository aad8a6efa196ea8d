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
    /// The one that has read last is at the end.
    readers: Vec<Reader>,
    /// The read load, and its time.
    load: Option<(f64, Timestamp)>,
}

#[derive(Clone, Debug, Default)]
struct Reader {
    next_ordinal: u64,
    marks: VecDeque<Mark>,
}

/// At `at`, the reader read a record that had arrived at `arrival`.
#[derive(Clone, Copy, Debug)]
struct Mark {
    at: Timestamp,
    arrival: Timestamp,
}

impl Readers {
    /// `cost` is in seconds of the read limit.
    pub(super) fn add(&mut self, read: Read, cost: f64, now: Timestamp) {
        self.load = Some((self.load(now) + cost / LOAD_SECS, now));
        let continues = |reader: &Reader| reader.next_ordinal == read.first_ordinal;
        let mut reader = match self.readers.iter().position(continues) {
            Some(index) => self.readers.remove(index),
            None => Reader::default(),
        };
        reader.next_ordinal = read.next_ordinal;
        let is_recent = |mark: &Mark| now.saturating_since(mark.at) < MARK_INTERVAL;
        if !reader.marks.back().is_some_and(is_recent) {
            if reader.marks.len() == MARKS {
                reader.marks.pop_front();
            }
            reader.marks.push_back(Mark {
                at: now,
                arrival: read.first_arrival,
            });
        }
        if self.readers.len() == READERS_MAX {
            // Single reads must not push out a slow reader, which comes rarely.
            let single = self.readers.iter().position(|it| it.marks.len() == 1);
            self.readers.remove(single.unwrap_or(0));
        }
        self.readers.push(reader);
    }

    pub(super) fn load(&self, now: Timestamp) -> f64 {
        self.load.map_or(0.0, |(load, at)| {
            load * (-now.saturating_since(at).as_secs_f64() / LOAD_SECS).exp()
        })
    }

    pub(super) fn slowest_pace(&self, now: Timestamp) -> f64 {
        let paces = self.readers.iter().filter_map(|it| it.slow_pace(now));
        paces.fold(1.0, f64::min)
    }
}

impl Reader {
    /// The pace of a reader that is falling behind.
    fn slow_pace(&self, now: Timestamp) -> Option<f64> {
        let (first, last) = (self.marks.front()?, self.marks.back()?);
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
