//! Measures the latency from the put of a record to its delivery to all enhanced fan-out consumers.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anabranch_client::command::{Failure, Outcome, block_on};
use anabranch_client::{Kinesis, Position, Subscription, is_open, list_shards, stream_summary};
use anabranch_wire::shapes::{
    PutRecordInput, PutRecordOutput, PutRecordsInput, PutRecordsOutput, PutRecordsRequestEntry,
    Record, SubscribeToShardInput,
};
use anabranch_wire::{Action, Blob};
use bytes::Bytes;
use clap::Args;
use futures_util::future::try_join_all;
use serde_json::json;
use tokio::task::LocalSet;

use super::RunArgs;
use crate::fixture::{create_stream, delete_stream};
use crate::histogram::{Histogram, nanos};
use crate::payload::Payload;
use crate::process::{UsageMeter, Usages};
use crate::record_queue::RecordQueue;
use crate::report::Report;
use crate::window::{Measured, Tally};

/// A subscription lasts five minutes, and a run must end earlier.
const DURATION_MAX: Duration = Duration::from_mins(4);

/// How long to wait for the last records, and how often to look for them.
const DELIVERY_WAIT: Duration = Duration::from_secs(5);
const DELIVERY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The producers of `--all-shards` and their largest call, as in `put-records`.
const BATCH_PRODUCERS: usize = 4;
const BATCH_RECORDS_MAX: u64 = 500;

/// Measure the latency from PutRecord to delivery with SubscribeToShard
///
/// One producer writes records to one shard at a constant rate, and the server pushes them to every consumer. Each
/// record contains the time before its put, so the latency includes the durable write and the delivery.
#[derive(Debug, Args)]
pub(crate) struct SubscribeArgs {
    /// Number of enhanced fan-out consumers
    #[arg(long, value_name = "COUNT", default_value_t = 20)]
    consumers: usize,

    /// Records written per second
    #[arg(long, value_name = "COUNT", default_value_t = 100)]
    rate: u32,

    /// Write to all shards, in calls of PutRecords as with put-records --rate, and subscribe each consumer to every
    /// shard. Latencies include the time that a record waits for its call [default: only the first shard]
    #[arg(long)]
    all_shards: bool,

    #[command(flatten)]
    run: RunArgs,
}

pub(crate) fn run(args: &SubscribeArgs) -> Result<Outcome, Failure> {
    if args.run.duration + args.run.warmup > DURATION_MAX {
        return Err(Failure::usage(
            "--duration and --warmup must not exceed four minutes together, because a subscription lasts five minutes",
        ));
    }
    create_stream(&args.run)?;
    let mut measured = None;
    let result = block_on(LocalSet::new().run_until(async {
        measured = Some(measure(args).await?);
        Ok(Outcome::Done)
    }));
    delete_stream(&args.run)?;
    result?;
    let Some(Results { measured, puts }) = measured else {
        return Ok(Outcome::Partly);
    };
    let settings = vec![
        ("workload", json!("subscribe")),
        ("endpoint", json!(args.run.client.endpoint()?.to_string())),
        (
            "codec",
            json!(format!("{:?}", args.run.client.codec).to_lowercase()),
        ),
        ("consumers", json!(args.consumers)),
        ("rate", json!(args.rate)),
        ("puts", json!(puts.count())),
        (
            "putP50Ms",
            json!(crate::report::milliseconds(puts.quantile(0.5))),
        ),
        ("recordBytes", json!(args.run.record_size)),
    ];
    args.run.print(&Report {
        settings,
        measured,
        consumers: None,
    })
}

struct Results {
    /// The deliveries to the consumers.
    measured: Measured,
    /// The latencies of the puts.
    puts: Histogram,
}

/// State that the producer and the consumers share. All run on one thread.
struct Shared {
    tally: RefCell<Tally>,
    /// The latencies of the puts after the warm-up.
    puts: RefCell<Histogram>,
    /// How often the records in `puts` have been delivered, also after the end.
    deliveries: Cell<u64>,
    payload: RefCell<Payload>,
    /// The records contain times in nanoseconds since this one.
    origin: Instant,
    counts_from: Instant,
    ends: Instant,
}

impl Shared {
    fn new(record_bytes: u64, origin: Instant, counts_from: Instant, duration: Duration) -> Self {
        Self {
            tally: RefCell::default(),
            puts: RefCell::default(),
            deliveries: Cell::new(0),
            payload: RefCell::new(Payload::new(0, record_bytes)),
            origin,
            counts_from,
            ends: counts_from + duration,
        }
    }

    /// The data of a record whose latency starts at `due`.
    fn data(&self, due: Instant) -> Blob {
        let random = self.payload.borrow_mut().data();
        Blob(with_put_time(due - self.origin, &random))
    }

    fn count_put(&self, due: Instant) {
        if due >= self.counts_from {
            self.puts.borrow_mut().record(nanos(due.elapsed()));
        }
    }

    /// The time of the delivery decides whether a record is measured. A server that is behind spends the measured
    /// time on records that were due before it.
    fn count_delivery(&self, due: Instant, delivered: Instant, bytes: u64) {
        if due >= self.counts_from {
            self.deliveries.set(self.deliveries.get() + 1);
        }
        if (self.counts_from..=self.ends).contains(&delivered) {
            self.tally.borrow_mut().success(due, delivered, 1, bytes);
        }
    }
}

async fn measure(args: &SubscribeArgs) -> Result<Results, Failure> {
    let kinesis = Rc::new(args.run.client.connect()?);
    let stream = args.run.stream_name();
    let arn = stream_summary(&kinesis, &stream).await?.stream_arn;
    let mut shards = list_shards(&kinesis, &stream).await?;
    shards.retain(is_open);
    if !args.all_shards {
        shards.truncate(1);
    }
    let first = shards
        .first()
        .ok_or_else(|| Failure::usage(format!("{stream} has no shard")))?;
    let origin = Instant::now();
    let mut subscriptions = Vec::new();
    for consumer in 0..args.consumers {
        let name = format!("bench-{consumer}");
        let consumer_arn = kinesis.find_or_register_consumer(&arn, &name).await?.arn;
        for shard in &shards {
            let input = SubscribeToShardInput {
                consumer_arn: consumer_arn.clone(),
                shard_id: shard.shard_id.clone(),
                starting_position: Position::Latest.starting_position(),
                ..SubscribeToShardInput::default()
            };
            subscriptions.push(kinesis.subscribe(&input).await?);
        }
    }
    let counts_from = Instant::now() + args.run.warmup;
    let shared = Rc::new(Shared::new(
        args.run.record_size,
        origin,
        counts_from,
        args.run.duration,
    ));
    for subscription in subscriptions {
        tokio::task::spawn_local(receive(subscription, Rc::clone(&shared)));
    }
    let usage = UsageMeter::start(args.run.server_pid);
    if args.all_shards {
        let queue = RecordQueue::new(args.rate.max(1));
        let producer = |_| produce_batches(&queue, &kinesis, &stream, &shared);
        try_join_all((0..BATCH_PRODUCERS).map(producer)).await?;
    } else {
        let hash_key = &first.hash_key_range.starting_hash_key;
        produce(args, &kinesis, &stream, hash_key, &shared).await?;
    }
    let puts = shared.puts.take();
    let missing = wait_for_deliveries(&shared, puts.count() * args.consumers as u64).await;
    let Usages { client, server } = usage.read();
    let mut tally = shared.tally.take();
    if missing > 0 {
        tally.error("not delivered", missing);
    }
    let measured = Measured {
        tally,
        seconds: args.run.duration.as_secs_f64(),
        client,
        server,
    };
    Ok(Results { measured, puts })
}

/// Returns the number of deliveries that are still missing at the deadline.
async fn wait_for_deliveries(shared: &Shared, expected: u64) -> u64 {
    let deadline = Instant::now() + DELIVERY_WAIT;
    loop {
        let missing = expected.saturating_sub(shared.deliveries.get());
        if missing == 0 || Instant::now() >= deadline {
            return missing;
        }
        tokio::time::sleep(DELIVERY_POLL_INTERVAL).await;
    }
}

/// Writes single records to one shard at a constant rate.
async fn produce(
    args: &SubscribeArgs,
    kinesis: &Kinesis,
    stream: &str,
    hash_key: &str,
    shared: &Shared,
) -> Result<(), Failure> {
    let mut beat = tokio::time::interval(Duration::from_secs(1) / args.rate.max(1));
    while Instant::now() < shared.ends {
        beat.tick().await;
        let started = Instant::now();
        let input = PutRecordInput {
            stream_name: Some(stream.to_owned()),
            partition_key: Some("bench".into()),
            explicit_hash_key: Some(hash_key.into()),
            data: shared.data(started),
            ..PutRecordInput::default()
        };
        let _: PutRecordOutput = kinesis.call_once(Action::PutRecord, &input).await?;
        shared.count_put(started);
    }
    Ok(())
}

/// Writes the records that are due in `queue`, with random keys and one call at a time.
async fn produce_batches(
    queue: &RecordQueue,
    kinesis: &Kinesis,
    stream: &str,
    shared: &Shared,
) -> Result<(), Failure> {
    let sizes = RecordQueue::sizes(BATCH_RECORDS_MAX);
    let record = |due: &Instant| {
        let key = shared.payload.borrow_mut().key();
        PutRecordsRequestEntry {
            partition_key: Some(key),
            explicit_hash_key: None,
            data: shared.data(*due),
            ..PutRecordsRequestEntry::default()
        }
    };
    while Instant::now() < shared.ends {
        let batch = queue.take(&sizes).await;
        let input = PutRecordsInput {
            stream_name: Some(stream.to_owned()),
            records: batch.due.iter().map(record).collect(),
            ..PutRecordsInput::default()
        };
        let output: PutRecordsOutput = kinesis.call_once(Action::PutRecords, &input).await?;
        for (due, result) in batch.due.iter().zip(&output.records) {
            match &result.error_code {
                Some(kind) => shared.tally.borrow_mut().error(kind, 1),
                None => shared.count_put(*due),
            }
        }
    }
    Ok(())
}

async fn receive(mut subscription: Subscription, shared: Rc<Shared>) {
    loop {
        match subscription.next().await {
            Ok(event) => {
                let now = Instant::now();
                for record in &event.records {
                    if let Some(since) = put_time(record) {
                        shared.count_delivery(shared.origin + since, now, record.data.len() as u64);
                    }
                }
            }
            Err(end) => {
                shared
                    .tally
                    .borrow_mut()
                    .error(&format!("subscription: {end:?}"), 1);
                return;
            }
        }
    }
}

/// Replaces the start of `random` with the time of the put.
fn with_put_time(since: Duration, random: &[u8]) -> Bytes {
    let mut data = format!("{:016x}", nanos(since)).into_bytes();
    data.extend_from_slice(random.get(data.len()..).unwrap_or_default());
    Bytes::from(data)
}

/// Reads the time of the put from a record.
fn put_time(record: &Record) -> Option<Duration> {
    let digits = std::str::from_utf8(record.data.as_ref().get(..16)?).ok()?;
    u64::from_str_radix(digits, 16)
        .ok()
        .map(Duration::from_nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_server_gets_the_rate_at_which_it_delivers() {
        let origin = Instant::now();
        let at = |millis: u64| origin + Duration::from_millis(millis);
        let shared = Shared::new(100, origin, at(1000), Duration::from_secs(3));
        // Ten records are due each second, and five are delivered.
        for number in 0..30 {
            shared.count_delivery(at(100 * number), at(100 + 200 * number), 100);
        }
        assert_eq!(shared.tally.borrow().records, 15);
        // No record that was due after the warm-up is missing.
        assert_eq!(shared.deliveries.get(), 20);
    }

    #[test]
    fn a_record_contains_the_time_of_its_put() {
        let data = Blob(with_put_time(Duration::from_millis(1234), &[7; 100]));
        assert_eq!(data.len(), 100);
        let record = Record {
            data,
            ..Record::default()
        };
        assert_eq!(put_time(&record), Some(Duration::from_millis(1234)));
        assert_eq!(
            put_time(&Record {
                data: Blob::from("short"),
                ..Record::default()
            }),
            None
        );
    }
}
