//! `SubscribeToShard`: pushes the records of a shard to a registered consumer.
//!
//! Source: <https://docs.aws.amazon.com/kinesis/latest/APIReference/API_SubscribeToShard.html>

use std::sync::Arc;

use anabranch_domain::catalog::ConsumerStatus;
use anabranch_shard_api::{ReadError, ReadFrom, ReplicaSelector};
use anabranch_wire::shapes::SubscribeToShardInput;
use anabranch_wire::{Action, ApiError, Codec, ErrorKind};
use tokio::time::Instant;

use crate::fanout::{Push, SubscriptionKey, TooManySubscriptions};
use crate::operations::OperationOutput;
use crate::request::position::{FoundShard, PositionContext, RequestedPosition, Start};
use crate::request::records::Recipient;
use crate::request::{addressing, checkpoint, position, put};
use crate::services::Services;

/// Opens the subscription and returns its event stream.
pub(crate) async fn execute(
    services: &Arc<Services>,
    codec: Codec,
    input: SubscribeToShardInput,
) -> Result<OperationOutput, ApiError> {
    let snapshot = services.snapshot();
    let account = snapshot.account.id;
    let found = addressing::consumer_by_arn(&snapshot, &input.consumer_arn)?;
    let consumer = &found.consumer;
    if consumer.status != ConsumerStatus::Active {
        return Err(ApiError::new(
            ErrorKind::ResourceInUseException,
            format!(
                "Consumer {} under stream: {} , account {account} is not in ACTIVE status.",
                consumer.name, found.stream.name
            ),
        ));
    }
    let of_consumer = Arc::clone(&found.stream);
    let number = input.starting_position.sequence_number.as_deref();
    let FoundShard { stream, shard } = position::find_created_shard(
        services,
        of_consumer,
        &input.shard_id,
        number,
        account.as_str(),
    )
    .await?;
    let now = services.now();
    let requested = RequestedPosition {
        kind: &input.starting_position.kind,
        number,
        timestamp: input.starting_position.timestamp,
    };
    let context = PositionContext {
        stream: &stream,
        shard: &shard,
        account: account.as_str(),
        action: "SubscribeToShard",
        now,
    };
    let start = position::parse(requested, context)?;
    let from = match start {
        Start::At(position) => position::read_from(position),
        Start::Number { number, side } => {
            ReadFrom::Ordinal(checkpoint::ordinal_of(services, context, number, side).await?)
        }
        Start::Latest => ReadFrom::Latest,
    };
    put::refuse_dry_run(Action::SubscribeToShard, input.dry_run)?;
    let read_error = |failed: ReadError| {
        let what = "cannot find the starting position of a subscription";
        position::read_error(services, &stream, &shard, &failed, what)
    };
    let located = services.shards.locate(&stream, &shard, from).await;
    let resume = located.map_err(read_error)?;
    let started_at = match start {
        Start::Number { number, .. } if number.ordinal_after() == resume.ordinal => number,
        _ => checkpoint::number_before(services, &stream, &shard, resume.ordinal).await?,
    };
    let key = SubscriptionKey {
        consumer_arn: input.consumer_arn,
        shard: shard.uid,
    };
    let slot = services
        .subscriptions
        .open(key, now)
        .map_err(too_many_subscriptions)?;
    let push = Push {
        recipient: if consumer.is_registered() {
            Recipient::asking_with(input.mirror_target)
        } else {
            Recipient::Pipe
        },
        started_at,
        selector: ReplicaSelector::for_consumer(
            &stream,
            consumer,
            &shard,
            resume.log_index,
            Instant::now(),
        ),
        services: Arc::clone(services),
        slot,
        codec,
        stream,
        consumer: Arc::clone(consumer),
        shard,
        from: resume,
    };
    Ok(OperationOutput::EventStream(
        push.holder(),
        push.into_stream(),
    ))
}

/// SDKs retry this error, and another subscription may have ended by then.
fn too_many_subscriptions(
    TooManySubscriptions { subscriptions_max }: TooManySubscriptions,
) -> ApiError {
    ApiError::new(
        ErrorKind::LimitExceededException,
        format!(
            "This server already has {subscriptions_max} subscriptions, its maximum. Retry the request later."
        ),
    )
}
