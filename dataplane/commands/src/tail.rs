//! `anabranch tail`: prints all records of a stream as they arrive, through splits and merges.

mod backlog;

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::command::{
    ClientArgs, Destination, Failure, Outcome, OutputArgs, parse_duration, print_message,
};
use anabranch_client::{
    Kinesis, POSITION_FORMATS, Position, ReadOptions, StreamEvent, StreamReader, list_shards,
    stream_summary,
};
use anabranch_status::SearchInput;
use anabranch_wire::Timestamp;
use anabranch_wire::shapes::{Record, Shard};
use clap::Args;

use self::backlog::Backlog;
use crate::range::{self, RangeArgs};
use crate::record::RecordStyle;
use crate::server_time;

/// Print the records of a stream as they arrive, like `tail -f`
///
/// Reads all shards and follows splits and merges. A shard is read after its parent shards, so the records of one
/// partition key stay in order. Runs until ^C, until --count records are printed, until the time of --until, or with --no-follow
/// until the newest record. Without --no-follow, it waits up to four minutes for a server that restarts.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub struct TailArgs {
    /// Name of the stream
    stream: String,

    /// Where to start: latest, trim-horizon, a time (2026-01-31T12:00:00Z), how long ago (10m), or a sequence number
    #[arg(long, value_name = POSITION_FORMATS, default_value = "latest")]
    from: Position,

    #[command(flatten)]
    range: RangeArgs,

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

  Print the last ten records, and stop:
    anabranch tail orders --last 10 --no-follow

  Print the hour before the last one:
    anabranch tail orders --from 2h --until 1h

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
    let until = args.range.end(&kinesis, &from).await?;
    let mut options = ReadOptions {
        stream: args.stream.clone(),
        from,
        follow: false,
        poll_interval: args.interval,
        consumer_arn: None,
    };
    let mut backlog = Backlog::default();
    if let Some(count) = args.range.last {
        options.from = start_of_last(&kinesis, &args, &options.from, until, count).await?;
        let reader =
            StreamReader::start_until(Arc::clone(&kinesis), options.clone(), selected, until);
        backlog = read_backlog(reader, count).await?;
        if args.no_follow {
            return print_all(&args, &backlog, None).await;
        }
    }

    let consumer = match &args.fan_out {
        Some(name) => {
            let stream_arn = stream_summary(&kinesis, &args.stream).await?.stream_arn;
            Some(kinesis.find_or_register_consumer(&stream_arn, name).await?)
        }
        None => None,
    };
    options.follow = !args.no_follow;
    options.consumer_arn = consumer.as_ref().map(|consumer| consumer.arn.clone());
    // This reader passes the backlog again, so that no record falls between the two readers.
    let reader = StreamReader::start_until(Arc::clone(&kinesis), options, selected, until);
    args.output.print_status(&format!(
        "reading {} of {} shards of {}",
        reader.active_shards(),
        shards.len(),
        args.stream
    ));
    let outcome = print_all(&args, &backlog, Some(reader)).await;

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

async fn start_of_last(
    kinesis: &Kinesis,
    args: &TailArgs,
    from: &Position,
    until: Option<Timestamp>,
    count: usize,
) -> Result<Position, Failure> {
    let scope = SearchInput {
        stream_name: args.stream.clone(),
        shard_id: args.shard.clone(),
        until: until.map(range::millis),
        ..SearchInput::default()
    };
    let period = range::period(kinesis, from, until).await?;
    Ok(
        match range::start_of_last(kinesis, &scope, period, count as u64).await? {
            0 => Position::TrimHorizon,
            time => Position::Time(Timestamp(time.cast_signed())),
        },
    )
}

async fn read_backlog(mut reader: StreamReader, count: usize) -> Result<Backlog, Failure> {
    let mut backlog = Backlog::new(count);
    while let Some(event) = reader.next().await? {
        match event {
            StreamEvent::Records { shard, records } => backlog.add(&shard, records),
            StreamEvent::Unconfirmed { shard } => warn_of_unconfirmed_end(&shard),
            StreamEvent::ShardEnded { .. } => {}
        }
    }
    Ok(backlog)
}

fn warn_of_unconfirmed_end(shard: &str) {
    print_message(&format!(
        "warning: {shard} may have more records: the server reports a lag, but returns none"
    ));
}

async fn print_all(
    args: &TailArgs,
    backlog: &Backlog,
    mut reader: Option<StreamReader>,
) -> Result<Outcome, Failure> {
    let style = RecordStyle {
        output: args.output.output,
        verbose: args.verbose,
        decode: args.decode,
        destination: Destination::stdout(),
    };
    let count = args.count.unwrap_or(u64::MAX);
    let mut left = count - print(style, backlog.records(), count)?;
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    while left > 0
        && let Some(reader) = &mut reader
    {
        let event = tokio::select! {
            event = reader.next() => event?,
            _ = &mut interrupted => return Ok(Outcome::Interrupted),
        };
        match event {
            Some(StreamEvent::Records { shard, records }) => {
                let new = records
                    .iter()
                    .filter(|record| backlog.is_new(&shard, record));
                left -= print(style, new.map(|record| (shard.as_str(), record)), left)?;
            }
            Some(StreamEvent::Unconfirmed { shard }) => warn_of_unconfirmed_end(&shard),
            Some(StreamEvent::ShardEnded { shard, next }) => {
                for next in next {
                    args.output
                        .print_status(&format!("{shard} ended; reading {next}"));
                }
            }
            None => break,
        }
    }
    if left == count && count > 0 && !args.output.quiet {
        print_message(why_no_record(args));
    }
    Ok(Outcome::Done)
}

fn why_no_record(args: &TailArgs) -> &'static str {
    match args.from {
        Position::Latest if args.range.last.is_none() => {
            "hint: no records, because tail starts after the newest one; add --from trim-horizon or --from 10m"
        }
        Position::Latest | Position::TrimHorizon => "no records",
        _ => "hint: no records from this position on; --from trim-horizon starts at the oldest one",
    }
}

/// Prints at most `left` records and returns their number.
fn print<'a>(
    style: RecordStyle,
    records: impl Iterator<Item = (&'a str, &'a Record)>,
    left: u64,
) -> std::io::Result<u64> {
    let mut output = std::io::BufWriter::new(std::io::stdout().lock());
    let mut count = 0;
    for (shard, record) in records.take(usize::try_from(left).unwrap_or(usize::MAX)) {
        style.write(&mut output, shard, record)?;
        count += 1;
    }
    output.flush()?;
    Ok(count)
}
