//! `anabranch records`: finds records by key and content.

use std::io::{self, BufWriter, Write as _};
use std::ops::Range;

use anabranch_client::command::{
    ClientArgs, Destination, Failure, Outcome, Output, OutputArgs, group_digits, print_message,
};
use anabranch_client::{Kinesis, Operation, POSITION_FORMATS, Position, rfc3339};
use anabranch_status::SearchInput;
use anabranch_status::shapes::{FoundRecord, SearchOutput};
use anabranch_wire::Timestamp;
use clap::Args;
use serde_json::{Value, json};

use crate::get::full_shard_id;
use crate::range::{self, RangeArgs};
use crate::record::warn_of_damage;
use crate::server_time;

/// The most records that `--last` searches before it checks whether it has found enough.
const SECTION_RECORDS_MAX: u64 = 1_000_000;
/// The most records that the server returns at once.
const PAGE_RECORDS: usize = 1_000;

/// Find records of a stream by partition key and content
///
/// Searches all shards in the order of arrival: from the oldest record on, or with --last from the newest one back.
/// Deaggregates records that the KPL has aggregated, decompresses gzip, zlib and zstd, and decodes Avro and Protobuf
/// if the stream has a format. Consumers do not notice the search: it counts against no limit of a shard.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub struct RecordsArgs {
    /// Name of the stream
    stream: String,

    /// Where to start: a time, how long ago, a sequence number, `latest` or `trim-horizon`
    #[arg(long, value_name = POSITION_FORMATS, default_value = "trim-horizon")]
    from: Position,

    #[command(flatten)]
    range: RangeArgs,

    /// Only records of this shard, such as shardId-000000000000 or 0
    #[arg(long, value_name = "ID")]
    shard: Option<String>,

    /// Only records with exactly this partition key
    #[arg(long, short, allow_hyphen_values = true)]
    key: Option<String>,

    /// Only records that contain this text
    #[arg(long, short, allow_hyphen_values = true)]
    contains: Option<String>,

    /// Ignore the case of letters in --contains
    #[arg(long, short, requires = "contains")]
    ignore_case: bool,

    /// Only records that match this filter pattern of a pipe, in JSON or YAML; if repeated, one pattern must match
    #[arg(long, value_name = "PATTERN", allow_hyphen_values = true)]
    filter: Vec<String>,

    /// Search and print the data as it is stored: aggregated, compressed and encoded
    #[arg(long)]
    raw: bool,

    /// Stop after this number of matching records
    #[arg(
        long,
        short = 'n',
        value_name = "COUNT",
        default_value_t = 10,
        conflicts_with = "last"
    )]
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
    anabranch records orders --key customer-88 -n 100

  Print the last five payments by card:
    anabranch records payments --last 5 --filter '{data: {type: [card]}}'

  Copy the records of one customer to another stream:
    anabranch records orders -k c-88 -n 100000 -o json \\
      | anabranch put copy --input json";

pub async fn run(args: RecordsArgs) -> Result<Outcome, Failure> {
    let kinesis = args.client.connect()?;
    let from = server_time::resolve(&kinesis, args.from.clone()).await?;
    let until = args.range.end(&kinesis, &from).await?;
    let shard = args.shard.as_deref().map(full_shard_id);
    if shard.is_some() && from.shard().is_some() && shard != from.shard() {
        return Err(Failure::usage(
            "the sequence number in --from is not one of --shard",
        ));
    }
    if args.key.as_deref() == Some("") {
        print_message("warning: --key is empty, so records with any key match");
    }
    let input = SearchInput {
        stream_name: args.stream.clone(),
        shard_id: shard.or_else(|| from.shard()),
        from: start(&from),
        partition_key: args.key.clone(),
        contains: args.contains.clone(),
        ignore_case: args.ignore_case,
        filter: args.filter.clone(),
        until: until.map(range::millis),
        raw: args.raw,
        ..SearchInput::default()
    };
    let mut search = Search {
        kinesis: &kinesis,
        args: &args,
        input,
        searched: 0,
        incomplete: 0,
        unreadable: 0,
        unreadable_reason: None,
        misrouted: 0,
    };
    match args.range.last {
        Some(count) => {
            let period = range::period(&kinesis, &from, until).await?;
            search.print_last(period, count).await?;
        }
        None => search.print_first().await?,
    }
    search.print_omissions();
    Ok(Outcome::Done)
}

/// A search, with the sums of its pages.
#[derive(Clone)]
struct Search<'a> {
    kinesis: &'a Kinesis,
    args: &'a RecordsArgs,
    input: SearchInput,
    searched: u64,
    incomplete: u64,
    unreadable: u64,
    unreadable_reason: Option<String>,
    misrouted: u64,
}

impl Search<'_> {
    async fn next_page(&mut self, limit: usize) -> Result<SearchOutput, Failure> {
        self.input.limit = Some(limit);
        let page: SearchOutput = self
            .kinesis
            .call(Operation::SEARCH_RECORDS, &self.input)
            .await?;
        self.input.cursor = Some(page.cursor.clone());
        self.searched += page.searched_records;
        self.incomplete += page.incomplete_records;
        self.unreadable += page.unreadable_records;
        if self.unreadable_reason.is_none() {
            self.unreadable_reason.clone_from(&page.unreadable_reason);
        }
        self.misrouted += page.misrouted_records;
        Ok(page)
    }

    async fn print_first(&mut self) -> Result<(), Failure> {
        let args = self.args;
        let mut found = 0;
        loop {
            let page = self.next_page(args.limit - found).await?;
            print(&page.records, args.output.output)?;
            found += page.records.len();
            if page.is_at_end || found >= args.limit || self.searched >= args.search {
                let searched = group_digits(self.searched);
                let left = group_digits(page.remaining_records);
                args.output.print_status(&format!(
                    "{found} found; searched {searched} records, {left} left"
                ));
                if !page.is_at_end {
                    let limit = if found >= args.limit {
                        "--limit"
                    } else {
                        "--search"
                    };
                    self.warn(&format!(
                        "the search has stopped at its {limit}, with {left} records left"
                    ));
                    args.output
                        .print_status("hint: --last COUNT searches from the newest record back");
                }
                return Ok(());
            }
        }
    }

    /// Counts the matches in ever longer sections of `period`, from its end to its start. Then searches the sections with matches
    /// again to print them, so that only one response is in memory.
    async fn print_last(&mut self, mut period: Range<u64>, count: usize) -> Result<(), Failure> {
        let args = self.args;
        let mut found: usize = 0;
        let mut sections = Vec::new();
        let mut section_records = count as u64;
        while found < count && !period.is_empty() && self.searched < args.search {
            self.input.until = Some(period.end);
            let records = section_records.min(args.search - self.searched);
            let start =
                range::start_of_last(self.kinesis, &self.input, period.clone(), records).await?;
            let matches = self.scan(start..period.end, 0..0).await?;
            if matches > 0 {
                let surplus = matches.saturating_sub(count - found);
                sections.push((start..period.end, surplus..matches));
                found += matches - surplus;
            }
            period.end = start;
            section_records = (8 * self.searched).clamp(1, SECTION_RECORDS_MAX);
        }
        // The copy keeps the second pass out of the sums.
        let mut again = self.clone();
        for (section, printed) in sections.into_iter().rev() {
            again.scan(section, printed).await?;
        }
        let searched = group_digits(self.searched);
        args.output.print_status(&format!(
            "{found} found; searched the last {searched} records"
        ));
        if found < count && !period.is_empty() {
            self.warn("the search has stopped at its --search, before the oldest record");
        }
        Ok(())
    }

    /// Returns the number of matches in the times of `section`, and prints those whose index is in `printed`.
    async fn scan(&mut self, section: Range<u64>, printed: Range<usize>) -> Result<usize, Failure> {
        self.input.from = json!(section.start);
        self.input.until = Some(section.end);
        self.input.cursor = None;
        let mut matches = 0;
        loop {
            let page = self.next_page(PAGE_RECORDS).await?;
            let wanted = (matches..)
                .zip(&page.records)
                .filter_map(|(index, record)| printed.contains(&index).then_some(record));
            print(wanted, self.args.output.output)?;
            matches += page.records.len();
            if page.is_at_end {
                return Ok(matches);
            }
        }
    }

    /// Says what the output lacks, also if it is JSON.
    fn warn(&self, text: &str) {
        if !self.args.output.quiet {
            print_message(&format!("warning: {text}"));
        }
    }

    fn print_omissions(&self) {
        let output = &self.args.output;
        if self.incomplete > 0 {
            self.warn(&format!(
                "{} records are too large or damaged, and were searched only in part",
                group_digits(self.incomplete)
            ));
        }
        match (&self.unreadable_reason, group_digits(self.unreadable)) {
            (None, _) => {}
            (Some(reason), _) if self.unreadable == 0 => {
                self.warn(&format!("a record is printed as it is stored: {reason}"));
            }
            (Some(reason), count) => self.warn(&format!(
                "{count} records could not be read, and may match. The first: {reason}"
            )),
        }
        if self.misrouted > 0 {
            output.print_status(&format!(
                "aggregated records left out, because the KPL sent them again after a split: {}",
                group_digits(self.misrouted)
            ));
        }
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

fn print<'a>(
    records: impl IntoIterator<Item = &'a FoundRecord>,
    output: Output,
) -> Result<(), Failure> {
    let destination = Destination::stdout();
    let mut stdout = BufWriter::new(io::stdout().lock());
    for record in records {
        if output == Output::Json {
            let json = serde_json::to_string(record).map_err(anyhow::Error::new)?;
            writeln!(stdout, "{}", destination.text(&json))?;
            continue;
        }
        let time = i64::try_from(record.arrived_at).unwrap_or(i64::MAX);
        let data = base64_simd::STANDARD
            .decode_to_vec(&record.data)
            .map_err(anyhow::Error::new)?;
        write!(
            stdout,
            "{}  {}  {}  {}\t",
            rfc3339(Timestamp(time)),
            record.shard_id,
            record.sequence_number,
            destination.field(record.partition_key.as_deref().unwrap_or("-"))
        )?;
        stdout.write_all(&destination.data(&data))?;
        stdout.write_all(b"\n")?;
        if record.is_damaged || record.is_truncated {
            // The warning follows its record.
            stdout.flush()?;
            warn_of_changes(record);
        }
    }
    Ok(stdout.flush()?)
}

fn warn_of_changes(record: &FoundRecord) {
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
}
