//! `anabranch tail`: prints all records of a stream as they arrive, through splits and merges.

mod backlog;

use std::collections::BTreeMap;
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
use crate::get::full_shard_id;
use crate::range::{self, RangeArgs};
use crate::record::RecordStyle;
use crate::server_time;
use crate::stream_format::{DecodeArgs, StreamFormat};

/// Print the records of a stream as they arrive, like `tail -f`
///
/// Reads all shards and follows splits and merges. A shard is read after its parent shards, so the records of one
/// partition key stay in order. Runs until ^C, until --count records are printed, until the time of --until, or with --no-follow
/// until the newest record. Without --no-follow, it waits up to four minutes for a server that restarts.
///
/// The records of --last count against no limit of a shard. All others share the read limits with your applications,
/// unless you add --fan-out.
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

    /// Read only this shard and its descendants, such as shardId-000000000000 or 0
    #[arg(long, value_name = "ID")]
    shard: Option<String>,

    /// Use enhanced fan-out with this consumer name; a missing consumer is registered, and deregistered at the end
    #[arg(long, value_name = "CONSUMER")]
    fan_out: Option<String>,

    /// Stop after this number of records; for the last records, use --last
    #[arg(long, short = 'n', value_name = "COUNT")]
    count: Option<u64>,

    /// Stop at the newest record instead of waiting for more
    #[arg(long)]
    no_follow: bool,

    /// Print time, shard, sequence number and partition key before each record
    #[arg(long, short)]
    verbose: bool,

    #[command(flatten)]
    decoding: DecodeArgs,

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
        follow: !args.no_follow,
        poll_interval: args.interval,
        consumer_arn: None,
    };
    let mut printer = Printer {
        args: &args,
        format: StreamFormat::of(&kinesis, &args.stream, &args.decoding, args.output.output)
            .await?,
        printed: 0,
    };
    // Each shard continues after the last record that `--last` has read, so no record is missed or read twice.
    let mut resumed = BTreeMap::new();
    if let Some(count) = args.range.last {
        let period = range::period(&kinesis, &options.from, until).await?;
        let has_ended = args.no_follow || until.is_some_and(|end| range::is_past(&kinesis, end));
        let scope = search_scope(&args, until);
        let start = range::start_of_last(&kinesis, &scope, period, count as u64).await?;
        options.from = position_at(start);
        let backlog = Backlog::new(scope, start, count as u64);
        resumed = printer.print_searched(&kinesis, backlog).await?;
        if has_ended || printer.left() == 0 {
            return Ok(printer.finish());
        }
    } else if let (Some(count), Position::Latest, true) = (args.count, &args.from, options.follow) {
        args.output.print_status(&format!(
            "hint: -n waits for new records; --last {count} prints the last ones"
        ));
    }

    let consumer = match &args.fan_out {
        Some(name) => {
            let stream_arn = stream_summary(&kinesis, &args.stream).await?.stream_arn;
            Some(kinesis.find_or_register_consumer(&stream_arn, name).await?)
        }
        None => None,
    };
    options.consumer_arn = consumer.as_ref().map(|consumer| consumer.arn.clone());
    let reader = StreamReader::start_until(Arc::clone(&kinesis), options, selected, until, resumed);
    args.output.print_status(&format!(
        "reading {} of {} shards of {}",
        reader.active_shards(),
        shards.len(),
        args.stream
    ));
    let outcome = printer.follow(reader).await;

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
    let Some(id) = args.shard.as_deref().map(full_shard_id) else {
        return Ok(shards);
    };
    let shard = shards
        .iter()
        .find(|shard| shard.shard_id == id)
        .ok_or_else(|| {
            Failure::usage(format!(
                "stream {} has no shard {id}: `anabranch shards {}` lists all shards",
                args.stream, args.stream
            ))
        })?;
    Ok(std::slice::from_ref(shard))
}

/// The records among which `--last` chooses.
fn search_scope(args: &TailArgs, until: Option<Timestamp>) -> SearchInput {
    SearchInput {
        stream_name: args.stream.clone(),
        shard_id: args.shard.as_deref().map(full_shard_id),
        with_descendants: true,
        until: until.map(range::millis),
        ..SearchInput::default()
    }
}

fn position_at(millis: u64) -> Position {
    match millis {
        0 => Position::TrimHorizon,
        time => Position::Time(Timestamp(time.cast_signed())),
    }
}

/// Prints records up to `--count`.
struct Printer<'a> {
    args: &'a TailArgs,
    format: Option<StreamFormat>,
    printed: u64,
}

impl Printer<'_> {
    fn left(&self) -> u64 {
        self.args.count.unwrap_or(u64::MAX) - self.printed
    }

    async fn print<'r>(
        &mut self,
        records: impl Iterator<Item = (&'r str, &'r Record)>,
    ) -> std::io::Result<()> {
        let style = RecordStyle {
            output: self.args.output.output,
            verbose: self.args.verbose,
            decode: self.args.decoding.decode,
            format: self.format.as_ref(),
            destination: Destination::stdout(),
        };
        let mut output = std::io::BufWriter::new(std::io::stdout());
        for (shard, record) in records.take(usize::try_from(self.left()).unwrap_or(usize::MAX)) {
            style.fetch_schemas(record).await;
            style.write(&mut output, shard, record)?;
            self.printed += 1;
        }
        output.flush()
    }

    /// Returns where each shard continues.
    async fn print_searched(
        &mut self,
        kinesis: &Kinesis,
        mut backlog: Backlog,
    ) -> Result<BTreeMap<String, Position>, Failure> {
        while !backlog.is_finished() && self.left() > 0 {
            let records = backlog.read(kinesis).await?;
            self.print(
                records
                    .iter()
                    .map(|(shard, record)| (shard.as_str(), record)),
            )
            .await?;
        }
        Ok(backlog.ends)
    }

    async fn follow(mut self, mut reader: StreamReader) -> Result<Outcome, Failure> {
        let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
        while self.left() > 0 {
            let event = tokio::select! {
                event = reader.next() => event?,
                _ = &mut interrupted => return Ok(Outcome::Interrupted),
            };
            match event {
                Some(StreamEvent::Records { shard, records }) => {
                    self.print(records.iter().map(|record| (shard.as_str(), record)))
                        .await?;
                }
                Some(StreamEvent::Unconfirmed { shard }) => print_message(&format!(
                    "warning: {shard} may have more records: the server reports a lag, but returns none"
                )),
                Some(StreamEvent::ShardEnded { shard, next }) => {
                    for next in next {
                        self.args
                            .output
                            .print_status(&format!("{shard} ended; reading {next}"));
                    }
                }
                None => break,
            }
        }
        Ok(self.finish())
    }

    fn finish(self) -> Outcome {
        if self.printed == 0 && self.left() > 0 && !self.args.output.quiet {
            print_message(why_no_record(self.args));
        }
        Outcome::Done
    }
}

fn why_no_record(args: &TailArgs) -> &'static str {
    match args.from {
        Position::Latest if args.range.last.is_none() => {
            "hint: no records, because tail starts after the newest one; add --from trim-horizon, --from 10m or --last 10"
        }
        Position::Latest | Position::TrimHorizon => "no records",
        _ => "hint: no records from this position on; --from trim-horizon starts at the oldest one",
    }
}
