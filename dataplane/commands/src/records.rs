//! `anabranch records`: finds records by key and content.

use std::io::Write as _;

use anabranch_client::command::{
    ClientArgs, Destination, Failure, Outcome, Output, OutputArgs, group_digits, print_line,
    print_message,
};
use anabranch_client::{Operation, POSITION_FORMATS, Position, rfc3339};
use anabranch_status::SearchInput;
use anabranch_status::shapes::{FoundRecord, SearchOutput};
use anabranch_wire::Timestamp;
use clap::Args;
use serde_json::{Value, json};

use crate::record::warn_of_damage;
use crate::server_time;

/// Find records of a stream by partition key and content
///
/// Searches all shards in the order of arrival. Deaggregates records that the KPL has aggregated, and decompresses gzip, zlib
/// and zstd. Consumers do not notice the search: it counts against no limit of a shard.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub struct RecordsArgs {
    /// Name of the stream
    stream: String,

    /// Where to start: a time, how long ago, a sequence number, `latest` or `trim-horizon`
    #[arg(long, value_name = POSITION_FORMATS, default_value = "trim-horizon")]
    from: Position,

    /// Only records with exactly this partition key
    #[arg(long, short)]
    key: Option<String>,

    /// Only records that contain this text
    #[arg(long, short)]
    contains: Option<String>,

    /// Search and print the data as it is stored: aggregated and compressed
    #[arg(long)]
    raw: bool,

    /// Stop after this number of matching records
    #[arg(long, short = 'n', value_name = "COUNT", default_value_t = 10)]
    limit: usize,

    /// Stop after this number of searched records
    #[arg(long, value_name = "COUNT", default_value_t = 10_000_000)]
    search: u64,

    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

const EXAMPLES: &str = "\
Examples:
  See what happened to an order in the last hour:
    anabranch records orders --from 1h --contains order-4711

  Print the records of one customer:
    anabranch records orders --key customer-88 -n 100";

pub async fn run(args: RecordsArgs) -> Result<Outcome, Failure> {
    let kinesis = args.client.connect()?;
    let from = server_time::resolve(&kinesis, args.from.clone()).await?;
    let mut input = SearchInput {
        stream_name: args.stream.clone(),
        shard_id: from.shard(),
        from: start(&from),
        partition_key: args.key.clone(),
        contains: args.contains.clone(),
        raw: args.raw,
        ..SearchInput::default()
    };
    let mut found = 0;
    let mut searched = 0;
    let mut incomplete = 0;
    let mut misrouted = 0;
    loop {
        input.limit = Some(args.limit - found);
        let page: SearchOutput = kinesis.call(Operation::SEARCH_RECORDS, &input).await?;
        for record in &page.records {
            print(record, args.output.output)?;
        }
        found += page.records.len();
        searched += page.searched_records;
        incomplete += page.incomplete_records;
        misrouted += page.misrouted_records;

        let is_done = page.is_at_end || found >= args.limit || searched >= args.search;
        if is_done {
            let searched = group_digits(searched);
            let left = group_digits(page.remaining_records);
            args.output.print_status(&format!(
                "{found} found; searched {searched} records, {left} left"
            ));
            if incomplete > 0 {
                args.output.print_status(&format!(
                    "{} records are too large or damaged, and were searched only in part",
                    group_digits(incomplete)
                ));
            }
            if misrouted > 0 {
                args.output.print_status(&format!(
                    "aggregated records left out, because the KPL sent them again after a split: {}",
                    group_digits(misrouted)
                ));
            }
            return Ok(Outcome::Done);
        }
        input.cursor = Some(page.cursor);
    }
}

/// The position as `SearchRecords` takes it.
fn start(from: &Position) -> Value {
    match from {
        Position::Latest => json!("Latest"),
        Position::Time(time) => json!(time.as_millis()),
        Position::At(number) | Position::After(number) => json!(number),
        Position::TrimHorizon | Position::Ago(_) => json!("TrimHorizon"),
    }
}

fn print(record: &FoundRecord, output: Output) -> Result<(), Failure> {
    if output == Output::Json {
        return Ok(print_line(&json!(record).to_string())?);
    }
    let time = i64::try_from(record.arrived_at).unwrap_or(i64::MAX);
    let data = base64_simd::STANDARD
        .decode_to_vec(&record.data)
        .map_err(anyhow::Error::new)?;
    let stdout = Destination::stdout();
    let mut line = format!(
        "{}  {}  {}  {}\t",
        rfc3339(Timestamp(time)),
        record.shard_id,
        record.sequence_number,
        stdout.field(record.partition_key.as_deref().unwrap_or("-"))
    )
    .into_bytes();
    line.extend_from_slice(&stdout.data(&data));
    line.push(b'\n');
    std::io::stdout().lock().write_all(&line)?;
    if record.is_damaged {
        warn_of_damage(&record.sequence_number);
    }
    if record.is_truncated {
        print_message(&format!(
            "warning: record {} has {} bytes, and only its beginning is shown; `anabranch get` prints all of it",
            record.sequence_number,
            group_digits(record.size)
        ));
    }
    Ok(())
}
