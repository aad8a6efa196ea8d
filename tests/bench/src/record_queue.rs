//! A fixed load in records per second (open loop): when each record is due, and how many records each call sends.
//!
//! Records enter one queue at a constant rate, even if the server is slower. The producers take records from it like
//! the threads of a buffering client. A producer calls at once if no other call is in flight. Otherwise it waits until
//! records have waited for [`LINGER`] or fill a batch. The latency of a record starts when it was due, so it includes
//! the time in the queue.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use clap::builder::RangedU64ValueParser;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout_at;

/// The batch sizes for which request bodies are prepared. A call uses the largest size that is due, so only about a
/// fifth of the records must wait for the next call.
const BATCH_SIZES: [u64; 24] = [
    1, 2, 3, 4, 5, 6, 8, 10, 12, 15, 18, 22, 27, 33, 40, 50, 60, 75, 90, 110, 135, 200, 300, 500,
];

/// Parses the rate in records per second.
pub(crate) fn parse_rate() -> RangedU64ValueParser<u32> {
    RangedU64ValueParser::new().range(1..=10_000_000)
}

/// How long records wait while another call is in flight, like `linger.ms` of the Kafka client.
const LINGER: Duration = Duration::from_millis(5);

/// The record queue of all producers.
#[derive(Debug)]
pub(crate) struct RecordQueue {
    /// The time between two records.
    interval: Duration,
    /// When the first record was due. Set by the first producer.
    started: OnceLock<Instant>,
    state: Mutex<QueueState>,
    /// Notifies a waiting producer that a call has ended.
    call_ended: Notify,
}

#[derive(Debug, Default)]
struct QueueState {
    /// Number of records taken so far.
    taken: u64,
    /// Number of calls in flight.
    in_flight: usize,
}

/// The records of one call. The call counts as in flight until this value is dropped.
#[derive(Debug)]
pub(crate) struct DueBatch<'a> {
    /// Index of the batch size in `sizes`.
    pub size_index: usize,
    /// When each record was due.
    pub due: Vec<Instant>,
    queue: &'a RecordQueue,
}

impl RecordQueue {
    /// `rate` is in records per second.
    pub(crate) fn new(rate: u32) -> Self {
        Self {
            interval: Duration::from_secs(1) / rate,
            started: OnceLock::new(),
            state: Mutex::default(),
            call_ended: Notify::new(),
        }
    }

    /// The batch sizes to prepare, each at most `batch`.
    pub(crate) fn sizes(batch: u64) -> Vec<u64> {
        BATCH_SIZES
            .into_iter()
            .filter(|size| *size <= batch)
            .collect()
    }

    /// Waits until a call should start, and takes the records that are due. Their number is the largest possible one in
    /// `sizes`.
    pub(crate) async fn take(&self, sizes: &[u64]) -> DueBatch<'_> {
        loop {
            let at = match self.try_take(sizes, Instant::now()) {
                Ok(taken) => return taken,
                Err(at) => at,
            };
            let _ = timeout_at(at.into(), self.call_ended.notified()).await;
        }
    }

    /// Takes the records of a call that starts `now`, or returns when to try again.
    fn try_take(&self, sizes: &[u64], now: Instant) -> Result<DueBatch<'_>, Instant> {
        let started = *self.started.get_or_init(|| now);
        let mut state = self.state.lock();
        let due = |number: u64| {
            let nanos = self.interval.as_nanos().saturating_mul(number.into());
            started + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
        };
        let first = due(state.taken);
        let at = if state.in_flight == 0 {
            first
        } else {
            let batch_max = sizes.last().map_or(1, |size| (*size).max(1));
            (first + LINGER).min(due(state.taken + batch_max - 1))
        };
        if now < at {
            return Err(at);
        }
        let since_start = now.saturating_duration_since(started);
        let arrived = since_start.as_nanos() / self.interval.as_nanos().max(1) + 1;
        let waiting = u64::try_from(arrived)
            .unwrap_or(u64::MAX)
            .saturating_sub(state.taken);
        let size_index = sizes
            .partition_point(|size| *size <= waiting)
            .saturating_sub(1);
        let numbers = state.taken..state.taken + sizes[size_index];
        state.taken = numbers.end;
        state.in_flight += 1;
        Ok(DueBatch {
            size_index,
            due: numbers.map(due).collect(),
            queue: self,
        })
    }
}

impl Drop for DueBatch<'_> {
    fn drop(&mut self) {
        self.queue.state.lock().in_flight -= 1;
        self.queue.call_ended.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    #[test]
    fn the_next_call_takes_all_records_that_became_due() {
        let queue = RecordQueue::new(1_000);
        let sizes = RecordQueue::sizes(5);
        let started = Instant::now();
        let first = queue.try_take(&sizes, started).expect("one is due");
        assert_eq!((first.size_index, &first.due[..]), (0, &[started][..]));
        drop(first);
        let next = started + MILLISECOND;
        assert_eq!(
            queue.try_take(&sizes, started).map(|it| it.size_index),
            Err(next)
        );
        let later = queue.try_take(&sizes, started + 7 * MILLISECOND);
        let later = later.expect("seven are due");
        assert_eq!((later.size_index, later.due.len()), (4, 5));
        assert_eq!(
            (later.due[0], later.due[4]),
            (next, started + 5 * MILLISECOND)
        );
    }

    #[test]
    fn a_concurrent_call_waits_for_the_linger_time_or_a_full_batch() {
        let queue = RecordQueue::new(1_000);
        let started = Instant::now();
        let after = |ms| started + ms * MILLISECOND;
        let in_flight = queue
            .try_take(&RecordQueue::sizes(500), started)
            .expect("one is due");
        let wait = |batch, ms| {
            queue
                .try_take(&RecordQueue::sizes(batch), after(ms))
                .map(|it| it.due.len())
        };
        assert_eq!(
            wait(500, 5),
            Err(after(6)),
            "the oldest record was due at 1"
        );
        assert_eq!(wait(3, 2), Err(after(3)), "three records are due then");
        assert_eq!(wait(3, 3), Ok(3));
        assert_eq!(
            wait(500, 8),
            Err(after(9)),
            "the oldest record was due at 4"
        );
        assert_eq!(wait(500, 9), Ok(6));
        drop(in_flight);
        assert_eq!(wait(500, 10), Ok(1), "no call is in flight");
    }

    #[tokio::test]
    async fn no_record_is_sent_before_it_is_due() {
        let queue = RecordQueue::new(1);
        let sizes = RecordQueue::sizes(1);
        let first = queue.take(&sizes).await;
        let started = first.due[0];
        let second = queue.take(&sizes);
        let ((), second) = tokio::join!(async { drop(first) }, second);
        assert_eq!(second.due, [started + Duration::from_secs(1)]);
        assert!(
            Instant::now() >= second.due[0],
            "the second record was sent too early"
        );
    }
}
