//! Creates many streams without load, to measure the cost of idle streams.

use std::time::{Duration, Instant};

use anabranch_client::command::{Failure, Outcome, block_on};
use anabranch_client::{Kinesis, wait_until_active};
use anabranch_wire::shapes::{
    CreateStreamInput, PutRecordsInput, PutRecordsOutput, PutRecordsRequestEntry,
};
use anabranch_wire::{Action, Blob};
use bytes::Bytes;
use clap::Args;
use futures_util::StreamExt as _;
use serde_json::json;

use super::RunArgs;
use crate::fixture::ACTIVE_TIMEOUT;
use crate::process::{UsageMeter, Usages};
use crate::report::Report;
use crate::window::{Measured, Tally};

/// Concurrent `CreateStream` calls.
const CONCURRENT_CALLS: usize = 16;

/// Create many streams and keep them, to measure the cost of idle streams
///
/// Reports the latency of CreateStream. The streams are not deleted, so that you can measure the memory and CPU time of
/// the idle server, and its start time.
#[derive(Debug, Args)]
pub(crate) struct IdleArgs {
    /// Number of streams
    #[arg(long, value_name = "COUNT", default_value_t = 1000)]
    streams: u64,

    /// Write one record to each shard, because used shards may need more resources than unused ones
    #[arg(long)]
    write: bool,

    #[command(flatten)]
    run: RunArgs,
}

pub(crate) fn run(args: &IdleArgs) -> Result<Outcome, Failure> {
    let kinesis = args.run.client.connect()?;
    let name = args.run.stream_name();
    let mut tally = Tally::default();
    let usage = UsageMeter::start(args.run.server_pid);
    let started = Instant::now();
    let progress = args.run.output.progress(Some(args.streams), "streams");
    block_on(async {
        let create = async |stream: u64| {
            let input = CreateStreamInput {
                stream_name: stream_name(&name, stream),
                shard_count: Some(args.run.shards),
                ..CreateStreamInput::default()
            };
            let started = Instant::now();
            (
                started,
                kinesis
                    .call_without_output(Action::CreateStream, &input)
                    .await,
            )
        };
        let mut responses = futures_util::stream::iter(0..args.streams)
            .map(create)
            .buffer_unordered(CONCURRENT_CALLS);
        while let Some((started, response)) = responses.next().await {
            progress.inc(1);
            match response {
                Ok(()) => tally.success(started, Instant::now(), 0, 0),
                Err(error) => tally.error(error.name().unwrap_or("connection"), 1),
            }
        }
        if args.write {
            for stream in 0..args.streams {
                write(&kinesis, &stream_name(&name, stream), args.run.shards).await?;
            }
        }
        // Work after the last response still belongs to the creation of the streams.
        tokio::time::sleep(Duration::from_secs(1)).await;
        Ok(Outcome::Done)
    })?;
    progress.finish_and_clear();
    let seconds = started.elapsed().as_secs_f64();
    let Usages { client, server } = usage.read();
    let settings = vec![
        ("workload", json!("idle")),
        ("streams", json!(args.streams)),
        ("shards", json!(args.run.shards)),
    ];
    let measured = Measured {
        tally,
        seconds,
        client,
        server,
    };
    args.run.print(&Report {
        settings,
        measured,
        consumers: None,
    })
}

fn stream_name(name: &str, stream: u64) -> String {
    format!("{name}-{stream:06}")
}

/// Writes one record to each shard of the stream.
async fn write(kinesis: &Kinesis, stream: &str, shards: i32) -> Result<(), Failure> {
    wait_until_active(kinesis, stream, ACTIVE_TIMEOUT).await?;
    for hash_keys in middles(shards).chunks(CALL_RECORDS_MAX) {
        let entry = |hash_key: &u128| PutRecordsRequestEntry {
            partition_key: Some("k".into()),
            explicit_hash_key: Some(hash_key.to_string().into()),
            data: Blob(Bytes::from_static(b"idle")),
            ..PutRecordsRequestEntry::default()
        };
        let input = PutRecordsInput {
            records: hash_keys.iter().map(entry).collect(),
            stream_name: Some(stream.to_owned()),
            ..PutRecordsInput::default()
        };
        let response: PutRecordsOutput = kinesis.call(Action::PutRecords, &input).await?;
        if let Some(failed) = response.failed_record_count.filter(|&failed| failed > 0) {
            return Err(Failure::Other(anyhow::anyhow!(
                "{failed} shards of {stream} rejected a record"
            )));
        }
    }
    Ok(())
}

/// Maximum records in one `PutRecords` call.
const CALL_RECORDS_MAX: usize = 500;

/// The middle hash key of each shard, for equally sized shards.
fn middles(shards: i32) -> Vec<u128> {
    let shards = u128::try_from(shards.max(1)).expect("the number is positive");
    let half = u128::MAX / (2 * shards);
    (0..shards).map(|shard| (2 * shard + 1) * half).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_shard_gets_a_record() {
        assert_eq!(middles(1), [u128::MAX / 2]);
        let size = 1 << 126;
        let shards: Vec<u128> = middles(4).iter().map(|key| key / size).collect();
        assert_eq!(shards, [0, 1, 2, 3]);
        assert_eq!(middles(1000).len(), 1000);
    }
}
