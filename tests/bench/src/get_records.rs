//! Reads whole shards with `GetRecords` as fast as possible.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anabranch_client::command::{Failure, Outcome, block_on, parse_bytes};
use anabranch_client::{Kinesis, list_shards};
use anabranch_wire::shapes::{GetRecordsInput, GetShardIteratorInput};
use anabranch_wire::{Action, ErrorKind};
use clap::Args;
use serde_json::json;

use super::RunArgs;
use crate::fixture::{Filler, create_stream, delete_stream};
use crate::http1::Connection;
use crate::report::Report;
use crate::request::Target;
use crate::response::{decoded_record_count, error_type, next_iterator, record_count};
use crate::window::{ERROR_BACKOFF, Tally, Window, run_workers};

/// The maximum `Limit` of `GetRecords`.
const GET_RECORDS_LIMIT: i32 = 10_000;

/// Consecutive empty responses that count as the end of a shard.
const EMPTY_RESPONSES_MAX: u32 = 3;

/// After this error, a consumer repeats its call, as the SDKs do.
const THROTTLED: ErrorKind = ErrorKind::ProvisionedThroughputExceededException;

/// Read whole shards with GetRecords
///
/// Fills the stream first (--fill). Then each consumer reads all shards from the trim horizon to the newest record,
/// repeatedly until the end of the measurement or for a number of --rounds.
#[derive(Debug, Args)]
pub(crate) struct GetRecordsArgs {
    /// Number of consumers, each with one call at a time
    #[arg(long, value_name = "COUNT", default_value_t = 4)]
    consumers: usize,

    /// Data to write before reading; 0 to read an existing --stream unchanged
    #[arg(long, value_name = "SIZE", default_value = "64MiB", value_parser = parse_bytes)]
    fill: u64,

    /// Stop after each consumer has read all its shards this many times, instead of after --duration
    #[arg(long, value_name = "COUNT")]
    rounds: Option<u64>,

    /// Divide the shards between the consumers, so that each record is read once per round, not once per consumer
    #[arg(long)]
    divide: bool,

    /// Decode each record. This takes CPU time from a server on the same machine [default: only count
    /// the records]
    #[arg(long)]
    decode: bool,

    #[command(flatten)]
    run: RunArgs,
}

impl GetRecordsArgs {
    /// The shards that a consumer reads, in order.
    fn order(&self, shards: &[String], consumer: usize) -> Vec<String> {
        if self.divide {
            return shards
                .iter()
                .skip(consumer)
                .step_by(self.consumers.max(1))
                .cloned()
                .collect();
        }
        // Consumers start with different shards, like real ones.
        let mut order = shards.to_vec();
        order.rotate_left(consumer % shards.len().max(1));
        order
    }
}

pub(crate) fn run(args: &GetRecordsArgs) -> Result<Outcome, Failure> {
    let target = args.run.target()?;
    create_stream(&args.run)?;
    if args.fill > 0 {
        let records = args.fill.div_ceil(args.run.record_size.max(1));
        Filler::new(&args.run, &target).put(records)?;
    }
    let shards = shards(&args.run.client.connect()?, &args.run.stream_name())?;
    let window = match args.rounds {
        Some(rounds) => {
            Window::of_requests(rounds * args.consumers as u64, Duration::from_hours(1))
        }
        None => Window::of_time(args.run.warmup, args.run.duration),
    };
    let stream = args.run.stream_name();
    let measured = run_workers(
        &window,
        args.run.threads,
        args.consumers,
        args.run.server_pid,
        |consumer, tally| {
            let order = args.order(&shards, consumer);
            let reader = Consumer {
                target: &target,
                stream: &stream,
                record_bytes: args.run.record_size,
                decodes: args.decode,
                window: &window,
                tally,
            };
            Box::pin(async move { reader.read_repeatedly(&order).await })
        },
    );
    delete_stream(&args.run)?;
    let settings = vec![
        ("workload", json!("get-records")),
        ("endpoint", json!(target.endpoint.to_string())),
        ("codec", json!(format!("{:?}", target.codec).to_lowercase())),
        ("consumers", json!(args.consumers)),
        ("divided", json!(args.divide)),
        ("filledBytes", json!(args.fill)),
        ("recordBytes", json!(args.run.record_size)),
        ("shards", json!(args.run.shards)),
    ];
    args.run.print(&Report {
        settings,
        measured: measured?,
        consumers: None,
    })
}

fn shards(kinesis: &Kinesis, stream: &str) -> Result<Vec<String>, Failure> {
    let mut ids = Vec::new();
    block_on(async {
        ids.extend(
            list_shards(kinesis, stream)
                .await?
                .into_iter()
                .map(|shard| shard.shard_id),
        );
        Ok(Outcome::Done)
    })?;
    Ok(ids)
}

struct Consumer<'a> {
    target: &'a Target,
    stream: &'a str,
    record_bytes: u64,
    decodes: bool,
    window: &'a Window,
    tally: Rc<RefCell<Tally>>,
}

/// The result of reading all shards once.
enum Round {
    Done,
    /// The measurement ended.
    Expired,
    /// The server returned another error than throttling, which has been counted.
    Refused,
}

impl Consumer<'_> {
    async fn read_repeatedly(&self, shards: &[String]) {
        let mut connection = None;
        // With `--rounds`, the window counts rounds, not requests.
        while self.window.take() {
            let mut open = match connection.take() {
                Some(open) => open,
                None => match Connection::open(&self.target.endpoint).await {
                    Ok(open) => open,
                    Err(error) => {
                        self.tally.borrow_mut().connection_error(&error);
                        tokio::time::sleep(ERROR_BACKOFF).await;
                        continue;
                    }
                },
            };
            match self.read_round(&mut open, shards).await {
                Ok(Round::Done) => connection = Some(open),
                Ok(Round::Expired) => return,
                Ok(Round::Refused) => {
                    connection = Some(open);
                    tokio::time::sleep(ERROR_BACKOFF).await;
                }
                Err(error) => self.tally.borrow_mut().connection_error(&error),
            }
        }
    }

    async fn read_round(
        &self,
        connection: &mut Connection,
        shards: &[String],
    ) -> io::Result<Round> {
        for shard in shards {
            let mut iterator = self.horizon(connection, shard).await?;
            let mut empty = 0;
            while let Some(shard_iterator) = iterator {
                if Instant::now() > self.window.ends() {
                    return Ok(Round::Expired);
                }
                let input = GetRecordsInput {
                    limit: Some(GET_RECORDS_LIMIT),
                    shard_iterator,
                    ..GetRecordsInput::default()
                };
                let body = anabranch_wire::encode_request(self.target.codec, &input);
                let head = self.target.head(Action::GetRecords, &body);
                let started = Instant::now();
                let response = connection.exchange(&head, &body).await?;
                let ended = Instant::now();
                if response.status != 200 {
                    self.refused(response.status, response.body);
                    if error_type(self.target.codec, response.body) != Some(THROTTLED.name()) {
                        return Ok(Round::Refused);
                    }
                    tokio::time::sleep(ERROR_BACKOFF).await;
                    iterator = Some(input.shard_iterator);
                    continue;
                }
                let records = self.count(response.body);
                if records > 0 && self.window.counts(ended) {
                    self.tally.borrow_mut().success(
                        started,
                        ended,
                        records,
                        records * self.record_bytes,
                    );
                }
                empty = if records == 0 { empty + 1 } else { 0 };
                // `MillisBehindLatest` is not reliable: some servers always return 0.
                iterator = if empty == EMPTY_RESPONSES_MAX {
                    None
                } else {
                    self.next(response.body)
                };
            }
        }
        Ok(Round::Done)
    }

    /// The number of records in a response.
    fn count(&self, body: &[u8]) -> u64 {
        let codec = self.target.codec;
        if !self.decodes {
            return record_count(codec, body, self.record_bytes);
        }
        let count = decoded_record_count(codec, body);
        if count.is_none() {
            self.tally.borrow_mut().error("invalid response", 1);
        }
        count.unwrap_or(0)
    }

    fn next(&self, body: &[u8]) -> Option<String> {
        next_iterator(self.target.codec, body).map(str::to_owned)
    }

    async fn horizon(
        &self,
        connection: &mut Connection,
        shard: &str,
    ) -> io::Result<Option<String>> {
        let input = GetShardIteratorInput {
            stream_name: Some(self.stream.to_owned()),
            shard_id: shard.to_owned(),
            shard_iterator_type: "TRIM_HORIZON".to_owned(),
            ..GetShardIteratorInput::default()
        };
        let body = anabranch_wire::encode_request(self.target.codec, &input);
        let response = connection
            .exchange(&self.target.head(Action::GetShardIterator, &body), &body)
            .await?;
        let found: Option<anabranch_wire::shapes::GetShardIteratorOutput> =
            anabranch_wire::decode_response(self.target.codec, response.body).ok();
        let iterator = found.and_then(|found| found.shard_iterator);
        if iterator.is_none() {
            self.refused(response.status, response.body);
        }
        Ok(iterator)
    }

    fn refused(&self, status: u16, body: &[u8]) {
        let kind = error_type(self.target.codec, body)
            .map_or_else(|| format!("HTTP {status}"), str::to_owned);
        self.tally.borrow_mut().error(&kind, 1);
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct TestCommand {
        #[command(flatten)]
        args: GetRecordsArgs,
    }

    fn orders(flags: &[&str]) -> Vec<Vec<String>> {
        let args =
            TestCommand::parse_from(["get-records", "--consumers", "2"].iter().chain(flags)).args;
        let shards = ["a", "b", "c"].map(str::to_owned);
        (0..2)
            .map(|consumer| args.order(&shards, consumer))
            .collect()
    }

    #[test]
    fn consumers_read_all_shards_unless_divided() {
        assert_eq!(orders(&[]), [["a", "b", "c"], ["b", "c", "a"]]);
        assert_eq!(orders(&["--divide"]), [vec!["a", "c"], vec!["b"]]);
    }
}
