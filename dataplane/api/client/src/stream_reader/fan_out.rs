//! Reads a shard through enhanced fan-out: `SubscribeToShard` pushes the records to a registered consumer.

use std::sync::Arc;
use std::time::Duration;

use anabranch_wire::ErrorKind;
use anabranch_wire::shapes::{ChildShard, SubscribeToShardInput};
use tokio::time::Instant;

use super::retry::{resumable, retrying};
use super::{Event, ReadTiming, ReaderContext, ShardEvent};
use crate::connection::Sharing;
use crate::subscription::Arrival;
use crate::{CallError, Kinesis, Position, Subscription, SubscriptionEnd};

/// The pause before subscribing again. If a consumer subscribes twice to a shard within five seconds, both
/// subscriptions end with an error.
const SUBSCRIBE_BACKOFF: Duration = Duration::from_secs(1);

/// The client does not retry a subscription by itself. It retries other reads for about this time.
const RETRY_TIME_MIN: Duration = Duration::from_secs(15);

/// Retries of a subscription that the service refuses because of another one.
const RETRIES_MAX: u32 = 15;

/// Reads one shard, and subscribes again when a subscription ends. It reads nothing ahead and announces large events, so its
/// caller decides when they take memory.
#[derive(Debug)]
pub struct ShardSubscriber {
    kinesis: Arc<Kinesis>,
    consumer_arn: String,
    shard: String,
    position: Position,
    /// See [`SubscribeToShardInput::mirror_target`].
    mirror_target: Option<i64>,
    /// How long calls are repeated while the server is unavailable.
    patience: Duration,
    open: Option<OpenSubscription>,
    /// The number of subscriptions in a row that another subscription of the same consumer has ended.
    conflicts: u32,
    /// `MillisBehindLatest` of the last event.
    millis_behind: Option<i64>,
    /// Set by the last event of a closed shard.
    children: Option<Vec<ChildShard>>,
}

#[derive(Debug)]
struct OpenSubscription {
    requested_at: Instant,
    subscription: Subscription,
    has_events: bool,
}

/// Reads `shard` from `position` to its end. An open shard has no end.
pub(super) async fn read(
    context: &ReaderContext,
    consumer_arn: &str,
    shard: &str,
    position: Position,
) -> Result<(), CallError> {
    let kinesis = Arc::clone(&context.kinesis);
    let mut subscriber = ShardSubscriber::new(kinesis, consumer_arn, shard, position);
    subscriber.patience = context.patience.max(RETRY_TIME_MIN);
    let mut progress = context.progress.clone();
    let mut requested = context.kinesis.server_now();
    loop {
        match subscriber.next().await? {
            ShardEvent::Records(mut records) => {
                let received = context.kinesis.server_now();
                let timing = ReadTiming {
                    requested,
                    received,
                    millis_behind: subscriber.millis_behind,
                };
                let step = progress.observe(&mut records, timing);
                let event = Event::Records {
                    shard: shard.to_owned(),
                    records,
                };
                if !context.send(event).await {
                    return Ok(());
                }
                if subscriber.children.is_none() && context.stops(shard, step).await {
                    return Ok(());
                }
                // An event may have waited in a buffer. Only those of a new subscription are known to be from after the end time.
                if progress.is_due(received) && !progress.is_due(requested) {
                    subscriber.open = None;
                    requested = received;
                }
            }
            ShardEvent::Ended { children } => {
                let shard = shard.to_owned();
                context.send(Event::Ended { shard, children }).await;
                return Ok(());
            }
            ShardEvent::Announced { .. } | ShardEvent::ReadUntil(_) | ShardEvent::CaughtUp => {}
        }
    }
}

impl ShardSubscriber {
    /// Makes no call yet. An unavailable server is an error of [`Self::next`].
    pub fn new(kinesis: Arc<Kinesis>, consumer_arn: &str, shard: &str, from: Position) -> Self {
        Self {
            kinesis,
            consumer_arn: consumer_arn.to_owned(),
            shard: shard.to_owned(),
            position: from,
            mirror_target: None,
            patience: Duration::ZERO,
            open: None,
            conflicts: 0,
            millis_behind: None,
            children: None,
        }
    }

    /// Sets [`SubscribeToShardInput::mirror_target`] from the next subscription on.
    pub const fn set_mirror_target(&mut self, origin_id: Option<i64>) {
        self.mirror_target = origin_id;
    }

    /// `MillisBehindLatest` of the last event. `None` before the first event, and after the last one of a closed shard.
    pub fn millis_behind(&self) -> Option<i64> {
        self.millis_behind.filter(|_| self.children.is_none())
    }

    /// When the present subscription was requested. The server has sent the last event after that.
    pub fn subscribed_at(&self) -> Option<Instant> {
        self.open.as_ref().map(|open| open.requested_at)
    }

    /// Waits for the next event. If the connection is lost after an announcement, another one can follow.
    pub async fn next(&mut self) -> Result<ShardEvent, CallError> {
        if let Some(children) = self.children.clone() {
            return Ok(ShardEvent::Ended { children });
        }
        loop {
            let Some(OpenSubscription {
                subscription,
                has_events,
                ..
            }) = &mut self.open
            else {
                let resumed = resumable(&self.position, &self.kinesis);
                self.open = Some(OpenSubscription {
                    requested_at: Instant::now(),
                    subscription: self.subscribe().await?,
                    has_events: false,
                });
                self.position = resumed;
                continue;
            };
            match subscription.step().await {
                Ok(Arrival::Announced(bytes)) => return Ok(ShardEvent::Announced { bytes }),
                Ok(Arrival::Event(event)) => {
                    *has_events = true;
                    self.conflicts = 0;
                    if let Some(number) = &event.continuation_sequence_number {
                        self.position = Position::After(number.to_string());
                    }
                    self.millis_behind = Some(event.millis_behind_latest);
                    // An event of an open shard can have an empty list.
                    let continues = event.continuation_sequence_number.is_some();
                    self.children = event
                        .child_shards
                        .filter(|children| !(continues && children.is_empty()));
                    return Ok(ShardEvent::Records(event.records));
                }
                Err(SubscriptionEnd::Closed) => self.open = None,
                Err(SubscriptionEnd::Failed(error))
                    if !*has_events
                        && self.conflicts < RETRIES_MAX
                        && error.is(ErrorKind::ResourceInUseException) =>
                {
                    self.open = None;
                    self.conflicts += 1;
                    tokio::time::sleep(SUBSCRIBE_BACKOFF).await;
                }
                Err(SubscriptionEnd::Failed(error)) => return Err(error),
            }
        }
    }

    async fn subscribe(&self) -> Result<Subscription, CallError> {
        let input = SubscribeToShardInput {
            consumer_arn: self.consumer_arn.clone(),
            shard_id: self.shard.clone(),
            starting_position: self.position.starting_position(),
            mirror_target: self.mirror_target,
            ..Default::default()
        };
        let call = || self.kinesis.subscribe_with(&input, Sharing::Dedicated);
        let mut attempts = 0;
        loop {
            match retrying(self.patience, call).await {
                Err(error) if attempts < RETRIES_MAX && is_blocked(&error) => {
                    attempts += 1;
                    tokio::time::sleep(SUBSCRIBE_BACKOFF).await;
                }
                output => return output,
            }
        }
    }
}

/// Whether another subscription of the same consumer blocks this one. The service refuses a new one for five seconds.
fn is_blocked(error: &CallError) -> bool {
    error.is_throttling()
        || matches!(
            error.kind(),
            Some(ErrorKind::ResourceInUseException | ErrorKind::LimitExceededException)
        )
}
