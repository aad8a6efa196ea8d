//! Records the times that a clock has shown, as a list of spans without a jump. It does no I/O.
//!
//! **Invariant:** [`ClockHistory::horizon`] of an age is not later than any time that the clock has shown within that
//! age. This holds whichever side of a jump is the right one.

use std::time::Duration;

use anabranch_domain::Timestamp;
use serde::{Deserialize, Serialize};

const VERSION: u32 = 1;
/// Beyond this number, the two oldest spans become one.
const SPANS_MAX: usize = 64;

/// What a process must remember of its clock for the next start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Stored", into = "Stored")]
pub struct ClockHistory {
    /// Oldest first.
    earlier: Vec<Span>,
    current: Span,
}

/// A period in which the clock did not jump.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Span {
    from: Timestamp,
    /// How much time has certainly passed.
    millis: u64,
    /// The process did not run during the jump to `from`, so that time may really have passed.
    is_after_stop: bool,
    /// The previous span was inferred from the newest record, so the gap may also be a time without writes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_after_record: bool,
}

/// The lower and upper bounds of the current time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub low: Timestamp,
    pub high: Timestamp,
}

/// A gap between two spans, during which the process did not run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stop {
    /// The index of the span before the gap.
    before: usize,
    pub length: Duration,
    /// The time that has certainly passed since the end of the gap.
    pub age: Duration,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    version: u32,
    spans: Vec<Span>,
}

impl TryFrom<Stored> for ClockHistory {
    type Error = String;

    fn try_from(Stored { version, mut spans }: Stored) -> Result<Self, String> {
        if version != VERSION {
            return Err(format!(
                "it has version {version}, and this release reads version {VERSION}"
            ));
        }
        let current = spans.pop().ok_or("it has no span")?;
        Ok(Self {
            earlier: spans,
            current,
        })
    }
}

impl From<ClockHistory> for Stored {
    fn from(history: ClockHistory) -> Self {
        Self {
            version: VERSION,
            spans: history.spans().copied().collect(),
        }
    }
}

impl Span {
    const fn length(&self) -> Duration {
        Duration::from_millis(self.millis)
    }

    fn end(&self) -> Timestamp {
        self.from.plus(self.length())
    }
}

impl ClockHistory {
    /// The history of a process that has stopped at `from`.
    pub const fn starting_at(from: Timestamp) -> Self {
        Self {
            earlier: Vec::new(),
            current: Span {
                from,
                millis: 0,
                is_after_stop: false,
                is_after_record: false,
            },
        }
    }

    fn spans(&self) -> impl DoubleEndedIterator<Item = &Span> {
        self.earlier.iter().chain([&self.current])
    }

    /// The time if the clock has not jumped since the last span began.
    pub(super) fn expected(&self) -> Timestamp {
        self.current.end()
    }

    pub(super) const fn advance(&mut self, millis: u64) {
        self.current.millis = self.current.millis.saturating_add(millis);
    }

    /// Starts a span at `to`, after a time in which the process did not run. A jump back cannot be such a time.
    pub(super) fn jump_after_stop(&mut self, to: Timestamp) {
        let is_ahead = to >= self.expected();
        self.jump(to);
        self.current.is_after_stop = is_ahead;
    }

    /// Starts a span at `to`.
    pub(super) fn jump(&mut self, to: Timestamp) {
        let is_back = to < self.expected();
        self.earlier.push(self.current);
        self.current = Self::starting_at(to).current;
        if is_back {
            // What looked like a stop may have been the error that this jump corrects.
            for span in &mut self.earlier {
                span.is_after_stop = false;
            }
        }
        if self.earlier.len() >= SPANS_MAX {
            let oldest = self.earlier.remove(0);
            let next = &mut self.earlier[0];
            next.from = oldest.from.min(next.from.minus(oldest.length()));
            next.millis = next.millis.saturating_add(oldest.millis);
            next.is_after_stop = false;
        }
    }

    /// Puts a stop before all spans. It ends at `to`, or earlier if the oldest span begins earlier.
    pub(super) fn prepend_stop(&mut self, from: Timestamp, to: Timestamp) {
        let oldest = self.earlier.first_mut().unwrap_or(&mut self.current);
        let to = to.min(oldest.from);
        if from < to {
            *oldest = Span {
                from: to,
                millis: oldest.end().as_millis() - to.as_millis(),
                is_after_stop: true,
                is_after_record: false,
            };
            self.earlier.insert(0, Self::starting_at(from).current);
        }
    }

    /// Each span, newest first, with the time that has certainly passed since its end.
    fn with_ages(&self) -> impl Iterator<Item = (&Span, Duration)> {
        self.spans().rev().scan(Duration::ZERO, |age, span| {
            let since_end = *age;
            *age = age.saturating_add(span.length());
            Some((span, since_end))
        })
    }

    /// The lowest time that the clock has shown within `age`.
    pub(super) fn horizon(&self, age: Duration) -> Timestamp {
        let spans = self.with_ages().enumerate();
        let within = spans.take_while(|(_, (_, since_end))| *since_end <= age);
        let lowest = within.map(|(index, (span, since_end))| {
            let time = span.end().minus(age.saturating_sub(since_end));
            // The oldest span also stands for the time before it.
            let is_oldest = index == self.earlier.len();
            if is_oldest { time } else { time.max(span.from) }
        });
        lowest.min().unwrap_or(Timestamp::EPOCH)
    }

    /// The lowest and the highest time that it is now, if any one of the spans was right.
    pub(super) fn bounds(&self) -> Bounds {
        let mut bounds = Bounds {
            low: Timestamp::MAX,
            high: Timestamp::EPOCH,
        };
        for (span, age) in self.with_ages() {
            let now = span.end().plus(age);
            bounds.low = bounds.low.min(now);
            bounds.high = bounds.high.max(now);
        }
        bounds
    }

    /// The stops of at most `downtime_max`, newest first.
    fn stops(&self, downtime_max: Duration) -> impl Iterator<Item = Stop> {
        let before = self.earlier.iter().enumerate().rev();
        let pairs = before.zip(self.with_ages());
        pairs.filter_map(move |((index, before), (after, age))| {
            let length = after.from.saturating_since(before.end());
            let is_stop = after.is_after_stop && length <= downtime_max;
            is_stop.then(|| Stop {
                before: index,
                length,
                age: age.saturating_add(after.length()),
            })
        })
    }

    /// The total length of the stops of at most `downtime_max` that ended less than `age` ago.
    pub(super) fn recent_stops(&self, downtime_max: Duration, age: Duration) -> Duration {
        let recent = self.stops(downtime_max).filter(|stop| stop.age < age);
        recent.map(|stop| stop.length).sum()
    }

    /// Marks the last stop as inferred from the newest record.
    pub(super) const fn mark_inferred(&mut self) {
        self.current.is_after_record = self.current.is_after_stop;
    }

    /// The stop that was inferred from the newest record, if it is longer than `length_min`.
    pub(super) fn inferred_stop(&self, length_min: Duration) -> Option<Stop> {
        let is_inferred = |stop: &Stop| {
            let after = self.spans().nth(stop.before + 1);
            after.is_some_and(|span| span.is_after_record)
        };
        self.stops(Duration::MAX)
            .find(|stop| stop.length > length_min && is_inferred(stop))
    }

    /// Counts the stops that ended at least `wait` ago as time that has passed.
    pub(super) fn accept_stops(&mut self, downtime_max: Duration, wait: Duration) {
        loop {
            let due = self.stops(downtime_max).find(|stop| stop.age >= wait);
            let Some(Stop { before: index, .. }) = due else {
                return;
            };
            let before = self.earlier.remove(index);
            let after = self.earlier.get_mut(index).unwrap_or(&mut self.current);
            *after = Span {
                millis: (after.end().as_millis()).saturating_sub(before.from.as_millis()),
                ..before
            };
        }
    }

    /// Drops the spans that ended more than `age` ago.
    pub(super) fn forget(&mut self, age: Duration) {
        let old = self.with_ages().filter(|(_, since_end)| *since_end > age);
        let count = old.count();
        self.earlier.drain(..count);
    }
}
