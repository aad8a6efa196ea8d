//! `anabranch-bench`: a load generator for any Kinesis endpoint.
//!
//! The generator must not become the bottleneck. It encodes and signs request bodies in advance, searches responses
//! instead of parsing them, and drives hundreds of connections with one thread. The report contains the CPU time of the
//! generator. Every producer and consumer waits for a response before its next request (closed loop), so latencies are
//! those of a real client.

// clap prints these doc comments as `--help`, and a terminal does not render backticks.
#![allow(clippy::doc_markdown)]

mod call_schedule;
mod calls;
mod consumers;
mod disk;
mod fixture;
mod get_records;
mod histogram;
mod http1;
mod idle;
mod payload;
mod process;
mod put;
mod queue;
mod record_queue;
mod report;
mod request;
mod response;
mod subscribe;
mod update_item;
mod window;

use std::process::ExitCode;
use std::time::Duration;

use anabranch_client::Scheme;
use anabranch_client::command::{
    ClientArgs, Failure, Outcome, Output, OutputArgs, parse_bytes, parse_duration, print_json,
    print_line,
};
use clap::{Args, Parser, Subcommand};

use crate::report::Report;
use crate::request::Target;

/// Measure throughput, latencies and errors of a Kinesis endpoint under load
///
/// Each workload creates its own stream and deletes it at the end. A server that enforces the AWS limits reaches them
/// first: to measure its capacity, start it with `anabranch standalone --no-limits`.
#[derive(Debug, Parser)]
#[command(version, propagate_version = true, after_long_help = EXAMPLES, max_term_width = 110)]
struct Cli {
    #[command(subcommand)]
    workload: Workload,
}

const EXAMPLES: &str = "\
Examples:
  anabranch-bench put-records                          4 producers, 500 records of 1 KiB per call, 10 s
  anabranch-bench put-record --producers 32 --codec cbor
  anabranch-bench put-records --rate 20000             20,000 records per second, even if the server is slower
  anabranch-bench put-records --consumers poll         with a consumer for each shard, and their lag
  anabranch-bench get-records --fill 256MiB            4 consumers read 256 MiB repeatedly
  anabranch-bench subscribe --consumers 20             latency from put to delivery with enhanced fan-out
  anabranch-bench queue --workers 32                   receive and acknowledge the records of a queue
  anabranch-bench update-item --clients 32             conditional updates of lease tables
  anabranch-bench disk --dir /var/lib/anabranch        performance of the disk itself
  anabranch-bench put-records --endpoint-url http://127.0.0.1:4566 --output json";

#[derive(Debug, Subcommand)]
enum Workload {
    PutRecords(put::PutRecordsArgs),
    PutRecord(put::PutRecordArgs),
    GetRecords(get_records::GetRecordsArgs),
    Subscribe(subscribe::SubscribeArgs),
    Queue(queue::QueueArgs),
    UpdateItem(update_item::UpdateItemArgs),
    Idle(idle::IdleArgs),
    Disk(disk::DiskArgs),
}

/// Arguments of all workloads against an endpoint.
#[derive(Debug, Args)]
struct RunArgs {
    /// Duration of the measurement
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    duration: Duration,

    /// Duration of the load before the measurement
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = parse_duration)]
    warmup: Duration,

    /// Data size of a record
    #[arg(long, value_name = "SIZE", default_value = "1KiB", value_parser = parse_bytes)]
    record_size: u64,

    /// Name of the stream. One that exists gets the records of the run, and is not deleted [default: a new stream]
    #[arg(long, value_name = "NAME")]
    stream: Option<String>,

    /// Number of open shards
    #[arg(long, value_name = "COUNT", default_value_t = 4)]
    shards: i32,

    /// Do not delete the stream at the end
    #[arg(long)]
    keep: bool,

    /// Set if the stream existed before the run.
    #[arg(skip)]
    has_found_stream: std::sync::OnceLock<()>,

    /// Number of generator threads; one is enough to saturate most servers
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    threads: usize,

    /// Process ID of a server on this machine, to report its CPU time and memory
    #[arg(long, value_name = "PID")]
    server_pid: Option<u32>,

    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

impl RunArgs {
    fn target(&self) -> Result<Target, Failure> {
        let endpoint = self.client.endpoint()?;
        if endpoint.scheme() != Scheme::Http {
            return Err(Failure::usage(
                "the generator supports only http:// endpoints, because TLS would add its own CPU time to the measurement",
            ));
        }
        Ok(Target {
            endpoint,
            signer: self.client.signer()?,
            codec: self.client.codec.into(),
        })
    }

    fn stream_name(&self) -> String {
        self.stream
            .clone()
            .unwrap_or_else(|| format!("bench-{}", std::process::id()))
    }

    /// Prints the report. Errors in the run result in exit code 3.
    fn print(&self, report: &Report) -> Result<Outcome, Failure> {
        match self.output.output {
            Output::Json => print_json(&report.as_json())?,
            Output::Text => print_line(report.as_text().trim_end())?,
        }
        Ok(if report.has_errors() {
            Outcome::Partly
        } else {
            Outcome::Done
        })
    }
}

fn main() -> ExitCode {
    // After it has freed a large block, glibc keeps freed memory, as a JVM does. Otherwise each decoded response faults in new pages.
    drop(std::hint::black_box(Vec::<u8>::with_capacity(31 << 20)));
    let outcome = match Cli::parse().workload {
        Workload::PutRecords(args) => put::put_records(args),
        Workload::PutRecord(args) => put::put_record(&args),
        Workload::GetRecords(args) => get_records::run(&args),
        Workload::Subscribe(args) => subscribe::run(&args),
        Workload::Queue(args) => queue::run(&args),
        Workload::UpdateItem(args) => update_item::run(&args),
        Workload::Idle(args) => idle::run(&args),
        Workload::Disk(args) => disk::run(&args),
    };
    match outcome {
        Ok(outcome) => outcome.exit_code(),
        Err(failure) => failure.report(),
    }
}
