//! The body of one `SubscribeToShard` response: a stream of event frames.
//!
//! Sends records as soon as they are available, within the rate limit, and an empty event after five seconds without records.
//! Ends after five minutes, at the end of the shard, when the process stops, or when another subscription replaces this one.
//! The next records are read only after the client has received the previous ones. A subscription that waits for memory holds no
//! records, and reads them again afterwards.
//! Source: <https://docs.aws.amazon.com/kinesis/latest/APIReference/API_SubscribeToShard.html>

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anabranch_consumers::Lease;
use anabranch_domain::SequenceNumber;
use anabranch_domain::catalog::{Consumer, Shard, Stream as KinesisStream};
use anabranch_net::HeldUntilSent;
use anabranch_process::Holder;
use anabranch_shard_api::{
    FEED_BYTES_MAX, Freshness, ReadBatch, ReadFrom, ReadLimits, ReadMode, Reader, ReplicaSelector,
    Resume,
};
use anabranch_wire::event_stream::{
    append_exception, append_initial_response, begin_subscribe_to_shard_event,
};
use anabranch_wire::shapes::SubscribeToShardEvent;
use anabranch_wire::{ApiError, Codec, ErrorKind, RecordsEncoder, Text};
use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, Stream};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::{error, info};

use super::Slot;
use super::shared_frames::{Frame, FrameKey, SharedFrame};
use crate::fanout::rate_limit::RateLimit;
use crate::request::records::Recipient;
use crate::request::{position, records};
use crate::response_budget::{ReadMemory, ResponseMemory, SMALL_RESPONSE_BYTES};
use crate::services::Services;

/// The frames of one subscription.
pub type EventStream = Pin<Box<dyn Stream<Item = io::Result<Bytes>> + Send>>;

/// The maximum duration of a subscription.
const DURATION_MAX: Duration = Duration::from_mins(5);
/// The maximum time between two events. An event without records is a heartbeat.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum size of one event, in bytes and in records. A larger event would delay its first record, a smaller one
/// would increase the overhead.
const EVENT_BYTES_MAX: usize = 1 << 20;
const EVENT_RECORDS_MAX: usize = 10_000;
/// What a shard pod may push to a waiting subscription. It is not reserved, because even a full budget grants this much.
const CREDIT: ReadLimits = ReadLimits::new(EVENT_RECORDS_MAX, FEED_BYTES_MAX);

/// The parameters of one subscription.
pub(crate) struct Push {
    pub services: Arc<Services>,
    /// Keeps the subscription registered until it ends.
    pub slot: Slot,
    pub codec: Codec,
    /// The stream at the start of the subscription.
    pub stream: Arc<KinesisStream>,
    pub consumer: Arc<Consumer>,
    pub recipient: Recipient,
    pub shard: Arc<Shard>,
    pub from: Resume,
    /// Chooses the replica to read from.
    pub selector: ReplicaSelector,
    /// The sequence number that precedes `from`.
    pub started_at: SequenceNumber,
}

struct PushState {
    push: Push,
    holder: Holder,
    rate_limit: RateLimit,
    next: Resume,
    /// Whether a read would probably find nothing. Waiting for records first then saves a call to the shard pod.
    waits_before_read: bool,
    continuation: SequenceNumber,
    ends: Instant,
    heartbeat: Instant,
    stage: Stage,
    /// A child token, so that the events of all subscriptions do not contend for one lock.
    stopping: CancellationToken,
}

enum Stage {
    Opening,
    Pushing,
    Ended,
}

/// Why a subscription ends before its shard does.
enum End {
    Replaced,
    StreamDeleted,
    ConsumerDeregistered,
    Failed,
    Expired,
}

/// Why a batch has no frame.
enum NotEncoded {
    /// The frame needs this many bytes.
    NoMemory(usize),
    Damaged,
}

impl Push {
    pub(crate) fn holder(&self) -> Holder {
        Holder::group(&self.stream.name).member(&self.consumer.name)
    }

    /// The frames of the response. Each frame is created after the client has received the previous one.
    pub(crate) fn into_stream(self) -> EventStream {
        let now = Instant::now();
        let state = PushState {
            holder: self.holder(),
            rate_limit: RateLimit::new(),
            next: self.from,
            waits_before_read: false,
            continuation: self.started_at,
            ends: now + DURATION_MAX,
            heartbeat: now + HEARTBEAT_INTERVAL,
            stage: Stage::Opening,
            stopping: self.services.subscriptions.stopping.child_token(),
            push: self,
        };
        state.push.services.metrics.requests.subscriptions.inc();
        state.push.set_position(state.continuation.to_string());
        Box::pin(stream::unfold(state, |mut state| async move {
            let frame = state.next_frame().await?;
            Some((Ok(frame), state))
        }))
    }

    /// The current rate limit, which follows the `shardLimits` of the stream.
    fn bytes_per_sec(&self) -> Option<u64> {
        let services = &self.services;
        let limits = services.shards.limits(&self.shard).unwrap_or_else(|| {
            let defaults = services.snapshot().limits.shard;
            services.status.limits_of(&self.stream, defaults)
        });
        limits.fan_out_bytes_per_sec
    }

    /// Notes up to which record the consumer has received the shard.
    fn set_position(&self, checkpoint: String) {
        if !self.consumer.is_registered() {
            // A pipe stores its own positions.
            return;
        }
        let stream = &self.stream;
        let consumer = &self.consumer;
        let account = self.services.snapshot().account.id;
        let created = stream.created.as_secs();
        let shard = self.shard.id;
        self.services.subscriptions.positions.set(Lease {
            application: consumer.name.to_string(),
            key: format!("{account}:{}:{created}:{shard}", stream.name),
            owner: None,
            checkpoint,
            renewal: self.services.now().as_secs().to_string(),
            is_fan_out: true,
        });
    }
}

impl Drop for PushState {
    fn drop(&mut self) {
        self.push.services.metrics.requests.subscriptions.dec();
    }
}

impl PushState {
    async fn next_frame(&mut self) -> Option<Bytes> {
        match self.stage {
            Stage::Opening => {
                self.stage = Stage::Pushing;
                Some(self.initial_response())
            }
            Stage::Pushing => {
                let stopping = self.stopping.clone();
                let pushed = stopping.run_until_cancelled(self.next_event()).await;
                let pushed = pushed.unwrap_or(Err(End::Expired));
                pushed.map_or_else(|end| self.last_frame(&end), Some)
            }
            Stage::Ended => None,
        }
    }

    /// Waits for the next event, and for its memory.
    async fn next_event(&mut self) -> Result<Bytes, End> {
        let services = Arc::clone(&self.push.services);
        let mut room = None;
        loop {
            let (batch, memory) = self.next_batch(&services).await?;
            let bytes = match self.event_frame(&batch, room.take()).await {
                Ok(frame) => return Ok(frame),
                Err(NotEncoded::Damaged) => return Err(End::Failed),
                Err(NotEncoded::NoMemory(bytes)) => bytes,
            };
            drop((batch, memory));
            self.waits_before_read = false;
            let waiting = services.responses.reserve(self.holder, bytes);
            room = Some(Box::pin(self.unless_ended(waiting)).await?);
        }
    }

    /// Waits for memory only as long as the subscription lasts.
    async fn unless_ended<T>(&self, waiting: impl Future<Output = T>) -> Result<T, End> {
        tokio::select! {
            biased;
            result = waiting => Ok(result),
            () = self.push.slot.replaced() => Err(End::Replaced),
            () = sleep_until(self.ends) => Err(End::Expired),
        }
    }

    /// Waits for the records of the next event. Also returns the memory of their read, unless a shard pod has pushed them.
    async fn next_batch<'a>(
        &mut self,
        services: &'a Services,
    ) -> Result<(ReadBatch, Option<ReadMemory<'a>>), End> {
        if self.push.slot.is_replaced() {
            return Err(End::Replaced);
        }
        if Instant::now() >= self.ends {
            return Err(End::Expired);
        }
        let due = self.heartbeat.min(self.ends);
        let ready_at = self.rate_limit.ready_at();
        // A timer that is already due can still take a millisecond.
        if ready_at > Instant::now() {
            tokio::select! {
                biased;
                () = self.push.slot.replaced() => return Err(End::Replaced),
                () = sleep_until(ready_at.min(due)) => {}
            }
        }
        // Reads from memory never wait, so they have to give other tasks a turn.
        tokio::task::coop::consume_budget().await;
        self.check_exists()?;
        loop {
            let mut pushed = None;
            if self.waits_before_read {
                let push = &self.push;
                let (stream, shard) = (&push.stream, &push.shard);
                let shards = &services.shards;
                let waiting =
                    shards.wait_for_records(&push.selector, stream, shard, self.next, CREDIT, due);
                tokio::select! {
                    biased;
                    () = push.slot.replaced() => return Err(End::Replaced),
                    batch = waiting => pushed = batch.filter(|it| it.oversized.is_none()),
                }
            }
            // A heartbeat means that there are no newer records, so it needs a current read. Records need not wait for
            // one.
            let freshness = if pushed.is_none() && Instant::now() >= due {
                Freshness::Current
            } else {
                Freshness::Leading
            };
            self.rate_limit.begin_read();
            let (batch, memory) = match pushed {
                Some(batch) => (batch, None),
                None => match self.read(services, freshness).await {
                    Ok((batch, memory)) => (batch, Some(memory)),
                    // A deleted stream or consumer explains the read error.
                    Err(end) => return self.check_exists().and(Err(end)),
                },
            };
            self.waits_before_read =
                (batch.is_at_end() || batch.is_empty()) && !batch.is_at_end_of_closed();
            if batch.is_at_end_of_closed() {
                position::wait_for_end(services, &self.push.stream, self.push.shard.id).await;
                self.check_exists()?;
            }
            if !batch.is_empty() || self.is_last(&batch) || freshness == Freshness::Current {
                return Ok((batch, memory));
            }
            self.next = batch.next;
        }
    }

    async fn read<'a>(
        &mut self,
        services: &'a Services,
        freshness: Freshness,
    ) -> Result<(ReadBatch, ReadMemory<'a>), End> {
        let wanted = ReadLimits::new(EVENT_RECORDS_MAX, EVENT_BYTES_MAX);
        let mut memory = services.responses.begin_read(self.holder, wanted);
        let from = ReadFrom::Resume(self.next);
        let mode = ReadMode {
            reader: Reader::FanOut,
            freshness,
        };
        loop {
            let push = &mut self.push;
            let (stream, shard) = (&push.stream, &push.shard);
            let limits = memory.limits();
            let read =
                (services.shards).follow(&mut push.selector, stream, shard, from, limits, mode);
            let batch = read.await.map_err(|failed| {
                error!(shard = %shard.id, %failed, "cannot read records for a subscription");
                End::Failed
            })?;
            if self.unless_ended(memory.accepts(&batch)).await? {
                return Ok((batch, memory));
            }
        }
    }

    /// Whether the event of `batch` ends the shard and names its children.
    fn is_last(&self, batch: &ReadBatch) -> bool {
        let push = &self.push;
        batch.is_at_end_of_closed()
            && position::has_ended(&push.services.snapshot(), &push.stream, push.shard.id)
    }

    /// Fails if the stream was deleted or the consumer deregistered, even if a new one has the same name.
    fn check_exists(&self) -> Result<(), End> {
        let push = &self.push;
        let snapshot = push.services.snapshot();
        let stream = snapshot.still_serving(&push.stream);
        let stream = stream.ok_or(End::StreamDeleted)?;
        if !push.consumer.is_registered() {
            return Ok(());
        }
        let consumer = stream.consumers.get(&push.consumer.name);
        let is_registered = consumer.is_some_and(|newest| newest.created == push.consumer.created);
        is_registered.then_some(()).ok_or(End::ConsumerDeregistered)
    }

    /// The frame that tells the client of the end, if there is one.
    fn last_frame(&mut self, end: &End) -> Option<Bytes> {
        match end {
            End::Expired => {
                self.stage = Stage::Ended;
                None
            }
            End::Replaced => {
                let push = &self.push;
                let message = format!(
                    "Another active subscription exists for this consumer: {}:{}:{}:{}",
                    push.services.snapshot().account.id,
                    push.stream.name,
                    push.shard.id,
                    push.consumer.name
                );
                Some(self.error_frame(ErrorKind::ResourceInUseException, &message))
            }
            End::StreamDeleted => Some(self.error_frame(
                ErrorKind::ResourceNotFoundException,
                "The stream of this subscription was deleted.",
            )),
            End::ConsumerDeregistered => Some(self.error_frame(
                ErrorKind::ResourceNotFoundException,
                "The consumer of this subscription was deregistered.",
            )),
            End::Failed => Some(self.error_frame(
                ErrorKind::InternalFailureException,
                "Internal service failure.",
            )),
        }
    }

    /// Moves the subscription past `batch`, and returns its frame. `room` is memory for which the subscription has waited.
    async fn event_frame(
        &mut self,
        batch: &ReadBatch,
        room: Option<ResponseMemory>,
    ) -> Result<Bytes, NotEncoded> {
        let push = &self.push;
        let millis_behind = records::millis_behind_latest(batch, push.services.now());
        let key = FrameKey {
            next_ordinal: batch.next.ordinal,
            records: batch.len(),
            codec: push.codec,
            recipient: push.recipient,
            continuation: self.continuation_after(batch),
            is_last: self.is_last(batch),
            seconds_behind: millis_behind.unsigned_abs().div_ceil(1_000),
        };
        let bytes = RecordsEncoder::estimate(push.codec, batch.len(), batch.stored_bytes());
        let encoding = || async {
            let room = room.filter(|room| room.covers(bytes));
            let room = room.or_else(|| push.services.responses.try_reserve(self.holder, bytes));
            let room = room.ok_or(NotEncoded::NoMemory(bytes))?;
            let mut frame = self.encode(batch, key, millis_behind).await?;
            frame.bytes = room.hold(frame.bytes);
            Ok(frame)
        };
        let frame = if bytes <= SMALL_RESPONSE_BYTES {
            encoding().await?
        } else {
            let shared: SharedFrame = push.services.subscriptions.frames.get(push.shard.uid, key);
            let mut frame = Box::pin(shared.get_or_try_init(encoding)).await?.clone();
            frame.bytes = HeldUntilSent::new(shared).with(frame.bytes);
            frame
        };

        self.count_sent(batch, frame.counted_bytes);
        self.continuation = key.continuation;
        self.next = batch.next;
        if key.is_last {
            self.push.set_position(Lease::SHARD_END.to_owned());
            self.stage = Stage::Ended;
        } else if !batch.is_empty() {
            self.push.set_position(self.continuation.to_string());
        }
        Ok(frame.bytes)
    }

    async fn encode(
        &self,
        batch: &ReadBatch,
        key: FrameKey,
        millis_behind_latest: i64,
    ) -> Result<Frame, NotEncoded> {
        let shard = &self.push.shard;
        let event = SubscribeToShardEvent {
            records: Vec::new(),
            continuation_sequence_number: (!key.is_last)
                .then(|| Text::from(key.continuation.text().as_str())),
            millis_behind_latest,
            child_shards: key.is_last.then(|| self.child_shards()),
        };
        let mut frame = begin_subscribe_to_shard_event(key.codec);
        let encoding = records::encode(
            frame.buffer(),
            key.codec,
            &event,
            shard,
            batch,
            key.recipient,
        );
        let counted_bytes = encoding.await.map_err(|damaged| {
            error!(shard = %shard.id, %damaged, "stored records are corrupt");
            NotEncoded::Damaged
        })?;
        Ok(Frame {
            bytes: frame.finish(),
            counted_bytes,
        })
    }

    /// Counts the event of `batch`, which decides when the next one is due.
    fn count_sent(&mut self, batch: &ReadBatch, bytes: u64) {
        let push = &self.push;
        let counters = push.services.metrics.streams.of(&push.stream.name);
        counters.fan_out_bytes.inc_by(bytes);
        counters.fan_out_records.inc_by(batch.len() as u64);
        self.rate_limit.charge(bytes, || push.bytes_per_sec());
        self.heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
    }

    /// The sequence number from which the client can continue, with `AT_SEQUENCE_NUMBER` or `AFTER_SEQUENCE_NUMBER`. It
    /// lies between the last record that was sent and the next, and also advances without records.
    fn continuation_after(&self, batch: &ReadBatch) -> SequenceNumber {
        let shard = &self.push.shard;
        let before = match batch.next.ordinal.checked_sub(1) {
            Some(last) if last >= self.continuation.ordinal_after() => {
                // Without an arrival, the read has passed expired records.
                let arrival = batch
                    .last_arrival()
                    .unwrap_or(batch.high_watermark.last_arrival);
                SequenceNumber::record(shard.created, shard.id, last, arrival)
            }
            _ => self.continuation,
        };
        before.continuation()
    }

    fn child_shards(&self) -> Vec<anabranch_wire::shapes::ChildShard> {
        let push = &self.push;
        let snapshot = push.services.snapshot();
        let newest = snapshot.still_serving(&push.stream).unwrap_or(&push.stream);
        records::child_shards(newest, push.shard.id)
    }

    fn initial_response(&self) -> Bytes {
        let mut frame = BytesMut::new();
        let payload = anabranch_wire::encode(self.push.codec, &Empty {});
        append_initial_response(&mut frame, self.push.codec, &payload);
        frame.freeze()
    }

    fn error_frame(&mut self, kind: ErrorKind, message: &str) -> Bytes {
        info!(stream = %self.push.stream.name, shard = %self.push.shard.id, %kind, "subscription ended with an error");
        self.stage = Stage::Ended;
        let error = ApiError::new(kind, message);
        let mut frame = BytesMut::new();
        let payload = error.encode(self.push.codec);
        append_exception(&mut frame, kind, self.push.codec, &payload);
        frame.freeze()
    }
}

/// The initial response of the operation, which has no members.
#[derive(serde::Serialize)]
struct Empty {}
