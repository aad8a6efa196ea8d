//! Asks the source of a mirror when the oldest record arrived that an application has not processed.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_client::{Kinesis, Position};
use anabranch_wire::shapes::{GetRecordsInput, GetRecordsOutput, GetShardIteratorOutput};
use anabranch_wire::{Action, Aggregate, Timestamp};
use anyhow::{Context as _, bail};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::leases::Checkpoint;

/// Shards that are read at the same time.
const CONCURRENCY: usize = 16;
/// The pause after an empty response. A shard allows five calls a second, which the mirror and other consumers share.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// What an application has not processed.
#[derive(Default)]
pub(super) struct Unprocessed {
    /// When the oldest such record arrived. `None` if the source has none.
    pub arrival: Option<Timestamp>,
    /// A shard that does not have the record of its checkpoint. The records after that one may have expired too.
    pub without_checkpoint: Option<String>,
}

/// The caller sets the deadline.
pub(super) async fn unprocessed(
    source: &Kinesis,
    arn: &str,
    checkpoints: &BTreeMap<String, Checkpoint>,
) -> anyhow::Result<Unprocessed> {
    let reads = checkpoints.iter().map(|(shard, checkpoint)| async move {
        let found = in_shard(source, arn, shard, checkpoint).await;
        found.with_context(|| format!("cannot continue in {shard} of the source"))
    });
    let shards: Vec<Unprocessed> = stream::iter(reads)
        .buffer_unordered(CONCURRENCY)
        .try_collect()
        .await?;
    Ok(Unprocessed {
        arrival: shards.iter().filter_map(|it| it.arrival).min(),
        without_checkpoint: shards.into_iter().find_map(|it| it.without_checkpoint),
    })
}

async fn in_shard(
    source: &Kinesis,
    arn: &str,
    shard: &str,
    checkpoint: &Checkpoint,
) -> anyhow::Result<Unprocessed> {
    let mut found = Unprocessed::default();
    let position = match checkpoint {
        Checkpoint::ShardEnd => return Ok(found),
        Checkpoint::TrimHorizon | Checkpoint::Initial(_) => Position::TrimHorizon,
        Checkpoint::Record { number, .. } => {
            found.without_checkpoint = Some(shard.to_owned());
            Position::At(number.clone())
        }
    };
    let start = position.shard_iterator_input(arn, shard);
    let started: GetShardIteratorOutput = source.call(Action::GetShardIterator, &start).await?;
    let mut next = started.shard_iterator;
    while let Some(shard_iterator) = next {
        let input = GetRecordsInput {
            shard_iterator,
            stream_arn: Some(arn.to_owned()),
            limit: Some(2),
            ..GetRecordsInput::default()
        };
        let output: GetRecordsOutput = source.call(Action::GetRecords, &input).await?;
        // AWS can return empty responses before the next record.
        if output.records.is_empty() {
            if output.millis_behind_latest.unwrap_or(0) == 0 {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        for record in &output.records {
            match checkpoint {
                Checkpoint::Initial(word) => bail!(
                    "it has records, but its lease has only {word}: let the application store a checkpoint there, and scan again"
                ),
                Checkpoint::Record { number, member }
                    if record.sequence_number.as_str() == number =>
                {
                    found.without_checkpoint = None;
                    // An aggregated record counts as processed only with its last member.
                    let members = Aggregate::parse(&record.data).map_or(1, |it| it.records().len());
                    if members <= member.saturating_add(1) {
                        continue;
                    }
                }
                _ => {}
            }
            let arrival = record.approximate_arrival_timestamp;
            found.arrival = Some(arrival.context("the source returns no arrival times")?);
            return Ok(found);
        }
        next = output.next_shard_iterator;
    }
    Ok(found)
}
