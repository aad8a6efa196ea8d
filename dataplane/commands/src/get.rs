//! `anabranch get`: prints some records of one shard.

use std::io::Write as _;

use anabranch_client::command::{ClientArgs, Destination, Failure, Outcome, OutputArgs};
use anabranch_client::{
    CATCH_UP_INTERVAL, POSITION_FORMATS, Position, ReadProgress, ReadStep, ReadTiming,
};
use anabranch_wire::Action;
use anabranch_wire::shapes::{GetRecordsInput, GetRecordsOutput, GetShardIteratorOutput};
use clap::Args;

use crate::record::RecordStyle;
use crate::server_time;
use crate::stream_format::{DecodeArgs, StreamFormat};

/// Maximum `GetRecords` calls. Several calls may return no records before the position of the next record.
const CALLS_MAX: u32 = 100;

/// Print some records of one shard
///
/// Reads from a given position until --limit records are printed or the newest record is reached. To read a whole
/// stream, use `anabranch tail`.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub struct GetArgs {
    /// Name of the stream
    stream: String,

    /// Shard ID, such as shardId-000000000000 or 0
    shard: String,

    /// Where to start: latest, trim-horizon, a time (2026-01-31T12:00:00Z), how long ago (10m), or a sequence number
    #[arg(long, value_name = POSITION_FORMATS, default_value = "trim-horizon")]
    from: Position,

    /// Maximum number of records
    #[arg(long, short = 'n', value_name = "COUNT", default_value_t = 10)]
    limit: u32,

    /// Print time, shard, sequence number and partition key before each record
    #[arg(long, short)]
    verbose: bool,

    #[command(flatten)]
    decoding: DecodeArgs,

    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

const EXAMPLES: &str = "\
Examples:
  Print the ten oldest records of the first shard:
    anabranch get orders 0

  Print 100 records from five minutes ago, with their partition keys:
    anabranch get orders 0 --from 5m -n 100 -v";

pub async fn run(args: GetArgs) -> Result<Outcome, Failure> {
    let kinesis = std::sync::Arc::new(args.client.connect()?);
    let shard = full_shard_id(&args.shard);
    let from = server_time::resolve(&kinesis, args.from.clone()).await?;
    let input = from.shard_iterator_input(&args.stream, &shard);
    let output: GetShardIteratorOutput = kinesis.call(Action::GetShardIterator, &input).await?;
    let mut iterator = output.shard_iterator;
    let format =
        StreamFormat::of(&kinesis, &args.stream, &args.decoding, args.output.output).await?;
    let style = RecordStyle {
        output: args.output.output,
        verbose: args.verbose,
        decode: args.decoding.decode,
        format: format.as_ref(),
        destination: Destination::stdout(),
    };

    let mut left = args.limit;
    let mut calls = 0;
    let mut progress = ReadProgress::to_newest(kinesis.server_now());
    let mut stdout = std::io::BufWriter::new(std::io::stdout().lock());
    // The note tells the user why fewer records than `--limit` were printed.
    let note = loop {
        if left == 0 {
            break None;
        }
        let Some(shard_iterator) = iterator else {
            break Some("end of the closed shard");
        };
        if calls == CALLS_MAX {
            break Some(
                "there may be more records: continue with --from and the last sequence number of --verbose",
            );
        }

        calls += 1;
        let limit = i32::try_from(left.min(10_000)).expect("at most 10,000");
        let input = GetRecordsInput {
            limit: Some(limit),
            shard_iterator,
            ..GetRecordsInput::default()
        };
        let requested = kinesis.server_now();
        let mut output: GetRecordsOutput = kinesis.call(Action::GetRecords, &input).await?;
        let timing = ReadTiming {
            requested,
            received: kinesis.server_now(),
            millis_behind: output.millis_behind_latest,
        };
        let step = progress.observe(&mut output.records, timing);
        for record in &output.records {
            style.fetch_schemas(record).await;
            style.write(&mut stdout, &shard, record)?;
            left = left.saturating_sub(1);
        }
        iterator = output.next_shard_iterator;
        if iterator.is_some() && left > 0 {
            match step {
                ReadStep::Continue => {}
                ReadStep::Pause => tokio::time::sleep(CATCH_UP_INTERVAL).await,
                ReadStep::Stop => break Some("no more records at the moment"),
                ReadStep::StopUnconfirmed => {
                    break Some("the server reports a lag, but returns no more records");
                }
            }
        }
    };
    stdout.flush()?;
    if let Some(note) = note {
        args.output.print_status(note);
    }
    Ok(Outcome::Done)
}

/// Expands a shard number: `3` to `shardId-000000000003`.
pub(crate) fn full_shard_id(text: &str) -> String {
    match text.parse::<u32>() {
        Ok(index) => format!("shardId-{index:012}"),
        Err(_) => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_number_is_expanded_to_a_shard_id() {
        assert_eq!(full_shard_id("3"), "shardId-000000000003");
        assert_eq!(
            full_shard_id("shardId-000000000003"),
            "shardId-000000000003"
        );
    }
}
