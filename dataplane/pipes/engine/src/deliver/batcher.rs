//! Decides when a batch is sent: when it is full or due, when a window ends, and when the batch of the last worker is whole
//! again. Pure.
//!
//! **Invariant:** silence ends neither a window nor the batch of the last worker. Only a later record, the end of the shard
//! or an answer of the server does.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use anabranch_crds::desired_pipe::BatchLimits;
use anabranch_pipes_records::UserRecord;
use anabranch_wire::Text;
use tokio::time::Instant;

use crate::deliver::queue::{Item, Signal};
use crate::memory::budget::memory;

/// How far the clock of the server may be behind that of the worker, in milliseconds.
const CLOCK_MARGIN: i64 = 2_000;
/// The pause between two questions whether a window is complete.
const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a batch waits behind a record that is overdue. Otherwise each response of a backlog would become a file.
const BACKLOG_PAUSE: Duration = Duration::from_secs(2);

/// What the batches of a target depend on.
pub(crate) trait Shape {
    fn size(&self, record: &UserRecord) -> usize;
    fn window_of(&self, record: &UserRecord) -> Option<Range<i64>>;
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) batch: BatchLimits,
    /// The largest sum of [`Shape::size`].
    pub(crate) size_max: usize,
    /// Whether the user records of a record stay together, even beyond `batch`.
    pub(crate) keeps_records: bool,
}

/// The facts of a moment.
#[derive(Clone, Debug)]
pub(crate) struct Moment {
    pub(crate) now: Instant,
    /// Milliseconds since 1970.
    pub(crate) millis: i64,
    /// Whether more items can be taken without waiting.
    pub(crate) has_more: bool,
    pub(crate) memory_max: usize,
    pub(crate) open_window: Option<Range<i64>>,
}

#[derive(Debug)]
pub(crate) enum Decision {
    Send(Vec<UserRecord>),
    /// Send again the batch that the last worker was sending. It lacks the records that have expired.
    Resume(Vec<UserRecord>),
    EndWindow,
    /// All records before the signal are finished.
    Reached(Signal),
    /// Ask the server whether the shard has more records.
    Ask,
    /// Wait for the next item, at most until then.
    Wait(Option<Instant>),
}

#[derive(Debug)]
pub(crate) struct Batcher {
    limits: Limits,
    /// The shards that may have more records for the batch that the last worker was sending. `None` without such a batch.
    missing: Option<BTreeSet<Text>>,
    /// Records of the last item that are in no batch yet.
    waiting: VecDeque<UserRecord>,
    batch: OpenBatch,
    /// Signals behind the batch.
    signals: VecDeque<Signal>,
    /// All records that arrived before this time have been received, in milliseconds since 1970.
    caught_up: i64,
    /// When the server was last asked whether the shard has more records.
    asked: Option<Instant>,
}

#[derive(Debug, Default)]
struct OpenBatch {
    records: Vec<UserRecord>,
    bytes: usize,
    size: usize,
    memory: usize,
    window: Option<Range<i64>>,
    due: Option<Due>,
}

/// When a batch that is not full is sent.
#[derive(Clone, Copy, Debug)]
struct Due {
    /// When its oldest record has waited for `batch.window`, counted from its arrival.
    by_age: Instant,
    /// Until then, more overdue records may follow.
    backlog_end: Instant,
    /// `batch.window` after its first record was read.
    latest: Instant,
}

impl Due {
    fn new(window: Duration, now: Instant) -> Self {
        Self {
            by_age: now + window,
            backlog_end: now,
            latest: now + window,
        }
    }

    /// `arrival` is in milliseconds since 1970.
    fn add(&mut self, arrival: i64, window: Duration, moment: &Moment) {
        let age = u64::try_from(moment.millis.saturating_sub(arrival)).unwrap_or(0);
        let rest = window.saturating_sub(Duration::from_millis(age));
        self.by_age = self.by_age.min(moment.now + rest);
        if rest < BACKLOG_PAUSE {
            self.backlog_end = moment.now + BACKLOG_PAUSE;
        }
    }

    fn time(self) -> Instant {
        self.by_age.max(self.backlog_end).min(self.latest)
    }
}

impl Batcher {
    pub(crate) fn new(limits: Limits, planned: Option<BTreeSet<Text>>) -> Self {
        Self {
            limits,
            missing: planned,
            waiting: VecDeque::new(),
            batch: OpenBatch::default(),
            signals: VecDeque::new(),
            caught_up: i64::MIN,
            asked: None,
        }
    }

    /// Adds an item. Call this only after [`Decision::Wait`].
    pub(crate) fn push(&mut self, item: Item) {
        match item {
            Item::Records(records) => self.waiting.extend(records),
            Item::Signal(Signal::Passed(shard)) => {
                if let Some(missing) = &mut self.missing {
                    missing.remove(&shard);
                }
            }
            Item::Signal(signal) => self.signals.push_back(signal),
        }
    }

    /// The memory of the records in the batcher.
    pub(crate) fn memory(&self) -> usize {
        self.batch.memory + self.waiting.iter().map(memory).sum::<usize>()
    }

    pub(crate) fn decide(&mut self, shape: &impl Shape, moment: &Moment) -> Decision {
        if let Some(missing) = &self.missing {
            self.batch.records.extend(self.waiting.drain(..));
            if !missing.is_empty() {
                return Decision::Wait(None);
            }
            self.missing = None;
            return Decision::Resume(self.take());
        }

        while let Some(record) = self.waiting.front() {
            let size = shape.size(record);
            let arrival = record.arrival_millis();
            let is_outside = |window: &Range<i64>| !window.contains(&arrival);
            if self.batch.records.is_empty() {
                if moment.open_window.as_ref().is_some_and(is_outside) {
                    return Decision::EndWindow;
                }
                self.batch.window = shape.window_of(record);
            } else if self.must_send_before(record, size, moment) {
                return Decision::Send(self.take());
            }

            let wait = self.limits.batch.window;
            let due = self.batch.due.get_or_insert(Due::new(wait, moment.now));
            due.add(arrival, wait, moment);
            self.batch.bytes += record.data.len();
            self.batch.size += size;
            self.batch.memory += memory(record);
            self.batch.records.extend(self.waiting.pop_front());
        }

        let Some(due) = self.batch.due.map(Due::time) else {
            return self.decide_without_records(moment);
        };
        // The children of a shard wait for its last records.
        let is_ending = self
            .signals
            .iter()
            .any(|signal| matches!(signal, Signal::End(_)));
        let is_due = is_ending || moment.now >= due;
        if self.is_full(moment) || (is_due && !moment.has_more) {
            return Decision::Send(self.take());
        }
        Decision::Wait((!is_due).then_some(due))
    }

    fn decide_without_records(&mut self, moment: &Moment) -> Decision {
        match self.signals.front() {
            Some(Signal::End(_)) if moment.open_window.is_some() => return Decision::EndWindow,
            Some(Signal::CaughtUp(time)) => self.caught_up = self.caught_up.max(*time),
            _ => {}
        }
        if let Some(signal) = self.signals.pop_front() {
            return Decision::Reached(signal);
        }

        let Some(window) = moment.open_window.as_ref().filter(|_| !moment.has_more) else {
            return Decision::Wait(None);
        };
        let complete = window.end.saturating_add(CLOCK_MARGIN);
        if self.caught_up >= complete {
            return Decision::EndWindow;
        }

        let rest = u64::try_from(complete.saturating_sub(moment.millis)).unwrap_or(0);
        let window_complete = moment.now + Duration::from_millis(rest);
        let ask = self.asked.map_or(window_complete, |asked| {
            window_complete.max(asked + ASK_INTERVAL)
        });
        if ask > moment.now {
            return Decision::Wait(Some(ask));
        }
        self.asked = Some(moment.now);
        Decision::Ask
    }

    /// Whether the open batch has to be sent without `record`, which would add `size` to it.
    fn must_send_before(&self, record: &UserRecord, size: usize, moment: &Moment) -> bool {
        let exceeds_manifest = self.is_full(moment)
            || self.batch.bytes + record.data.len() > self.limits.batch.bytes_max;
        let exceeds_target = self.batch.size.saturating_add(size) > self.limits.size_max;
        let is_in_other_window = self
            .batch
            .window
            .as_ref()
            .is_some_and(|window| !window.contains(&record.arrival_millis()));
        (exceeds_manifest && !self.belongs_to_last(record)) || exceeds_target || is_in_other_window
    }

    /// Whether `record` has to stay with the last user record of the batch, because both are of the same record.
    fn belongs_to_last(&self, record: &UserRecord) -> bool {
        let last = self.batch.records.last();
        self.limits.keeps_records && last.is_some_and(|last| last.is_followed_by(record))
    }

    fn is_full(&self, moment: &Moment) -> bool {
        self.batch.records.len() >= self.limits.batch.records_max
            || self.batch.bytes >= self.limits.batch.bytes_max
            || self.batch.memory >= moment.memory_max
    }

    fn take(&mut self) -> Vec<UserRecord> {
        std::mem::take(&mut self.batch).records
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Plain;

    impl Shape for Plain {
        fn size(&self, _: &UserRecord) -> usize {
            1
        }

        fn window_of(&self, _: &UserRecord) -> Option<Range<i64>> {
            None
        }
    }

    /// When a batch with a window of 300 s is due, if it reads one record each second, and these have the ages `ages`. In seconds.
    fn due_after(ages: impl IntoIterator<Item = i64>) -> u64 {
        let batch = BatchLimits {
            records_max: usize::MAX,
            bytes_max: usize::MAX,
            window: Duration::from_mins(5),
        };
        let limits = Limits {
            batch,
            size_max: usize::MAX,
            keeps_records: false,
        };
        let mut batcher = Batcher::new(limits, None);
        let start = Instant::now();
        let mut due = start;
        for (age, second) in ages.into_iter().zip(0..) {
            let record = UserRecord::of("{}");
            let moment = Moment {
                now: start + Duration::from_secs(second),
                millis: record.arrival_millis() + age * 1000,
                has_more: false,
                memory_max: usize::MAX,
                open_window: None,
            };
            batcher.push(Item::Records(vec![record]));
            let Decision::Wait(Some(until)) = batcher.decide(&Plain, &moment) else {
                panic!("the batch does not wait");
            };
            due = until;
        }
        (due - start).as_secs()
    }

    #[test]
    fn the_wait_counts_from_the_arrival_of_the_oldest_record() {
        assert_eq!(due_after([0, 0]), 300);
        assert_eq!(due_after([250, 0]), 50);
        assert_eq!(due_after([0, 250]), 51);
        assert_eq!(due_after([-3600]), 300);
    }

    #[test]
    fn a_backlog_fills_its_batch_for_at_most_the_window() {
        assert_eq!(due_after([900, 0]), 2);
        assert_eq!(due_after([900; 10]), 11);
        assert_eq!(due_after([900; 300]), 300);
    }
}
