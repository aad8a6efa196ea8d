//! Receives and acknowledges the records of a queue, in Kinesis or in SQS.
//!
//! A run has rounds: the generator fills the queue, and the workers drain it. Only the draining is measured. So servers
//! of any speed have the same backlog, and none runs out of records.

mod fixture;
mod protocol;
mod workers;

use std::time::{Duration, Instant};

use anabranch_client::command::{Failure, Outcome};
use anabranch_wire::Codec;
use clap::{Args, ValueEnum as _, value_parser};
use serde_json::json;
use tokio::runtime::Runtime;

use self::fixture::Fixture;
use self::protocol::{BATCH_RECORDS, Protocol};
use self::workers::{AfterReceive, Workers};
use super::RunArgs;
use crate::http1::Connection;
use crate::process::{Usage, UsageMeter};
use crate::report::Report;
use crate::request::Target;
use crate::window::Measured;

/// Receive and acknowledge the records of a queue, ten in a call
///
/// Switches the stream to on-demand mode and creates a queue on it. In each round, the generator fills the queue and the
/// workers drain it. Only the draining counts, also for --warmup and --duration. A request in the report is a receive
/// with its acknowledgement. A record that is received twice is an error.
#[derive(Debug, Args)]
pub(crate) struct QueueArgs {
    /// Number of workers, each with one call at a time
    #[arg(long, value_name = "COUNT", default_value_t = 32, value_parser = value_parser!(u32).range(1..))]
    workers: u32,

    /// Records in the queue at the start of a round
    #[arg(long, value_name = "COUNT", default_value_t = 20_000, value_parser = value_parser!(u64).range(1..))]
    backlog: u64,

    /// Stop after this many rounds, if that is before the end of --duration
    #[arg(long, value_name = "COUNT")]
    rounds: Option<u64>,

    /// Acknowledge nothing after the warm-up, to measure the memory of records in flight
    #[arg(long, requires = "rounds")]
    no_acknowledge: bool,

    /// Let each record become a dead letter after its first delivery, to measure their memory. Only for Kinesis
    #[arg(long, requires = "no_acknowledge", conflicts_with = "protocol")]
    dead_letters: bool,

    /// API of the server; for SQS, --stream names the queue
    #[arg(long, value_name = "NAME", value_enum, default_value_t = Protocol::Kinesis)]
    protocol: Protocol,

    #[command(flatten)]
    run: RunArgs,
}

pub(crate) fn run(args: &QueueArgs) -> Result<Outcome, Failure> {
    let mut target = args.run.target()?;
    if target.codec != Codec::Json || args.run.threads > 1 {
        return Err(Failure::usage(
            "the workload queue uses JSON and one thread: remove --codec and --threads",
        ));
    }
    if args.protocol != Protocol::Kinesis {
        target.signer = args.run.client.signer_of("sqs")?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let fixture = Fixture::create(args, &target, &runtime)?;
    let report = measure(args, &target, &runtime, &fixture);
    let deleted = fixture.delete();
    let outcome = args.run.print(&report?)?;
    deleted.map(|()| outcome)
}

fn measure(
    args: &QueueArgs,
    target: &Target,
    runtime: &Runtime,
    fixture: &Fixture<'_>,
) -> Result<Report, Failure> {
    // One after the other, and for all rounds: a burst of connections overflows the accept queue of some servers.
    let connect = |_| runtime.block_on(Connection::open(&target.endpoint));
    let mut rounds = Rounds {
        args,
        runtime,
        fixture,
        workers: Workers::new(&fixture.queue, target, args.run.record_size),
        connections: (0..args.workers).map(connect).collect::<Result<_, _>>()?,
        resident_bytes_before: None,
    };
    let warmup = rounds.run(args.run.warmup, None, AfterReceive::Acknowledge)?;
    let after_receive = if args.no_acknowledge {
        AfterReceive::KeepInFlight
    } else {
        AfterReceive::Acknowledge
    };
    let mut measured = rounds.run(args.run.duration, args.rounds, after_receive)?;
    for (kind, count) in &warmup.tally.errors {
        measured.tally.error(kind, *count);
    }
    let protocol = args.protocol.to_possible_value();
    let settings = vec![
        ("workload", json!("queue")),
        ("endpoint", json!(target.endpoint.to_string())),
        (
            "protocol",
            json!(
                protocol
                    .as_ref()
                    .map(clap::builder::PossibleValue::get_name)
            ),
        ),
        ("workers", json!(args.workers)),
        ("batch", json!(BATCH_RECORDS)),
        ("backlog", json!(args.backlog)),
        ("acknowledges", json!(!args.no_acknowledge)),
        ("recordBytes", json!(args.run.record_size)),
        ("shards", json!(fixture.open_shards()?)),
        (
            "serverResidentBytesBefore",
            json!(rounds.resident_bytes_before),
        ),
    ];
    Ok(Report {
        settings,
        measured,
        consumers: None,
    })
}

struct Rounds<'a> {
    args: &'a QueueArgs,
    runtime: &'a Runtime,
    fixture: &'a Fixture<'a>,
    workers: Workers<'a>,
    /// Empty after a connection has failed, which ends the run.
    connections: Vec<Connection>,
    /// The memory of the server between the last fill and its first receive.
    resident_bytes_before: Option<u64>,
}

impl Rounds<'_> {
    /// Fills and drains the queue until the draining has taken `time`, or for `rounds`.
    fn run(
        &mut self,
        time: Duration,
        rounds: Option<u64>,
        after_receive: AfterReceive,
    ) -> Result<Measured, Failure> {
        let pid = self.args.run.server_pid;
        let backlog = &self.workers.backlog;
        let mut spent = Duration::ZERO;
        let mut client = Usage::default();
        let mut server = None::<Usage>;
        for _ in 0..rounds.unwrap_or(u64::MAX) {
            if spent >= time || self.connections.is_empty() {
                break;
            }
            let missing = self.args.backlog.saturating_sub(backlog.get());
            backlog.set(backlog.get() + self.fixture.fill(missing)?);
            self.resident_bytes_before = pid.and_then(Usage::of).map(|usage| usage.resident_bytes);
            let usage = UsageMeter::start(pid);
            let started = Instant::now();
            let drain = self.workers.drain(
                &mut self.connections,
                time.saturating_sub(spent),
                after_receive,
            );
            if !self.runtime.block_on(drain) {
                self.connections.clear();
            }
            spent += started.elapsed();
            let used = usage.read();
            client.add(used.client);
            if let Some(of_server) = used.server {
                server.get_or_insert_default().add(of_server);
            }
        }

        Ok(Measured {
            tally: self.workers.tally.take(),
            seconds: spent.as_secs_f64(),
            client,
            server,
        })
    }
}
