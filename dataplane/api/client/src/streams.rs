//! Queries about a stream: its summary and its shards. Also waits until a stream is ACTIVE.

use std::time::{Duration, Instant};

use anabranch_wire::Action;
use anabranch_wire::shapes::{
    DescribeStreamSummaryOutput, ListShardsInput, ListShardsOutput, Shard, StreamDescriptionSummary,
};

use super::{CallError, Kinesis, StreamAddress};
use crate::command::outcome::Failure;
use crate::command::units::group_digits;

/// How often to poll the status of a stream. AWS allows 20 `DescribeStreamSummary` calls per second and account.
pub const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Calls `DescribeStreamSummary`.
pub async fn stream_summary(
    kinesis: &Kinesis,
    stream: &str,
) -> Result<StreamDescriptionSummary, CallError> {
    let input = StreamAddress::of(stream).summary_input();
    let output: DescribeStreamSummaryOutput =
        kinesis.call(Action::DescribeStreamSummary, &input).await?;
    Ok(output.stream_description_summary)
}

/// Waits until a stream is ACTIVE, for at most `wait`.
pub async fn wait_until_active(
    kinesis: &Kinesis,
    name: &str,
    wait: Duration,
) -> Result<StreamDescriptionSummary, Failure> {
    let started = Instant::now();
    loop {
        let stream = stream_summary(kinesis, name).await?;
        if stream.stream_status == "ACTIVE" {
            return Ok(stream);
        }
        if started.elapsed() > wait {
            let status = stream.stream_status;
            let seconds = group_digits(wait.as_secs());
            return Err(Failure::Other(anyhow::anyhow!(
                "{name} is still {status} after {seconds} s"
            )));
        }
        tokio::time::sleep(STATUS_POLL_INTERVAL).await;
    }
}

/// Returns all shards of a stream, open and closed, that still hold records. Calls `ListShards` for every page.
pub async fn list_shards(kinesis: &Kinesis, stream: &str) -> Result<Vec<Shard>, CallError> {
    let mut shards = Vec::new();
    let address = StreamAddress::of(stream);
    let mut input = ListShardsInput {
        stream_name: address.name,
        stream_arn: address.arn,
        ..ListShardsInput::default()
    };
    loop {
        let page: ListShardsOutput = kinesis.call(Action::ListShards, &input).await?;
        shards.extend(page.shards.unwrap_or_default());
        match page.next_token {
            // AWS can reject a token that comes with the name or the ARN.
            Some(token) => {
                input = ListShardsInput {
                    next_token: Some(token),
                    ..ListShardsInput::default()
                }
            }
            None => return Ok(shards),
        }
    }
}
