//! Asks the source of a mirror when the oldest record arrived that an application has not processed.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_client::{Kinesis, Position};

use anabranch_wire::shapes::{GetRecordsInput, GetRecordsOutput, GetShardIteratorOutput, Record};
use anabranch_wire::{Action, Aggregate, Timestamp};
use anyhow::{Context as _, bail};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::leases::Checkpoint;

/// Shards that are read at the same time.
const CONCURRENCY: usize = 16;
/// The pause after an empty response. A shard allows five calls a second, which the mirror and other consumers share.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// `None` if the application has processed everything. The caller sets the deadline.
pub(super) async fn oldest_arrival(
    source: &Kinesis,
    arn: &str,
    checkpoints: &BTreeMap<String, Checkpoint>,
) -> anyhow::Result<Option<Timestamp>> {
    let reads = checkpoints.iter().map(|(shard, checkpoint)| async move {
        let first = first_unprocessed(source, arn, shard, checkpoint).await;
        match (first.with_context(|| format!("cannot continue in {shard} of the source"))?, checkpoint) {
            (None, _) => Ok(None),
            (Some(_), Checkpoint::Initial(word)) => bail!(
                "{shard} has records, but its lease has only {word}: let the application store a checkpoint there, and scan again"
            ),
            (Some(record), _) => {
                let arrival = record.approximate_arrival_timestamp;
                arrival.context("the source returns no arrival times").map(Some)
            }
        }
    });
    let arrivals: Vec<Option<Timestamp>> = stream::iter(reads)
        .buffer_unordered(CONCURRENCY)
        .try_collect()
        .await?;
    Ok(arrivals.into_iter().flatten().min())
}

async fn first_unprocessed(
    source: &Kinesis,
    arn: &str,
    shard: &str,
    checkpoint: &Checkpoint,
) -> anyhow::Result<Option<Record>> {
    let position = match checkpoint {
        Checkpoint::ShardEnd => return Ok(None),
        Checkpoint::TrimHorizon | Checkpoint::Initial(_) => Position::TrimHorizon,
        Checkpoint::Record { number, .. } => Position::At(number.clone()),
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
        let first = output
            .records
            .into_iter()
            .find(|record| !is_processed(record, checkpoint));
        if first.is_some() {
            return Ok(first);
        }
        next = output.next_shard_iterator;
    }
    Ok(None)
}

/// An aggregated record counts as processed only with its last member.
fn is_processed(record: &Record, checkpoint: &Checkpoint) -> bool {
    let Checkpoint::Record { number, member } = checkpoint else {
        return false;
    };
    let members = Aggregate::parse(&record.data).map_or(1, |aggregate| aggregate.records().len());
    record.sequence_number.as_str() == number && members <= member.saturating_add(1)
}
