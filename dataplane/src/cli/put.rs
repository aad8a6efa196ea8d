//! `anabranch put`: writes one record, or one record per line of input.

use std::io::{IsTerminal as _, Read as _};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anabranch_client::command::{
    ClientArgs, Failure, Outcome, Output, OutputArgs, group_digits, print_json, print_line,
};
use anabranch_client::{CallError, Kinesis};
use anabranch_wire::shapes::{
    PutRecordInput, PutRecordOutput, PutRecordsInput, PutRecordsOutput, PutRecordsRequestEntry,
};
use anabranch_wire::{Action, Blob};
use clap::Args;
use indicatif::ProgressBar;
use serde_json::json;
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncRead, BufReader};

use crate::cli::batch::{Batch, refused_entries};

/// The pause before refused records are sent again. It doubles with each retry, up to `RETRY_BACKOFF_MAX`.
const RETRY_BACKOFF_MIN: Duration = Duration::from_millis(100);
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(2);

/// How long the first record of a batch waits for more records from a slow input.
const LINGER: Duration = Duration::from_millis(50);

/// Write records: one from the command line, or one per line of input
///
/// With DATA, writes one record and prints its shard and sequence number. Otherwise reads standard input, or a file
/// with --file, and writes each line as one record in batches with PutRecords. Throttled records and failed calls are
/// retried. Delivery is at least once, as with every AWS SDK: if a response is lost, the retry may write a record twice.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub(super) struct PutArgs {
    /// Name of the stream
    stream: String,

    /// Data of the record, or `-` for standard input
    #[arg(conflicts_with = "file")]
    data: Option<String>,

    /// Read records from a file
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,

    /// Partition key of all records [default: a different key for each record]
    #[arg(long, short)]
    key: Option<String>,

    /// Read the partition key from each line: the part before the first TEXT
    #[arg(long, value_name = "TEXT", conflicts_with = "key")]
    key_separator: Option<String>,

    /// Choose the shard by this hash key (0 to 2^128-1) instead of the hash of the partition key
    #[arg(long, value_name = "NUMBER")]
    explicit_hash_key: Option<String>,

    /// Write the whole input as one record, including line feeds
    #[arg(long)]
    whole: bool,

    /// Maximum retries for throttled or failed records
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    retries: u32,

    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

const EXAMPLES: &str = "\
Examples:
  anabranch put orders 'a record'                     write one record
  anabranch put orders --key customer-7 < orders.txt  one record per line, all to one shard
  anabranch put orders --file keyed.tsv --key-separator $'\\t'
  tail -f access.log | anabranch put logs
  anabranch put images --file photo.jpg --whole

Exit codes: 0 all records were written, 1 no record was written, 3 some records were written.";

/// Results so far, in records unless the name says otherwise.
#[derive(Debug, Default)]
struct Tally {
    written: u64,
    bytes: u64,
    retried: u64,
    lost: u64,
    reason: Option<String>,
}

pub(super) async fn run(args: PutArgs) -> Result<Outcome, Failure> {
    let kinesis = args.client.connect()?;
    if let Some(data) = one_record(&args)? {
        return put_one(&kinesis, &args, data).await;
    }
    let length = args
        .file
        .as_deref()
        .and_then(|path| Some(std::fs::metadata(path).ok()?.len()));
    let input: Box<dyn AsyncRead + Unpin> = if let Some(path) = &args.file {
        Box::new(
            tokio::fs::File::open(path)
                .await
                .map_err(|error| cannot_read(path, &error))?,
        )
    } else {
        if std::io::stdin().is_terminal() {
            args.output
                .print_status("enter one record per line; ^D ends the input");
        }
        Box::new(standard_input()?)
    };
    put_lines(
        &kinesis,
        &args,
        BufReader::with_capacity(1 << 20, input),
        length,
    )
    .await
}

/// The data of a single record, or `None` if each line is a record.
fn one_record(args: &PutArgs) -> Result<Option<Vec<u8>>, Failure> {
    match (&args.data, &args.file, args.whole) {
        (Some(data), _, _) if data != "-" => Ok(Some(data.clone().into_bytes())),
        (_, Some(path), true) => Ok(Some(
            std::fs::read(path).map_err(|error| cannot_read(path, &error))?,
        )),
        (_, None, true) => {
            let mut data = Vec::new();
            std::io::stdin().lock().read_to_end(&mut data)?;
            Ok(Some(data))
        }
        _ => Ok(None),
    }
}

/// Opens standard input as a file, so that Tokio reads it on a blocking thread.
fn standard_input() -> std::io::Result<tokio::fs::File> {
    let descriptor = std::io::stdin().as_fd().try_clone_to_owned()?;
    Ok(tokio::fs::File::from_std(std::fs::File::from(descriptor)))
}

fn cannot_read(path: &Path, error: &std::io::Error) -> Failure {
    Failure::usage(format!("cannot read {}: {error}", path.display()))
}

async fn put_one(kinesis: &Kinesis, args: &PutArgs, data: Vec<u8>) -> Result<Outcome, Failure> {
    let entry = Keys::new(args).entry(data);
    let input = PutRecordInput {
        stream_name: Some(args.stream.clone()),
        partition_key: entry.partition_key,
        explicit_hash_key: entry.explicit_hash_key,
        data: entry.data,
        ..PutRecordInput::default()
    };
    let output: PutRecordOutput = kinesis.call(Action::PutRecord, &input).await?;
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
    mut input: impl AsyncBufRead + Unpin,
    length: Option<u64>,
) -> Result<Outcome, Failure> {
    let mut keys = Keys::new(args);
    let mut batch = Batch::default();
    let mut tally = Tally::default();
    let progress = match length {
        Some(length) => args.output.progress(Some(length), "bytes"),
        None => args.output.progress(None, "records"),
    };
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    let mut line = Vec::new();
    // When to send an incomplete batch.
    let mut send_at = tokio::time::Instant::now();
    let ended = loop {
        tokio::select! {
            // Cancellation-safe: an interrupted read leaves its bytes in `line`, and the next read continues there.
            read = input.read_until(b'\n', &mut line) => {
                if read? == 0 {
                    break Outcome::Done;
                }
                let length = line.len() as u64;
                if batch.is_empty() {
                    send_at = tokio::time::Instant::now() + LINGER;
                }
                let entry = keys.entry(without_line_feed(std::mem::take(&mut line)));
                let full = batch.push(entry);
                send(kinesis, args, full, &mut tally, &progress).await?;
                progress.inc(if progress.length().is_some() { length } else { 1 });
            }
            () = tokio::time::sleep_until(send_at), if !batch.is_empty() => {
                send(kinesis, args, batch.take(), &mut tally, &progress).await?;
            }
            _ = &mut interrupted => break Outcome::Interrupted,
        }
    };
    // Records that were read are written, even after ^C.
    send(kinesis, args, batch.take(), &mut tally, &progress).await?;
    progress.finish_and_clear();
    print_summary(args, &tally)?;
    Ok(match (tally.lost, ended) {
        (0, ended) => ended,
        (_, _) if tally.written == 0 => {
            return Err(Failure::Other(anyhow::anyhow!("no record was written")));
        }
        _ => Outcome::Partly,
    })
}

/// Sends a batch and retries its refused records.
async fn send(
    kinesis: &Kinesis,
    args: &PutArgs,
    batch: Option<Vec<PutRecordsRequestEntry>>,
    tally: &mut Tally,
    progress: &ProgressBar,
) -> Result<(), Failure> {
    let Some(mut entries) = batch else {
        return Ok(());
    };
    let mut attempt = 0;
    loop {
        let count = entries.len() as u64;
        let bytes: u64 = entries.iter().map(|entry| entry.data.len() as u64).sum();
        let refused = match put_once(kinesis, args, &mut entries).await {
            Ok(reason) => reason,
            Err(error) if error.is_transient() && attempt < args.retries => Some(error.to_string()),
            Err(error) => return Err(error.into()),
        };
        let left: u64 = entries.len() as u64;
        tally.written += count - left;
        tally.bytes += bytes
            - entries
                .iter()
                .map(|entry| entry.data.len() as u64)
                .sum::<u64>();
        if entries.is_empty() {
            progress.set_message("");
            return Ok(());
        }
        tally.reason = refused;
        if attempt == args.retries {
            tally.lost += left;
            return Ok(());
        }
        tally.retried += left;
        progress.set_message(format!("({left} failed, retrying)"));
        tokio::time::sleep(
            RETRY_BACKOFF_MIN
                .saturating_mul(1 << attempt.min(10))
                .min(RETRY_BACKOFF_MAX),
        )
        .await;
        attempt += 1;
    }
}

/// Sends `entries` once. Keeps only the refused ones in it, and returns the reason.
async fn put_once(
    kinesis: &Kinesis,
    args: &PutArgs,
    entries: &mut Vec<PutRecordsRequestEntry>,
) -> Result<Option<String>, CallError> {
    let input = PutRecordsInput {
        stream_name: Some(args.stream.clone()),
        records: entries.clone(),
        ..PutRecordsInput::default()
    };
    let output: PutRecordsOutput = kinesis.call_once(Action::PutRecords, &input).await?;
    let refused = refused_entries(std::mem::take(entries), &output);
    *entries = refused.entries;
    Ok(refused.reason)
}

fn print_summary(args: &PutArgs, tally: &Tally) -> Result<(), Failure> {
    match args.output.output {
        Output::Json => print_json(&json!({
            "written": tally.written, "bytes": tally.bytes, "retried": tally.retried, "lost": tally.lost,
            "reason": tally.reason,
        }))?,
        Output::Text => {
            args.output.print_status(&format!(
                "{} records written ({} bytes)",
                group_digits(tally.written),
                group_digits(tally.bytes)
            ));
            if tally.lost > 0 {
                let reason = tally.reason.as_deref().unwrap_or("no reason given");
                eprintln!(
                    "error: {} records failed in {} attempts: {reason}",
                    group_digits(tally.lost),
                    args.retries + 1
                );
            }
        }
    }
    Ok(())
}

/// Assigns partition keys to records.
#[derive(Debug)]
struct Keys<'a> {
    args: &'a PutArgs,
    /// Makes the keys of this process unique, so that records spread over all shards.
    salt: u128,
    count: u64,
}

impl<'a> Keys<'a> {
    fn new(args: &'a PutArgs) -> Self {
        let since = std::time::SystemTime::now()
            .duration_since(std::time::SystemTime::UNIX_EPOCH)
            .unwrap_or_default();
        Self {
            args,
            salt: since.as_nanos(),
            count: 0,
        }
    }

    fn entry(&mut self, line: Vec<u8>) -> PutRecordsRequestEntry {
        let (key, data) = self.split(line);
        PutRecordsRequestEntry {
            partition_key: Some(key.into()),
            explicit_hash_key: self.args.explicit_hash_key.as_deref().map(Into::into),
            data: Blob::from(data),
        }
    }

    fn split(&mut self, line: Vec<u8>) -> (String, Vec<u8>) {
        if let Some(key) = &self.args.key {
            return (key.clone(), line);
        }
        if let Some(separator) = self
            .args
            .key_separator
            .as_deref()
            .filter(|separator| !separator.is_empty())
            && let Some(at) = line
                .windows(separator.len())
                .position(|window| window == separator.as_bytes())
            && at > 0
        {
            let key = String::from_utf8_lossy(&line[..at]).into_owned();
            return (key, line[at + separator.len()..].to_vec());
        }
        self.count += 1;
        (format!("{:x}-{}", self.salt, self.count), line)
    }
}

fn without_line_feed(mut line: Vec<u8>) -> Vec<u8> {
    if line.last() == Some(&b'\n') {
        line.pop();
        if line.last() == Some(&b'\r') {
            line.pop();
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct TestCommand {
        #[command(flatten)]
        args: PutArgs,
    }

    fn args(flags: &[&str]) -> PutArgs {
        TestCommand::parse_from(["put", "stream"].iter().chain(flags)).args
    }

    #[test]
    fn a_key_separator_splits_the_key_from_the_data() {
        let args = args(&["--key-separator", ": "]);
        let entry = Keys::new(&args).entry(b"river: deep: and wide".to_vec());
        assert_eq!(entry.partition_key.as_deref(), Some("river"));
        assert_eq!(entry.data.as_ref(), b"deep: and wide");
    }

    #[test]
    fn records_without_a_key_get_different_keys() {
        let args = args(&[]);
        let mut keys = Keys::new(&args);
        assert_ne!(
            keys.entry(b"a".to_vec()).partition_key,
            keys.entry(b"a".to_vec()).partition_key
        );
    }

    #[test]
    fn line_endings_are_not_part_of_the_data() {
        assert_eq!(without_line_feed(b"a\r\n".to_vec()), b"a");
        assert_eq!(without_line_feed(b"a\n".to_vec()), b"a");
        assert_eq!(without_line_feed(b"a\r".to_vec()), b"a\r");
    }
}
