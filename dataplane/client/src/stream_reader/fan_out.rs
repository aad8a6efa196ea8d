//! Reads a shard through enhanced fan-out: `SubscribeToShard` pushes the records to a registered consumer.

use std::time::Duration;

use anabranch_wire::Action;
use anabranch_wire::shapes::SubscribeToShardInput;

use super::retry::retrying;
use super::{Event, ReaderContext};
use crate::{CallError, Position, Subscription, SubscriptionEnd};

/// The pause before subscribing again. If a consumer subscribes twice to a shard within five seconds, both
/// subscriptions end with an error.
const SUBSCRIBE_BACKOFF: Duration = Duration::from_secs(1);

/// Retries of a subscription that the service refuses because of another one.
const RETRIES_MAX: u32 = 15;

/// Reads `shard` from `position` to its end. An open shard has no end. Subscribes again when a subscription ends.
pub(super) async fn read(
    context: &ReaderContext,
    consumer_arn: &str,
    shard: &str,
    mut position: Position,
) -> Result<(), CallError> {
    let mut conflicts = 0;
    loop {
        let mut subscription = subscribe(context, consumer_arn, shard, &position).await?;
        let mut has_events = false;
        loop {
            let event = match subscription.next().await {
                Ok(event) => event,
                Err(SubscriptionEnd::Closed) => break,
                Err(SubscriptionEnd::Refused { kind, .. })
                    if !has_events
                        && conflicts < RETRIES_MAX
                        && kind == "ResourceInUseException" =>
                {
                    conflicts += 1;
                    tokio::time::sleep(SUBSCRIBE_BACKOFF).await;
                    break;
                }
                Err(SubscriptionEnd::Refused { kind, message }) => {
                    return Err(CallError::Refused {
                        action: Action::SubscribeToShard.name(),
                        status: 200,
                        kind,
                        message,
                    });
                }
                Err(SubscriptionEnd::Unreadable(reason)) => {
                    return Err(CallError::Unreadable {
                        action: Action::SubscribeToShard.name(),
                        reason,
                    });
                }
            };
            (has_events, conflicts) = (true, 0);
            if let Some(number) = &event.continuation_sequence_number {
                position = Position::After(number.to_string());
            }
            let is_at_end = event.millis_behind_latest == 0;
            if !context
                .send(Event::Records {
                    shard: shard.to_owned(),
                    records: event.records,
                })
                .await
            {
                return Ok(());
            }
            if let Some(children) = event.child_shards {
                context
                    .send(Event::Ended {
                        shard: shard.to_owned(),
                        children,
                    })
                    .await;
                return Ok(());
            }
            if is_at_end && !context.options.follow {
                context.send(Event::CaughtUp).await;
                return Ok(());
            }
        }
    }
}

async fn subscribe(
    context: &ReaderContext,
    consumer_arn: &str,
    shard: &str,
    position: &Position,
) -> Result<Subscription, CallError> {
    let input = SubscribeToShardInput {
        consumer_arn: consumer_arn.to_owned(),
        shard_id: shard.to_owned(),
        starting_position: position.starting_position(),
        ..Default::default()
    };
    let mut attempts = 0;
    loop {
        match retrying(context.patience, || context.kinesis.subscribe(&input)).await {
            Err(error) if attempts < RETRIES_MAX && is_blocked(&error) => {
                attempts += 1;
                tokio::time::sleep(SUBSCRIBE_BACKOFF).await;
            }
            output => return output,
        }
    }
}

/// Whether another subscription of the same consumer blocks this one. The service refuses a new one for five seconds.
fn is_blocked(error: &CallError) -> bool {
    error.is_throttling()
        || matches!(
            error.kind(),
            Some("ResourceInUseException" | "LimitExceededException")
        )
}
