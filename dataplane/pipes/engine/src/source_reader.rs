//! Reads one shard of a mirror's source, by polling or by enhanced fan-out, and says up to which time it has read.
//!
//! The source is any server of the Kinesis API. So its sequence numbers can have gaps and any length, an empty response can come
//! before more records, and the end of a shard need not name its children.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anabranch_client::{CallError, Kinesis, Position, ShardEvent, ShardSubscriber, timestamp};
use anabranch_crds::pipe::PipeSource;
use anabranch_wire::shapes::{GetRecordsInput, GetRecordsOutput, GetShardIteratorOutput, Record};
use anabranch_wire::{Action, Text};
use futures_util::StreamExt as _;
use futures_util::stream::{BoxStream, iter, unfold};
use tokio::time::{Instant, sleep_until};

/// AWS allows five calls a second for each shard, which all consumers share.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The largest response of `GetRecords`.
const RESPONSE_BYTES_MAX: usize = 10 << 20;
/// A shard of AWS takes 1 MiB a second. So a reader that is at most this far behind gets at most [`RECENT_BYTES`].
const RECENT_MILLIS: i64 = 3_000;
const RECENT_BYTES: usize = 3 << 20;
/// The throttled calls in a row that are not reported. After its largest response, AWS throttles a shard for five seconds.
const THROTTLED_MAX: u32 = 10;
/// The same for other transient errors, such as a connection that the server has closed.
const FAILURES_MAX: u32 = 2;
/// An event for which the reader has waited this long was not in a buffer before the wait.
const FRESH_AFTER_MILLIS: i64 = 1_000;
/// The length of AWS's sequence numbers. Shorter ones get leading zeros, because the engine compares them as text.
const NUMBER_DIGITS: usize = 56;

type Event = Result<ShardEvent, CallError>;

/// The events of a shard from `position` on. A [`ShardEvent::ReadUntil`] follows each response but the last one of a closed shard.
pub(crate) fn read(
    kinesis: Arc<Kinesis>,
    source: &PipeSource,
    shard: &str,
    position: Position,
) -> BoxStream<'static, Event> {
    if let Some(consumer) = &source.consumer_arn {
        return subscribe(ShardSubscriber::new(kinesis, consumer, shard, position));
    }
    let poller = Poller {
        kinesis,
        arn: source.arn.clone(),
        shard: shard.to_owned(),
        position: without_zeros(position),
        iterator: None,
        next_call: Instant::now(),
        read_until: 0,
        announced: 0,
        failures: 0,
        events: VecDeque::new(),
    };
    let events = unfold(poller, |mut poller| async move {
        let event = poller.next().await;
        Some((event, poller))
    });
    events.boxed()
}

/// The time before which all records of a shard are read, after a response that the source has sent at `sent` or later.
///
/// Only an empty response shows that the reader has caught up: some servers report no lag although they have more records.
pub(crate) fn read_until(sent: i64, records: &[Record], millis_behind: i64) -> i64 {
    let by_lag = sent.saturating_sub(millis_behind.max(0));
    records.last().map_or(by_lag, |last| {
        let arrival = last.approximate_arrival_timestamp;
        arrival.map_or(0, |arrival| arrival.as_millis().min(by_lag))
    })
}

fn now() -> i64 {
    timestamp(SystemTime::now()).as_millis()
}

fn subscribe(subscriber: ShardSubscriber) -> BoxStream<'static, Event> {
    let started = now();
    let steps = unfold(subscriber, move |mut subscriber| async move {
        let asked = now();
        let event = subscriber.next().await;
        let mut progress = None;
        if let (Ok(ShardEvent::Records(records)), Some(behind)) =
            (&event, subscriber.millis_behind())
        {
            let received = now();
            // While the target is slow, events wait in the buffers of the connection. Only records show their own age.
            let sent = if !records.is_empty() {
                received
            } else if received - asked >= FRESH_AFTER_MILLIS {
                asked
            } else {
                started
            };
            progress = Some(Ok(ShardEvent::ReadUntil(read_until(sent, records, behind))));
        }
        Some((iter([event].into_iter().chain(progress)), subscriber))
    });
    steps.flatten().boxed()
}

struct Poller {
    kinesis: Arc<Kinesis>,
    arn: String,
    shard: String,
    /// Where the next record is, in the source's own numbers.
    position: Position,
    iterator: Option<String>,
    next_call: Instant,
    read_until: i64,
    /// The memory that the caller has reserved for the next response.
    announced: usize,
    /// The calls in a row that have failed.
    failures: u32,
    events: VecDeque<ShardEvent>,
}

impl Poller {
    async fn next(&mut self) -> Event {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            sleep_until(self.next_call).await;
            // The reader may have fallen behind while its caller waited for memory.
            let is_recent = now() - self.read_until <= RECENT_MILLIS;
            let bytes = if is_recent {
                RECENT_BYTES
            } else {
                RESPONSE_BYTES_MAX
            };
            if self.announced < bytes {
                self.release();
                self.announced = bytes;
                self.events.push_back(ShardEvent::Announced { bytes });
                continue;
            }

            self.next_call = Instant::now() + POLL_INTERVAL;
            let asked = now();
            match self.get_records().await {
                Ok(output) => self.take(output, asked),
                Err(error) => self.tolerate(error)?,
            }
        }
    }

    /// Lets the caller free the memory of an announced response that does not come.
    fn release(&mut self) {
        if std::mem::take(&mut self.announced) > 0 {
            self.events.push_back(ShardEvent::Records(Vec::new()));
        }
    }

    async fn get_records(&mut self) -> Result<GetRecordsOutput, CallError> {
        if self.iterator.is_none() {
            let input = self.position.shard_iterator_input(&self.arn, &self.shard);
            let call = self.kinesis.call_once(Action::GetShardIterator, &input);
            let output: GetShardIteratorOutput = call.await?;
            self.iterator = output.shard_iterator;
        }
        let input = GetRecordsInput {
            shard_iterator: self.iterator.clone().unwrap_or_default(),
            stream_arn: Some(self.arn.clone()),
            ..GetRecordsInput::default()
        };
        self.kinesis.call_once(Action::GetRecords, &input).await
    }

    fn take(&mut self, output: GetRecordsOutput, asked: i64) {
        let mut records = output.records;
        if let Some(last) = records.last() {
            self.position = Position::After(last.sequence_number.to_string());
        }
        for record in &mut records {
            let number = record.sequence_number.as_str();
            if number.len() < NUMBER_DIGITS {
                record.sequence_number = Text::from(format!("{number:0>NUMBER_DIGITS$}"));
            }
        }
        self.read_until = read_until(asked, &records, output.millis_behind_latest.unwrap_or(0));
        self.iterator = output.next_shard_iterator;
        self.announced = 0;
        self.failures = 0;
        self.events.push_back(ShardEvent::Records(records));
        self.events.push_back(match self.iterator {
            Some(_) => ShardEvent::ReadUntil(self.read_until),
            None => ShardEvent::Ended {
                children: output.child_shards.unwrap_or_default(),
            },
        });
    }

    /// Returns the error, unless the next call may succeed.
    fn tolerate(&mut self, error: CallError) -> Result<(), CallError> {
        let failures_max = if error.kind() == Some("ExpiredIteratorException") {
            self.iterator = None;
            FAILURES_MAX
        } else if error.is_throttling() {
            THROTTLED_MAX
        } else if error.is_transient() {
            FAILURES_MAX
        } else {
            0
        };
        self.failures += 1;
        self.release();
        if self.failures > failures_max {
            return Err(error);
        }
        Ok(())
    }
}

fn without_zeros(position: Position) -> Position {
    let trimmed = |number: &str| format!("{:0>1}", number.trim_start_matches('0'));
    match position {
        Position::At(number) => Position::At(trimmed(&number)),
        Position::After(number) => Position::After(trimmed(&number)),
        position => position,
    }
}

#[cfg(test)]
mod tests {
    use anabranch_wire::Timestamp;

    use super::*;

    #[test]
    fn only_an_empty_response_without_a_lag_reaches_the_present() {
        let arrived_at = |millis| Record {
            approximate_arrival_timestamp: Some(Timestamp(millis)),
            ..Record::default()
        };
        assert_eq!(read_until(900, &[], 0), 900);
        assert_eq!(read_until(900, &[], 500), 400);
        assert_eq!(read_until(900, &[arrived_at(100), arrived_at(200)], 0), 200);
        // The clock of the source is ahead.
        assert_eq!(read_until(900, &[arrived_at(2_000)], 500), 400);
    }
}
