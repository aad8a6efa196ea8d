//! `anabranch put`: writes one record, or one record per line of input.

mod batch;
mod entries;
mod json;
mod lines;
mod summary;
mod unpack;
mod writer;

use std::fmt::Display;
use std::io::{self, IsTerminal as _, Read as _};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::command::{
    ClientArgs, Failure, Outcome, Output, OutputArgs, print_json, print_line, print_message,
};
use anabranch_client::{CallError, FormatError, FormatQuery, Kinesis};
use anabranch_formats::Encoder;
use anabranch_wire::Action;
use anabranch_wire::shapes::{PutRecordInput, PutRecordOutput};
use clap::{Args, ValueEnum};
use indicatif::ProgressBar;
use serde_json::json;
use tokio::io::AsyncBufRead;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::batch::Pending;
use self::entries::Entries;
use self::lines::{INPUT_BYTES_MAX, Lines};
use self::summary::Summary;
use self::writer::Writer;

/// How long the first record of a batch waits for more records from a slow input.
const LINGER: Duration = Duration::from_millis(50);

/// Write records: one from the command line, or one per line of input
///
/// With DATA, writes one record and prints its shard and sequence number. Otherwise reads standard input, or a file
/// with --file, and writes each line as one record in batches with PutRecords. Throttled records and failed batches are
/// retried. Delivery is at least once: if a response is lost, the retry may write a record twice.
///
/// Unpacks input in gzip or zstd. Refuses input whose lines are not records, such as Parquet or indented JSON.
///
/// The records of a partition key keep their order. At a record that cannot be written, the command stops and names the
/// lines that are not written.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent flags")]
pub struct PutArgs {
    /// Name of the stream
    stream: String,

    /// Data of the record, or `-` for standard input
    #[arg(conflicts_with = "file", allow_negative_numbers = true)]
    data: Option<String>,

    /// Read records from a file
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,

    /// Partition key of all records [default: a different key for each record]
    #[arg(long, short, allow_negative_numbers = true)]
    key: Option<String>,

    /// Read the partition key from each line: the part before the first TEXT; \t stands for a tab
    #[arg(long, value_name = "TEXT", conflicts_with = "key")]
    key_separator: Option<String>,

    /// Read the partition key from this field of each JSON record, such as customer.id
    #[arg(long, value_name = "PATH", conflicts_with_all = ["key", "key_separator"])]
    key_field: Option<String>,

    /// Input format: the data itself, or JSON with the data and its partition key, as `tail`, `get`, `records` and
    /// `queue receive` print it with `--output json`
    #[arg(long, value_name = "text|json", default_value = "text", hide_possible_values = true, conflicts_with_all = ["key_separator", "whole"])]
    input: Input,

    /// Encode each JSON record in the format of the stream, such as Avro or Protobuf
    #[arg(long)]
    encode: bool,

    /// The schema for --encode, if the stream has the framing of Glue or Confluent [default: the only file]
    #[arg(long, value_name = "ID", requires = "encode")]
    schema: Option<String>,

    /// Choose the shard by this hash key (0 to 2^128-1) instead of the hash of the partition key
    #[arg(long, value_name = "NUMBER")]
    explicit_hash_key: Option<String>,

    /// Write the whole input as one record, including line feeds
    #[arg(long)]
    whole: bool,

    /// Leave out lines that are empty or have only white space
    #[arg(long, conflicts_with = "whole")]
    skip_blank: bool,

    /// Let a retry change the order within a partition key; faster with few keys at AWS, where the order allows only one
    /// record of a key in each call
    #[arg(long)]
    unordered: bool,

    /// Maximum retries in a row that write no record
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    retries: u32,

    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Input {
    Text,
    Json,
}

impl Input {
    /// The longest line. JSON writes a control character as six bytes.
    fn line_bytes_max(self) -> usize {
        match self {
            Self::Text => INPUT_BYTES_MAX,
            Self::Json => 6 * INPUT_BYTES_MAX,
        }
    }
}

const EXAMPLES: &str = "\
Examples:
  Write one record:
    anabranch put orders 'a record'
    anabranch put images --file photo.jpg --whole

  Write one record for each line:
    tail -f access.log | anabranch put logs
    anabranch put orders --key customer-7 < orders.txt
    anabranch put orders --file keyed.tsv --key-separator '\\t'
    anabranch put orders --file orders.jsonl --key-field customer.id

  Write JSON Lines to a stream of Avro or Protobuf:
    anabranch put orders --file orders.json.gz --encode

  Copy new records with their keys:
    anabranch tail orders -o json | anabranch put archive --input json

Exit codes:
  0  all records were written
  1  no record was written
  3  some records were or may have been written";

/// Why the command ends before all lines are written.
#[derive(Debug)]
enum Stop {
    Interrupted,
    Failed {
        reason: String,
        hint: Option<String>,
    },
}

impl Stop {
    fn at_line(line: u64, reason: impl Display) -> Self {
        let reason = format!("line {line}: {reason}");
        Self::Failed { reason, hint: None }
    }

    fn out_of_order(line: u64) -> Self {
        Self::at_line(
            line,
            "the server wrote this record although an earlier one of its key failed",
        )
    }

    /// `line` is the record at fault, if there is one.
    fn of_call(error: &CallError, line: Option<u64>) -> Self {
        let place = line
            .map(|line| format!("line {line}: "))
            .unwrap_or_default();
        Self::Failed {
            reason: format!("{place}{error}"),
            hint: error.hint(),
        }
    }
}

pub async fn run(args: PutArgs) -> Result<Outcome, Failure> {
    let kinesis = Arc::new(args.client.connect()?);
    let encoder = if args.encode {
        Some(encoder(&kinesis, &args).await?)
    } else {
        None
    };
    let mut entries = Entries::new(&args);
    entries.encoder = encoder.as_ref();
    match &args.data {
        Some(data) if data != "-" => {
            put_one(&kinesis, &args, entries, data.clone().into_bytes()).await
        }
        _ if args.whole => {
            let mut data = Vec::new();
            open(&args)?
                .take(INPUT_BYTES_MAX as u64 + 1)
                .read_to_end(&mut data)?;
            put_one(&kinesis, &args, entries, data).await
        }
        _ => put_lines(&kinesis, &args, entries).await,
    }
}

async fn encoder(kinesis: &Arc<Kinesis>, args: &PutArgs) -> Result<Encoder, Failure> {
    let stream = &args.stream;
    let query = FormatQuery {
        kinesis: Arc::clone(kinesis),
        stream: stream.clone(),
        is_producer: true,
    };
    let encoder = match query.format().await {
        Ok(Some(format)) => format.encoder(args.schema.as_deref()).await,
        Ok(None) => {
            let text = format!(
                "--encode needs spec.format of the stream {stream}, and the permission kinesis:PutRecords"
            );
            return Err(anyhow::anyhow!(text).into());
        }
        Err(FormatError::Call(error)) => return Err(error.into()),
        Err(FormatError::Schema(error)) => Err(error),
    };
    Ok(encoder.map_err(anyhow::Error::new)?)
}

/// Opens standard input as a file too.
fn open(args: &PutArgs) -> Result<std::fs::File, Failure> {
    let cannot_read =
        |path: &Path, error| Failure::usage(format!("cannot read {}: {error}", path.display()));
    match &args.file {
        Some(path) => std::fs::File::open(path).map_err(|error| cannot_read(path, error)),
        None => Ok(io::stdin().as_fd().try_clone_to_owned()?.into()),
    }
}

async fn put_one(
    kinesis: &Kinesis,
    args: &PutArgs,
    mut entries: Entries<'_>,
    data: Vec<u8>,
) -> Result<Outcome, Failure> {
    let entry = entries.of_data(data).map_err(anyhow::Error::new)?;
    for warning in entries.new_warnings {
        print_message(&format!("warning: {}", warning.text()));
    }
    let input = PutRecordInput {
        stream_name: Some(args.stream.clone()),
        partition_key: entry.partition_key,
        explicit_hash_key: entry.explicit_hash_key,
        data: entry.data,
        ..PutRecordInput::default()
    };
    let output: PutRecordOutput = match kinesis.call(Action::PutRecord, &input).await {
        Err(error) if error.is_outcome_unknown() => {
            Failure::Call(error).report();
            print_message("the record may or may not be written");
            return Ok(Outcome::Partly);
        }
        result => result?,
    };
    match args.output.output {
        Output::Text => print_line(&format!("{}  {}", output.shard_id, output.sequence_number))?,
        Output::Json => print_json(&json!({
            "shardId": output.shard_id.as_str(),
            "sequenceNumber": output.sequence_number.as_str(),
        }))?,
    }
    Ok(Outcome::Done)
}

async fn put_lines(
    kinesis: &Kinesis,
    args: &PutArgs,
    entries: Entries<'_>,
) -> Result<Outcome, Failure> {
    let file = open(args)?;
    if file.is_terminal() {
        args.output
            .print_status("enter one record per line; ^D ends the input");
    }
    let metadata = file.metadata().ok().filter(std::fs::Metadata::is_file);
    let progress = match metadata {
        Some(metadata) => args.output.progress(Some(metadata.len()), "bytes"),
        None => args.output.progress(None, "records"),
    };
    let input = unpack::content(file, progress.clone());
    let mut transfer = Transfer {
        lines: Lines::new(input).with_limit(args.input.line_bytes_max()),
        entries,
        writer: Writer::new(kinesis, args, &progress),
        progress: &progress,
        next_line: Some(1),
    };

    // The first ^C or SIGTERM ends the reading, and the batch is still written. The second one ends that too.
    let stop_reading = CancellationToken::new();
    let mut interrupts = signal(SignalKind::interrupt())?;
    let mut terminations = signal(SignalKind::terminate())?;
    let interrupted_twice = async {
        for _ in 0..2 {
            tokio::select! {
                _ = interrupts.recv() => {}
                _ = terminations.recv() => {}
            }
            stop_reading.cancel();
        }
    };
    let result = tokio::select! {
        biased;
        () = interrupted_twice => Err(Stop::Interrupted),
        result = transfer.run(&stop_reading) => result,
    };

    transfer.writer.abandon_call();
    progress.finish_and_clear();
    let summary = Summary {
        tally: &transfer.writer.tally,
        warnings: &transfer.entries.warnings,
        pending: transfer.writer.batch.records(),
        next_line: transfer.next_line,
        stop: result.err(),
    };
    summary.print(&args.output);
    Ok(summary.outcome())
}

/// Moves lines from the input to the stream.
struct Transfer<'a, R> {
    lines: Lines<R>,
    entries: Entries<'a>,
    writer: Writer<'a>,
    progress: &'a ProgressBar,
    /// The first line that did not get into a batch. `None` if the input has ended.
    next_line: Option<u64>,
}

impl<R: AsyncBufRead + Unpin> Transfer<'_, R> {
    async fn run(&mut self, stop_reading: &CancellationToken) -> Result<(), Stop> {
        // When to send an incomplete batch.
        let mut send_at = Instant::now();
        let mut stopped = std::pin::pin!(stop_reading.cancelled());
        let mut line = 1;
        let result = loop {
            let is_waiting = !self.writer.batch.records().is_empty();
            let read = tokio::select! {
                biased;
                () = &mut stopped => break Err(Stop::Interrupted),
                () = tokio::time::sleep_until(send_at), if is_waiting => {
                    self.writer.flush().await?;
                    continue;
                }
                read = self.lines.next() => read,
            };
            let record = match read {
                Ok(Some(input)) => self.record(line, input),
                Ok(None) => {
                    self.next_line = None;
                    break Ok(());
                }
                Err(error) => Err(Stop::at_line(line, error)),
            };
            match record {
                Ok(Some(record)) => {
                    if !self.writer.batch.has_room_for(&record) {
                        self.writer.flush().await?;
                    }
                    if self.writer.batch.records().is_empty() {
                        send_at = Instant::now() + LINGER;
                    }
                    self.writer.batch.push(record);
                }
                Ok(None) => {}
                Err(stop) => break Err(stop),
            }
            line += 1;
            self.next_line = Some(line);
        };
        // The lines before an invalid one, or before ^C, are written.
        self.writer.flush().await?;
        result
    }

    /// Turns the `input` with the line number `line` into a record. Returns `None` if the line is left out.
    fn record(&mut self, line: u64, input: Vec<u8>) -> Result<Option<Pending>, Stop> {
        let entry = self
            .entries
            .of_line(line, input)
            .map_err(|error| Stop::at_line(line, error))?;
        for warning in self.entries.new_warnings.drain(..) {
            let message = format!("warning: line {line}: {}", warning.text());
            self.progress.suspend(|| print_message(&message));
        }

        // The progress bar of a file counts bytes, and that of a pipe counts records.
        if self.progress.length().is_none() {
            self.progress.inc(1);
        }
        Ok(entry.map(|entry| Pending {
            line,
            entry,
            may_be_written: false,
        }))
    }
}
