//! Writes records with `PutRecords` or `PutRecord`, as fast as possible or at a fixed rate.

use std::cell::RefCell;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, thread};

use anabranch_client::command::{Failure, Outcome};
use anabranch_wire::shapes::{PutRecordInput, PutRecordsInput};
use anabranch_wire::{Action, Codec};
use bytes::Bytes;
use clap::Args;
use serde_json::json;

use super::RunArgs;
use crate::call_schedule::CallSchedule;
use crate::calls::{Calls, SdkHeaders};
use crate::consumers::{Consumers, Delivery};
use crate::fixture::{create_stream, delete_stream};
use crate::http1::Connection;
use crate::payload::Payload;
use crate::record_queue::{RecordQueue, parse_rate};
use crate::report::Report;
use crate::request::{Prepared, Target};
use crate::response::{error_codes, error_type, failed_record_count};
use crate::window::{ERROR_BACKOFF, Measured, Tally, Window, run_workers};

/// Data of the prepared bodies of one batch size, unless the producers need more. A fixed rate has many batch sizes.
const PREPARED_BYTES: u64 = 64 << 20;
const PREPARED_BYTES_AT_RATE: u64 = 8 << 20;

/// Write batches of records with PutRecords
#[derive(Debug, Args)]
pub(crate) struct PutRecordsArgs {
    /// Number of producers, each with one call at a time
    #[arg(long, value_name = "COUNT", default_value_t = 4)]
    producers: usize,

    /// Records per call
    #[arg(long, value_name = "COUNT", default_value_t = 500)]
    batch: u64,

    /// Write a fixed number of records per second, even if the server is slower. A call contains the records that
    /// became due during the previous call, at most one batch. Another producer starts a concurrent call when records
    /// have waited for 5 ms or fill a batch. Latencies include the time that a record waits [default: producers send
    /// full batches without a pause]
    #[arg(long, value_name = "RECORDS", value_parser = parse_rate())]
    rate: Option<u32>,

    /// Send a fixed number of calls per second, each with a full batch. Latencies start when a call is due
    #[arg(long, value_name = "CALLS", value_parser = parse_rate(), conflicts_with = "rate")]
    calls_per_second: Option<u32>,

    /// Stop after this number of calls instead of after --duration
    #[arg(long, value_name = "CALLS")]
    count: Option<u64>,

    /// Stop before --duration when the standard input ends, for load during another operation
    #[arg(long)]
    until_eof: bool,

    /// Read each shard beside the puts, with a connection of its own, and report the lag: the age of the oldest record
    /// in each response [default: no consumers]
    #[arg(long, value_name = "HOW", conflicts_with_all = ["count", "until_eof"])]
    consumers: Option<Delivery>,

    /// Send the lines of this file as records, again and again [default: random bytes]
    #[arg(long, value_name = "FILE", conflicts_with = "record_size")]
    data: Option<PathBuf>,

    /// Seed of the partition keys and the random bytes, so that several generators send different records
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    seed: u16,

    /// Do not send amz-sdk-invocation-id and amz-sdk-request, by which a server recognizes the retries of an AWS SDK
    #[arg(long)]
    no_sdk_headers: bool,

    #[command(flatten)]
    run: RunArgs,
}

/// Write single records with PutRecord
#[derive(Debug, Args)]
pub(crate) struct PutRecordArgs {
    /// Number of producers, each with one call at a time
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    producers: usize,

    /// Send a fixed number of calls per second. Latencies start when a call is due [default: no pause between calls]
    #[arg(long, value_name = "CALLS", value_parser = parse_rate())]
    calls_per_second: Option<u32>,

    /// Stop after this number of calls instead of after --duration
    #[arg(long, value_name = "CALLS")]
    count: Option<u64>,

    /// Do not send amz-sdk-invocation-id and amz-sdk-request, by which a server recognizes the retries of an AWS SDK
    #[arg(long)]
    no_sdk_headers: bool,

    #[command(flatten)]
    run: RunArgs,
}

/// What ends a run besides its duration, and what reads during it.
#[derive(Debug, Clone, Copy, Default)]
struct Extent {
    count: Option<u64>,
    until_eof: bool,
    consumers: Option<Delivery>,
}

struct Results {
    /// The puts.
    measured: Measured,
    /// The reads beside them, if there were consumers.
    consumers: Option<Tally>,
}

/// The parameters of a write load.
#[derive(Debug)]
pub(crate) struct Writes<'a> {
    pub run: &'a RunArgs,
    pub stream: String,
    pub producers: usize,
    /// Records in a `PutRecords` call; `None` for `PutRecord`.
    pub batch: Option<u64>,
    /// Records per second of all producers. `None` writes as fast as possible.
    pub rate: Option<u32>,
    /// Calls with full batches of all producers, instead of `rate`.
    pub calls_per_second: Option<u32>,
    pub has_sdk_headers: bool,
    pub payload: Payload,
}

pub(crate) fn put_records(mut args: PutRecordsArgs) -> Result<Outcome, Failure> {
    let mut payload = Payload::new(args.seed.into(), args.run.record_size);
    if let Some(file) = &args.data {
        let average = payload.use_lines(&std::fs::read_to_string(file)?);
        args.run.record_size =
            average.ok_or_else(|| Failure::usage("the file of --data has no line"))?;
    }
    let stream = args.run.stream_name();
    let writes = Writes {
        run: &args.run,
        stream,
        producers: args.producers,
        batch: Some(args.batch),
        rate: args.rate,
        calls_per_second: args.calls_per_second,
        payload,
        has_sdk_headers: !args.no_sdk_headers,
    };
    let extent = Extent {
        count: args.count,
        until_eof: args.until_eof,
        consumers: args.consumers,
    };
    writes.report("put-records", extent)
}

pub(crate) fn put_record(args: &PutRecordArgs) -> Result<Outcome, Failure> {
    let stream = args.run.stream_name();
    let writes = Writes {
        run: &args.run,
        stream,
        producers: args.producers,
        batch: None,
        rate: None,
        calls_per_second: args.calls_per_second,
        payload: Payload::new(0, args.run.record_size),
        has_sdk_headers: !args.no_sdk_headers,
    };
    let extent = Extent {
        count: args.count,
        ..Extent::default()
    };
    writes.report("put-record", extent)
}

impl Writes<'_> {
    fn report(&self, workload: &str, extent: Extent) -> Result<Outcome, Failure> {
        let target = self.run.target()?;
        create_stream(self.run)?;
        let results = self.measure_with_consumers(&target, extent);
        delete_stream(self.run)?;
        let Results {
            measured,
            consumers,
        } = results?;
        let settings = vec![
            ("workload", json!(workload)),
            ("endpoint", json!(target.endpoint.to_string())),
            ("codec", json!(format!("{:?}", target.codec).to_lowercase())),
            ("producers", json!(self.producers)),
            ("batch", json!(self.batch.unwrap_or(1))),
            ("rate", json!(self.rate)),
            ("callsPerSecond", json!(self.calls_per_second)),
            ("recordBytes", json!(self.run.record_size)),
            ("shards", json!(self.run.shards)),
            ("sdkHeaders", json!(self.has_sdk_headers)),
        ];
        self.run.print(&Report {
            settings,
            measured,
            consumers,
        })
    }

    fn measure_with_consumers(&self, target: &Target, extent: Extent) -> Result<Results, Failure> {
        let calls = self.prepare(target.codec);
        let connect = |delivery| Consumers::connect(self.run, target, delivery);
        let consumers = extent.consumers.map(connect).transpose()?;
        let window = Arc::new(match extent.count {
            Some(count) => Window::of_requests(count, Duration::from_hours(1)),
            None => Window::of_time(self.run.warmup, self.run.duration),
        });
        if extent.until_eof {
            let window = Arc::clone(&window);
            // Not joined: the input may stay open for longer than the run.
            thread::spawn(move || {
                let _ = io::copy(&mut io::stdin(), &mut io::sink());
                window.stop();
            });
        }
        thread::scope(|scope| {
            let writing = scope.spawn(|| self.measure(target, &calls, &window));
            let read = consumers
                .map(|consumers| consumers.read(target, self.payload.bytes_min(), &window));
            Ok(Results {
                measured: writing.join().expect("producers do not panic")?,
                consumers: read,
            })
        })
    }

    /// Writes until the window closes.
    pub(crate) fn measure<'a>(
        &'a self,
        target: &'a Target,
        calls: &'a [Calls],
        window: &'a Window,
    ) -> Result<Measured, Failure> {
        let queue = self.rate.map(RecordQueue::new).map(Arc::new);
        let schedule = self
            .calls_per_second
            .map(|rate| Arc::new(CallSchedule::new(rate, Instant::now())));
        run_workers(
            window,
            self.run.threads,
            self.producers,
            self.run.server_pid,
            move |_, tally| {
                let queue = queue.clone();
                let schedule = schedule.clone();
                Box::pin(async move {
                    let queue = queue.as_deref();
                    let schedule = schedule.as_deref();
                    self.produce(target, calls, queue, schedule, window, &tally)
                        .await;
                })
            },
        )
    }

    /// Prepares the requests for each batch size, in ascending order.
    pub(crate) fn prepare(&self, codec: Codec) -> Vec<Calls> {
        let mut payload = self.payload.clone();
        let batch = self.batch.unwrap_or(1);
        let (sizes, bytes) = match self.rate {
            Some(_) => (RecordQueue::sizes(batch), PREPARED_BYTES_AT_RATE),
            None => (vec![batch], PREPARED_BYTES),
        };
        let keys_max = bytes / self.run.record_size.max(1);
        let calls = |records| {
            let count = Calls::bodies_for(self.run.shards, self.producers, records, keys_max);
            let body = |_| match self.batch {
                Some(_) => Prepared::new(
                    Action::PutRecords,
                    self.batch_body(&mut payload, records, codec),
                ),
                None => Prepared::new(Action::PutRecord, self.single_body(&mut payload, codec)),
            };
            Calls::new(records, (0..count).map(body))
        };
        sizes.into_iter().map(calls).collect()
    }

    fn batch_body(&self, payload: &mut Payload, batch: u64, codec: Codec) -> Bytes {
        let records = (0..batch).map(|_| payload.record()).collect();
        let stream_name = Some(self.stream.clone());
        anabranch_wire::encode_request(
            codec,
            &PutRecordsInput {
                records,
                stream_name,
                ..PutRecordsInput::default()
            },
        )
    }

    fn single_body(&self, payload: &mut Payload, codec: Codec) -> Bytes {
        let record = payload.record();
        let input = PutRecordInput {
            stream_name: Some(self.stream.clone()),
            partition_key: record.partition_key,
            data: record.data,
            ..PutRecordInput::default()
        };
        anabranch_wire::encode_request(codec, &input)
    }

    /// Runs one producer, which sends its next request after the response to the previous one.
    async fn produce(
        &self,
        target: &Target,
        calls: &[Calls],
        queue: Option<&RecordQueue>,
        schedule: Option<&CallSchedule>,
        window: &Window,
        tally: &RefCell<Tally>,
    ) {
        let mut connection = None;
        let mut head = Vec::new();
        let mut sdk_headers = self.has_sdk_headers.then(SdkHeaders::random);
        let sizes: Vec<u64> = calls.iter().map(|call| call.records).collect();
        while window.take() {
            let mut open = match connection.take() {
                Some(open) => open,
                None => match Connection::open(&target.endpoint).await {
                    Ok(open) => open,
                    Err(error) => {
                        tally.borrow_mut().connection_error(&error);
                        tokio::time::sleep(ERROR_BACKOFF).await;
                        continue;
                    }
                },
            };
            let call_due = schedule.map(CallSchedule::take);
            if let Some(due) = call_due {
                if due > window.ends() {
                    break;
                }
                tokio::time::sleep_until(due.into()).await;
            }
            let batch = match queue {
                Some(queue) => Some(queue.take(&sizes).await),
                None => None,
            };
            let size_index = batch.as_ref().map_or(0, |batch| batch.size_index);
            let started = [call_due.unwrap_or_else(Instant::now)];
            let body = calls[size_index].next(target, &mut head);
            if let Some(headers) = &mut sdk_headers {
                headers.add_to(&mut head);
            }
            let result = open.exchange(&head, &body).await;
            let ended = Instant::now();
            let due = batch.as_ref().map_or(&started[..], |batch| &batch.due);
            let mut tally = tally.borrow_mut();
            match result {
                Err(error) => {
                    tally.connection_error(&error);
                    continue;
                }
                Ok(response) if response.status == 200 => {
                    if window.counts(ended) {
                        let sent = sizes[size_index];
                        self.count(&mut tally, target.codec, due, ended, sent, response.body);
                    }
                }
                Ok(response) => {
                    let kind = error_type(target.codec, response.body)
                        .map_or_else(|| format!("HTTP {}", response.status), str::to_owned);
                    tally.error(&kind, 1);
                    if window.counts(ended) {
                        tally.rejected += sizes[size_index];
                    }
                }
            }
            connection = Some(open);
        }
    }

    /// Counts a successful response to a call with `sent` records. `due` has the times at which they were due.
    fn count(
        &self,
        tally: &mut Tally,
        codec: Codec,
        due: &[Instant],
        ended: Instant,
        sent: u64,
        body: &[u8],
    ) {
        let failed = if self.batch.is_some() {
            failed_record_count(codec, body).unwrap_or(sent)
        } else {
            0
        };
        let written = sent.saturating_sub(failed);
        tally.batch_success(due, ended, written, written * self.run.record_size);
        tally.rejected += failed;
        if failed > 0 {
            for kind in error_codes(codec, body) {
                tally.error(&kind, 1);
            }
        }
    }
}
