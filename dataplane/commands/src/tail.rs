//! `anabranch tail`: prints all records of a stream as they arrive, through splits and merges.

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::command::{
    ClientArgs, Destination, Failure, Outcome, OutputArgs, parse_duration, print_message,
};
use anabranch_client::{
    POSITION_FORMATS, Position, ReadOptions, StreamEvent, StreamReader, list_shards, stream_summary,
};
use anabranch_wire::shapes::{Record, Shard};
use clap::Args;

use crate::record::RecordStyle;
use crate::server_time;

/// Print the records of a stream as they arrive, like `tail -f`
///
/// Reads all shards and follows splits and merges. A shard is read after its parent shards, so the records of one
/// partition key stay in order. Runs until ^C, until --count records are printed, or with --no-follow until the newest
/// record. Without --no-follow, it waits up to four minutes for a server that restarts.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub struct TailArgs {
    /// Name of the stream
    stream: String,

    /// Where to start: latest, trim-horizon, a time (2026-01-31T12:00:00Z), how long ago (10m), or a sequence number
    #[arg(long, value_name = POSITION_FORMATS, default_value = "latest")]
    from: Position,

    /// Read only this shard and its descendants
    #[arg(long, value_name = "ID")]
    shard: Option<String>,

    /// Use enhanced fan-out with this consumer name; a missing consumer is registered, and deregistered at the end
    #[arg(long, value_name = "CONSUMER")]
    fan_out: Option<String>,

    /// Stop after this number of records
    #[arg(long, short = 'n', value_name = "COUNT")]
    count: Option<u64>,

    /// Stop at the newest record instead of waiting for more
    #[arg(long)]
    no_follow: bool,

    /// Print time, shard, sequence number and partition key before each record
    #[arg(long, short)]
    verbose: bool,

    /// Unpack aggregated records of the KPL, and decompress gzip, zlib and zstd; an aggregated record counts as one for -n
    #[arg(long)]
    decode: bool,

    /// Polling interval per shard; AWS allows five GetRecords calls per second and shard, for all consumers together
    #[arg(long, value_name = "TIME", default_value = "250ms", value_parser = parse_duration, conflicts_with = "fan_out")]
    interval: Duration,

    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

const EXAMPLES: &str = "\
Examples:
  Print only new records:
    anabranch tail orders

  Print the last ten minutes, and then new records:
    anabranch tail orders --from 10m -v

  Print the content of compressed and aggregated records:
    anabranch tail logs --decode

  Count all records:
    anabranch tail orders --from trim-horizon --no-follow | wc -l

  Read with enhanced fan-out, and print the keys:
    anabranch tail orders --fan-out audit --output json | jq .partitionKey";

pub async fn run(args: TailArgs) -> Result<Outcome, Failure> {
    let kinesis = Arc::new(args.client.connect()?);
    let shards = list_shards(&kinesis, &args.stream).await?;
    let selected = select_shards(&args, &shards)?;
    let from = server_time::resolve(&kinesis, args.from.clone()).await?;
    let consumer = match &args.fan_out {
        Some(name) => {
            let stream_arn = stream_summary(&kinesis, &args.stream).await?.stream_arn;
            Some(kinesis.find_or_register_consumer(&stream_arn, name).await?)
        }
        None => None,
    };

    let options = ReadOptions {
        stream: args.stream.clone(),
        from,
        follow: !args.no_follow,
        poll_interval: args.interval,
        consumer_arn: consumer.as_ref().map(|consumer| consumer.arn.clone()),
    };
    let reader = StreamReader::start(Arc::clone(&kinesis), options, selected);
    args.output.print_status(&format!(
        "reading {} of {} shards of {}",
        reader.active_shards(),
        shards.len(),
        args.stream
    ));
    let outcome = print_all(&args, reader).await;

    if let Some(consumer) = consumer.filter(|consumer| consumer.is_new) {
        let deregistered = kinesis.deregister_consumer(&consumer.arn).await;
        // If both fail, the error of the read has the cause.
        let outcome = outcome?;
        deregistered?;
        return Ok(outcome);
    }
    outcome
}

fn select_shards<'a>(args: &TailArgs, shards: &'a [Shard]) -> Result<&'a [Shard], Failure> {
    let Some(id) = &args.shard else {
        return Ok(shards);
    };
    let shard = shards
        .iter()
        .find(|shard| &shard.shard_id == id)
        .ok_or_else(|| {
            Failure::usage(format!(
                "stream {} has no shard {id}: `anabranch shards {}` lists all shards",
                args.stream, args.stream
            ))
        })?;
    Ok(std::slice::from_ref(shard))
}

async fn print_all(args: &TailArgs, mut reader: StreamReader) -> Result<Outcome, Failure> {
    let style = RecordStyle {
        output: args.output.output,
        verbose: args.verbose,
        decode: args.decode,
        destination: Destination::stdout(),
    };
    let count = args.count.unwrap_or(u64::MAX);
    let mut left = count;
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    while left > 0 {
        let event = tokio::select! {
            event = reader.next() => event?,
            _ = &mut interrupted => return Ok(Outcome::Interrupted),
        };
        match event {
            Some(StreamEvent::Records { shard, records }) => {
                left -= print(style, &shard, &records, left)?;
            }
            Some(StreamEvent::ShardEnded { shard, next }) => {
                for next in next {
                    args.output
                        .print_status(&format!("{shard} ended; reading {next}"));
                }
            }
            None => break,
        }
    }
    if left == count && count > 0 && args.no_follow && !args.output.quiet {
        print_message(why_no_record(&args.from));
    }
    Ok(Outcome::Done)
}

fn why_no_record(from: &Position) -> &'static str {
    match from {
        Position::Latest => {
            "hint: no records, because tail starts after the newest one; add --from trim-horizon or --from 10m"
        }
        Position::TrimHorizon => "no records",
        _ => "hint: no records from this position on; --from trim-horizon starts at the oldest one",
    }
}

/// Prints at most `left` records and returns their number.
fn print(style: RecordStyle, shard: &str, records: &[Record], left: u64) -> std::io::Result<u64> {
    let mut output = std::io::BufWriter::new(std::io::stdout().lock());
    let mut count = 0;
    for record in records
        .iter()
        .take(usize::try_from(left).unwrap_or(usize::MAX))
    {
        style.write(&mut output, shard, record)?;
        count += 1;
    }
    output.flush()?;
    Ok(count)
}
