//! Reads one shard of a mirror's source, by polling or by enhanced fan-out, and says up to which time it has read.
//!
//! The source is any server of the Kinesis API. So its sequence numbers can have gaps and any length, an empty response can come
//! before more records, and the end of a shard need not name its children.
//!
//! All times are by the clock of the pipe's own server, which computes the lag from them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anabranch_client::{
    CallError, Kinesis, PendingResponse, Position, ShardEvent, ShardSubscriber, timestamp,
};
use anabranch_crds::pipe::PipeSource;
use anabranch_wire::shapes::{GetRecordsInput, GetRecordsOutput, GetShardIteratorOutput, Record};
use anabranch_wire::{Action, ErrorKind, Text, Timestamp};
use futures_util::StreamExt as _;
use futures_util::stream::{BoxStream, iter, unfold};
use tokio::time::{Instant, sleep_until, timeout};

use crate::mirror::origins::Origins;
use crate::mirror::pace::{POLL_INTERVAL, Pace, Poll};

/// The least memory that is reserved for a response.
const ANNOUNCED_BYTES_MIN: usize = 64 << 10;
/// The throttled calls in a row that are not reported. After its largest response, AWS throttles a shard for five seconds.
const THROTTLED_MAX: u32 = 10;
/// The same for other transient errors, such as a connection that the server has closed. A timeout is reported at once.
const FAILURES_MAX: u32 = 2;
/// How long a source may search for the first record after a time.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
/// A source sends an empty event after a shard has been idle for this long.
const HEARTBEAT_MILLIS: i64 = 5_000;
/// The length of AWS's sequence numbers. Shorter ones get leading zeros, because the engine compares them as text.
const NUMBER_DIGITS: usize = 56;

type Event = Result<ShardEvent, CallError>;

#[derive(Clone)]
pub(crate) struct Servers {
    pub(crate) source: Arc<Kinesis>,
    /// The client of the source that follows its clock.
    pub(crate) source_clock: Arc<Kinesis>,
    pub(crate) own: Arc<Kinesis>,
    pub(crate) origins: Arc<Origins>,
}

impl Servers {
    /// The most by which the clock of the source is ahead.
    fn skew(&self) -> i64 {
        let own = now(&self.own);
        let source = self.source_clock.server_time();
        source.map_or(0, |source| source.latest - own)
    }
}

/// The events of a shard from `position` on. A [`ShardEvent::ReadUntil`] follows each response but the last one of a closed shard.
pub(crate) fn read(
    servers: Servers,
    source: &PipeSource,
    shard: &str,
    position: Position,
) -> BoxStream<'static, Event> {
    if let Some(consumer) = &source.consumer_arn {
        let kinesis = Arc::clone(&servers.source);
        return subscribe(
            ShardSubscriber::new(kinesis, consumer, shard, position),
            servers,
        );
    }
    let poller = Poller {
        servers,
        arn: source.arn.clone(),
        shard: shard.to_owned(),
        position: without_zeros(position),
        iterator: None,
        next_call: Instant::now(),
        pace: Pace::new(),
        expected_bytes: ANNOUNCED_BYTES_MIN,
        announced: 0,
        call: None,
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
pub(crate) fn read_until(sent: i64, records: &[Record], millis_behind: i64, skew: i64) -> i64 {
    let by_lag = sent.saturating_sub(millis_behind.max(0));
    records.last().map_or(by_lag, |last| {
        let arrival = last.approximate_arrival_timestamp;
        arrival.map_or(0, |arrival| (arrival.as_millis() - skew).min(by_lag))
    })
}

/// A time that the clock of `server` has reached. If the server does not tell, that of this machine.
pub(crate) fn now(server: &Kinesis) -> i64 {
    let time = server.server_time().map(|time| time.earliest);
    time.unwrap_or_else(|| timestamp(SystemTime::now()).as_millis())
}

fn subscribe(subscriber: ShardSubscriber, servers: Servers) -> BoxStream<'static, Event> {
    let reader = FanOutReader {
        subscriber,
        servers,
        times: EventTimes::default(),
    };
    let steps = unfold(reader, |mut reader| async move {
        let mirror_target = reader.servers.origins.mirror_target();
        reader.subscriber.set_mirror_target(mirror_target);
        let event = reader.subscriber.next().await;
        let progress = match &event {
            Ok(ShardEvent::Records(records)) => reader.progress(records),
            _ => None,
        };
        Some((iter([event].into_iter().chain(progress.map(Ok))), reader))
    });
    steps.flatten().boxed()
}

struct FanOutReader {
    subscriber: ShardSubscriber,
    servers: Servers,
    times: EventTimes,
}

impl FanOutReader {
    /// What the last event shows, which had `records`.
    fn progress(&mut self, records: &[Record]) -> Option<ShardEvent> {
        let event = ReceivedEvent {
            records,
            millis_behind: self.subscriber.millis_behind()?,
            subscribed_at: self.subscriber.subscribed_at()?,
            received: now(&self.servers.own),
            skew: self.servers.skew(),
        };
        Some(ShardEvent::ReadUntil(self.times.read_until(&event)))
    }
}

/// An event of a subscription that has just arrived.
struct ReceivedEvent<'a> {
    records: &'a [Record],
    millis_behind: i64,
    subscribed_at: Instant,
    received: i64,
    /// See [`Servers::skew`].
    skew: i64,
}

/// Follows the times at which the source has sent the events of a shard.
#[derive(Default)]
struct EventTimes {
    /// Identifies the subscription of the last event.
    subscribed_at: Option<Instant>,
    /// The source has sent the last event at this time or later. An event can wait in a network or a buffer for any time, so the
    /// time of its receipt proves nothing.
    sent: i64,
}

impl EventTimes {
    /// The time before which all records of the shard are read after `event`.
    fn read_until(&mut self, event: &ReceivedEvent<'_>) -> i64 {
        let ReceivedEvent {
            records,
            millis_behind,
            subscribed_at,
            received,
            skew,
        } = *event;
        if self.subscribed_at.replace(subscribed_at) != Some(subscribed_at) {
            let age = i64::try_from(subscribed_at.elapsed().as_millis()).unwrap_or(received);
            self.sent = received - age;
        } else if records.is_empty() && millis_behind == 0 {
            self.sent = received.min(self.sent + HEARTBEAT_MILLIS);
        }
        if records.is_empty() {
            return read_until(self.sent, records, millis_behind, skew);
        }
        let time = read_until(received, records, millis_behind, skew);
        self.sent = self.sent.max(time);
        time
    }
}

/// A call of `GetRecords` whose response has begun to arrive.
struct Call {
    response: PendingResponse,
    started: Instant,
    /// The same time by the clock of the own server.
    asked: i64,
}

struct Poller {
    servers: Servers,
    arn: String,
    shard: String,
    /// Where the next record is, in the source's own numbers.
    position: Position,
    iterator: Option<String>,
    next_call: Instant,
    pace: Pace,
    /// The likely size of the next response, or the true size of the one in `call`.
    expected_bytes: usize,
    /// The memory that the caller has reserved for that response.
    announced: usize,
    call: Option<Call>,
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
            if self.call.is_none() {
                sleep_until(self.next_call).await;
            }
            // The memory is reserved before the call, so that a blocked mirror asks for nothing. If the response is larger than
            // expected, its body waits for a new reservation.
            if self.announced < self.expected_bytes {
                let bytes = self.expected_bytes;
                self.release();
                self.announced = bytes;
                self.events.push_back(ShardEvent::Announced { bytes });
                continue;
            }

            let step = match self.call.take() {
                None => self.start_call().await,
                Some(call) => self.finish_call(call).await,
            };
            if let Err(error) = step {
                self.tolerate(error)?;
            }
        }
    }

    /// Lets the caller free the memory of an announced response that does not come.
    fn release(&mut self) {
        if std::mem::take(&mut self.announced) > 0 {
            self.events.push_back(ShardEvent::Records(Vec::new()));
        }
    }

    async fn iterator_at(&self, position: &Position) -> Result<Option<String>, CallError> {
        let input = position.shard_iterator_input(&self.arn, &self.shard);
        let call = self
            .servers
            .source
            .call_once(Action::GetShardIterator, &input);
        let output: GetShardIteratorOutput = call.await?;
        Ok(output.shard_iterator)
    }

    /// An iterator at the position. For a time, it can be earlier.
    async fn new_iterator(&self) -> Result<Option<String>, CallError> {
        if !matches!(self.position, Position::Time(_)) {
            return self.iterator_at(&self.position).await;
        }
        let search = || timeout(SEARCH_TIMEOUT, self.iterator_at(&self.position));
        if let Ok(found) = search().await {
            return found;
        }
        // kinesalite never responds if the shard has no later record. The second search tells that from an outage, after which
        // reading the whole shard would be a waste.
        let oldest = self.iterator_at(&Position::TrimHorizon).await?;
        search().await.unwrap_or(Ok(oldest))
    }

    async fn start_call(&mut self) -> Result<(), CallError> {
        let started = Instant::now();
        let asked = now(&self.servers.own);
        self.next_call = started + POLL_INTERVAL;
        if self.iterator.is_none() {
            self.iterator = self.new_iterator().await?;
        }
        let source = &self.servers.source;
        let input = GetRecordsInput {
            shard_iterator: self.iterator.clone().unwrap_or_default(),
            stream_arn: Some(self.arn.clone()),
            limit: Some(self.pace.limit()),
            mirror_target: self.servers.origins.mirror_target(),
            ..GetRecordsInput::default()
        };
        let response = source.start_call(Action::GetRecords, &input).await?;
        self.expected_bytes = self.expected_bytes.max(response.bytes());
        self.call = Some(Call {
            response,
            started,
            asked,
        });
        Ok(())
    }

    async fn finish_call(&mut self, call: Call) -> Result<(), CallError> {
        let response_bytes = call.response.bytes();
        let output: GetRecordsOutput = self.servers.source.finish_call(call.response).await?;
        let records = &output.records;
        let bytes: usize = records.iter().map(metered_bytes).sum();
        let last = records.last();
        let last_arrival = last.and_then(|record| record.approximate_arrival_timestamp);
        let interval = self.pace.after(Poll {
            records: records.iter().map(stands_for).sum(),
            bytes: bytes as u64,
            last_arrival: last_arrival.map(Timestamp::as_millis),
            took: call.started.elapsed(),
        });
        self.next_call = call.started + interval;
        // Not every server announces the length of a response.
        let size = response_bytes.max(bytes);
        self.expected_bytes = (size + size / 4).max(ANNOUNCED_BYTES_MIN);
        self.take(output, call.asked);
        Ok(())
    }

    fn take(&mut self, output: GetRecordsOutput, asked: i64) {
        let mut records = output.records;
        let behind = output.millis_behind_latest.unwrap_or(0);
        let until = read_until(asked, &records, behind, self.servers.skew());
        if let Position::Time(start) = self.position {
            let is_earlier = |record: &&Record| {
                let arrival = record.approximate_arrival_timestamp;
                arrival.is_some_and(|arrival| arrival < start)
            };
            let earlier = records.iter().take_while(is_earlier).count();
            records.drain(..earlier);
        }
        if let Some(last) = records.last() {
            self.position = Position::After(last.sequence_number.to_string());
        }
        for record in &mut records {
            let number = record.sequence_number.as_str();
            if number.len() < NUMBER_DIGITS {
                record.sequence_number = Text::from(format!("{number:0>NUMBER_DIGITS$}"));
            }
        }
        self.iterator = output.next_shard_iterator;
        self.announced = 0;
        self.failures = 0;
        self.events.push_back(ShardEvent::Records(records));
        self.events.push_back(match self.iterator {
            Some(_) => ShardEvent::ReadUntil(until),
            None => ShardEvent::Ended {
                children: output.child_shards.unwrap_or_default(),
            },
        });
    }

    /// Returns the error, unless the next call may succeed. After an error, the caller starts a new reader, which asks for little.
    fn tolerate(&mut self, error: CallError) -> Result<(), CallError> {
        let failures_max = if error.is(ErrorKind::ExpiredIteratorException) {
            self.iterator = None;
            FAILURES_MAX
        } else if error.is_throttling() {
            self.pace.throttled();
            THROTTLED_MAX
        } else if error.is_transient() && !error.is_timeout() {
            self.pace.failed();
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

/// The records at the source that `record` stands for. Copies that the source leaves out count against the `Limit` too.
pub(crate) fn stands_for(record: &Record) -> u64 {
    let omitted = record.omitted_copies.map(i64::unsigned_abs);
    omitted.map_or(1, |count| count.clamp(1, u32::MAX.into()))
}

/// The bytes of a record that count against the limits of its shard.
fn metered_bytes(record: &Record) -> usize {
    record.data.len() + record.partition_key.as_deref().map_or(0, str::len)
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
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn late_heartbeats_count_from_when_they_were_sent() {
        let subscribed_at = Instant::now();
        let mut times = EventTimes::default();
        for (heartbeat, delay) in (0_u32..).zip([2_000, 0, 6_000, 12_000, 12_000]) {
            let sent = heartbeat * 5_000;
            sleep_until(subscribed_at + Duration::from_millis(u64::from(sent + delay))).await;
            let event = ReceivedEvent {
                records: &[],
                millis_behind: 0,
                subscribed_at,
                received: i64::from(sent + delay),
                skew: 0,
            };
            assert_eq!(times.read_until(&event), i64::from(sent));
        }
    }

    #[test]
    fn only_an_empty_response_without_a_lag_reaches_the_present() {
        let arrived_at = |millis| Record {
            approximate_arrival_timestamp: Some(Timestamp(millis)),
            ..Record::default()
        };
        assert_eq!(read_until(900, &[], 0, 0), 900);
        assert_eq!(read_until(900, &[], 500, 0), 400);
        assert_eq!(
            read_until(900, &[arrived_at(100), arrived_at(200)], 0, 0),
            200
        );
        // The clock of the source is ahead.
        assert_eq!(read_until(900, &[arrived_at(2_000)], 500, 0), 400);
        assert_eq!(read_until(900, &[arrived_at(2_000)], 0, 1_700), 300);
    }
}
