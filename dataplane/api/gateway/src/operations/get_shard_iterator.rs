//! `GetShardIterator`: creates an iterator for a position in a shard.
//!
//! Source: <https://docs.aws.amazon.com/kinesis/latest/APIReference/API_GetShardIterator.html>

use anabranch_domain::iterator::Position;
use anabranch_shard_api::ReadError;
use anabranch_wire::shapes::{GetShardIteratorInput, GetShardIteratorOutput};
use anabranch_wire::{Action, ApiError, ErrorKind};

use crate::request::addressing::StreamAddress;
use crate::request::position::{FoundShard, PositionContext, RequestedPosition, Start};
use crate::request::{addressing, checkpoint, errors, position, put, shard_iterators};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    input: GetShardIteratorInput,
) -> Result<GetShardIteratorOutput, ApiError> {
    let snapshot = services.snapshot();
    let account = snapshot.account.id;
    let address = StreamAddress::new(input.stream_name.as_ref(), input.stream_arn.as_ref());
    let shard_id = input
        .shard_id
        .parse()
        .map_err(|_| errors::shard_not_found(&input.shard_id, address.name(), account.as_str()))?;
    let stream = addressing::stream(&snapshot, address).map_err(|error| match error.kind {
        // AWS reports a missing shard, even if the stream is missing.
        ErrorKind::ResourceNotFoundException => {
            position::shard_does_not_exist(shard_id, address.name(), account.as_str())
        }
        _ => error,
    })?;
    let number = input.starting_sequence_number.as_deref();
    let FoundShard { stream, shard } =
        position::find_created_shard(services, stream, &input.shard_id, number, account.as_str())
            .await?;
    let now = services.now();
    let requested = RequestedPosition {
        kind: &input.shard_iterator_type,
        number,
        timestamp: input.timestamp,
    };
    let context = PositionContext {
        stream: &stream,
        shard: &shard,
        account: account.as_str(),
        action: "GetShardIterator",
        now,
    };
    let start = position::parse(requested, context)?;
    let read_error = |failed: ReadError| {
        position::read_error(
            services,
            &stream,
            &shard,
            &failed,
            "cannot read the tip of the shard",
        )
    };
    let admitted = services.shards.admit_iterator(&stream, &shard).await;
    admitted.map_err(|refused| match refused {
        ReadError::Throttled => put::throttled(account, &stream, shard.id),
        failed => read_error(failed),
    })?;
    let position = match start {
        Start::At(position) => position,
        Start::Number { number, side } => {
            Position::Ordinal(checkpoint::ordinal_of(services, context, number, side).await?)
        }
        Start::Latest => {
            let high_watermark = services
                .shards
                .high_watermark(&stream, &shard)
                .await
                .map_err(read_error)?;
            Position::Resume {
                log_index: high_watermark.end_index,
                ordinal: high_watermark.next_ordinal,
            }
        }
    };
    put::refuse_dry_run(Action::GetShardIterator, input.dry_run)?;
    Ok(GetShardIteratorOutput {
        shard_iterator: Some(shard_iterators::seal(services, &stream, &shard, position)),
    })
}
