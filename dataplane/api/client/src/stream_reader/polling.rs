//! Reads a shard by polling with `GetRecords`.

use std::time::Duration;

use anabranch_wire::shapes::{
    ChildShard, GetRecordsInput, GetRecordsOutput, GetShardIteratorOutput,
};
use anabranch_wire::{Action, ErrorKind};

use super::retry::{resumable, retrying};
use super::{Event, ReadStep, ReadTiming, ReaderContext};
use crate::{CallError, Kinesis, Position, StreamAddress, list_shards};

/// The pause after the service has throttled a read, or has rejected its iterator.
const BACKOFF: Duration = Duration::from_secs(1);
/// The pause of a reader that is about to stop at the newest record. It leaves other consumers most of a shard's five calls a second.
pub const CATCH_UP_INTERVAL: Duration = Duration::from_millis(500);

/// Reads `shard` from `position` to its end. An open shard has no end.
pub(super) async fn read(
    context: &ReaderContext,
    shard: &str,
    start: Position,
) -> Result<(), CallError> {
    let mut position = resumable(&start, &context.kinesis);
    let mut iterator = new_iterator(context, shard, &start).await?;
    let mut progress = context.progress.clone();
    loop {
        let requested = context.kinesis.server_now();
        let input = GetRecordsInput {
            shard_iterator: iterator.clone(),
            stream_arn: StreamAddress::of(&context.options.stream).arn,
            ..GetRecordsInput::default()
        };
        let call = || context.kinesis.call(Action::GetRecords, &input);
        let mut output: GetRecordsOutput = match retrying(context.patience, call).await {
            Ok(output) => output,
            // The process was suspended, or its caller blocked, for more than five minutes.
            Err(error) if error.is(ErrorKind::ExpiredIteratorException) => {
                tokio::time::sleep(BACKOFF).await;
                iterator = new_iterator(context, shard, &position).await?;
                continue;
            }
            Err(error) if error.is_throttling() => {
                tokio::time::sleep(BACKOFF).await;
                continue;
            }
            Err(error) => return Err(error),
        };
        let timing = ReadTiming {
            requested,
            received: context.kinesis.server_now(),
            millis_behind: output.millis_behind_latest,
        };
        let step = progress.observe(&mut output.records, timing);
        if let Some(last) = output.records.last() {
            position = Position::After(last.sequence_number.to_string());
        }
        if !context
            .send(Event::Records {
                shard: shard.to_owned(),
                records: output.records,
            })
            .await
        {
            return Ok(());
        }
        let Some(next) = output.next_shard_iterator else {
            let children = match output.child_shards {
                Some(children) => children,
                None => children_of(context, shard).await?,
            };
            context
                .send(Event::Ended {
                    shard: shard.to_owned(),
                    children,
                })
                .await;
            return Ok(());
        };
        if context.stops(shard, step).await {
            return Ok(());
        }
        if step == ReadStep::Pause {
            let pause = if context.options.follow {
                context.options.poll_interval
            } else {
                CATCH_UP_INTERVAL
            };
            tokio::time::sleep(pause).await;
        }
        iterator = next;
    }
}

async fn new_iterator(
    context: &ReaderContext,
    shard: &str,
    position: &Position,
) -> Result<String, CallError> {
    let call = || iterator_at(&context.kinesis, &context.options.stream, shard, position);
    retrying(context.patience, call).await
}

pub(super) async fn iterator_at(
    kinesis: &Kinesis,
    stream: &str,
    shard: &str,
    position: &Position,
) -> Result<String, CallError> {
    let input = position.shard_iterator_input(stream, shard);
    let output: GetShardIteratorOutput = kinesis.call(Action::GetShardIterator, &input).await?;
    output.shard_iterator.ok_or_else(|| CallError::Unreadable {
        action: Action::GetShardIterator.name(),
        reason: "the shard iterator is missing".to_owned(),
    })
}

/// The child shards of a closed shard, for services that do not return them with its last records.
async fn children_of(context: &ReaderContext, shard: &str) -> Result<Vec<ChildShard>, CallError> {
    let shards = list_shards(&context.kinesis, &context.options.stream).await?;
    let children = shards.into_iter().filter_map(|child| {
        let parents = [child.parent_shard_id, child.adjacent_parent_shard_id];
        let parent_shards: Vec<String> = parents.into_iter().flatten().collect();
        let is_child = parent_shards.iter().any(|parent| parent == shard);
        is_child.then_some(ChildShard {
            shard_id: child.shard_id,
            parent_shards,
            hash_key_range: child.hash_key_range,
        })
    });
    Ok(children.collect())
}
