//! A small Kinesis client for command-line tools and tests.
//!
//! The client uses only the public Kinesis API, so it works with AWS, anabranch and other compatible servers. Requests
//! and responses are the structs of `anabranch_wire::shapes`, encoded as JSON or CBOR.
//!
//! | Type or function | Purpose |
//! |---|---|
//! | [`command::ClientArgs`] | Endpoint, region and credentials from flags and environment; creates a [`Kinesis`] |
//! | [`Kinesis`] | Calls any operation: `kinesis.call(Action::ListStreams, &input)` |
//! | [`list_shards`], [`stream_summary`], [`wait_until_active`] | Common queries about a stream |
//! | [`Position`] | Where reading starts: `LATEST`, `TRIM_HORIZON`, a time or a sequence number |
//! | [`StreamReader`] | Reads a whole stream through splits and merges, by polling or enhanced fan-out |
//! | [`ShardReader`], [`ReadOrder`] | The same for each shard on its own, for programs that process shards in parallel |
//! | [`ShardSubscriber`] | One shard through enhanced fan-out, for programs that limit their memory |
//! | [`Subscription`] | The events of a `SubscribeToShard` call (enhanced fan-out) |
//!
//! # Read a stream through splits and merges
//!
//! A stream is a set of shards. A split or merge closes its parent shards and opens child shards, which receive all
//! later records. [`StreamReader`] follows them, and returns the records of each partition key in order. This program
//! prints all records of a stream and then waits for new ones:
//!
//! ```no_run
//! use std::sync::Arc;
//! use std::time::Duration;
//!
//! use anabranch_client::command::{ClientArgs, Failure, Outcome, block_on};
//! use anabranch_client::{Position, ReadOptions, StreamEvent, StreamReader, list_shards};
//! use clap::Parser;
//!
//! #[derive(Parser)]
//! struct Cli {
//!     stream: String,
//!     #[command(flatten)]
//!     client: ClientArgs,
//! }
//!
//! async fn read(cli: Cli) -> Result<Outcome, Failure> {
//!     let kinesis = Arc::new(cli.client.connect()?);
//!     let shards = list_shards(&kinesis, &cli.stream).await?;
//!     let options = ReadOptions {
//!         stream: cli.stream,
//!         from: Position::TrimHorizon,
//!         follow: true,
//!         poll_interval: Duration::from_millis(250),
//!         consumer_arn: None,
//!     };
//!     let mut reader = StreamReader::start(kinesis, options, &shards);
//!     while let Some(event) = reader.next().await? {
//!         if let StreamEvent::Records { shard, records } = event {
//!             for record in records {
//!                 println!("{shard} {} {} bytes", record.sequence_number, record.data.len());
//!             }
//!         }
//!     }
//!     Ok(Outcome::Done)
//! }
//!
//! fn main() -> std::process::ExitCode {
//!     match block_on(read(Cli::parse())) {
//!         Ok(outcome) => outcome.exit_code(),
//!         Err(failure) => failure.report(),
//!     }
//! }
//! ```
//!
//! To resume a shard after a restart, store its last sequence number and start at [`Position::After`].
//!
//! # Retries
//!
//! [`Kinesis::call`] retries throttled calls, and also retries reads after server errors and lost connections. It never
//! repeats a write that may already have taken effect, so it cannot write a record twice. [`Kinesis::call_once`] does
//! not retry. [`CallError::is_throttling`] and [`CallError::is_transient`] classify the remaining errors.

mod address;
mod call_error;
pub mod command;
mod connection;
mod connector;
mod consumer;
mod credentials;
mod endpoint;
mod format;
mod hint;
mod kinesis;
mod lineage;
pub mod link_local;
mod page;
mod position;
mod route;
mod server_clock;
mod stream_reader;
mod streams;
mod subscription;
mod trust;

pub use address::StreamAddress;
pub use call_error::CallError;
pub use consumer::RegisteredConsumer;
pub use credentials::{Credentials, NoCredentials};
pub use endpoint::{Endpoint, InvalidEndpoint, Scheme};
pub use format::{FormatError, FormatQuery};
pub use kinesis::{KeyOrder, Kinesis, Operation, PendingResponse};
pub use lineage::{ReadOrder, is_open, lineage_tree};
pub use page::read_page;
pub use position::{POSITION_FORMATS, Position, rfc3339, timestamp};
pub use route::Route;
pub use server_clock::ServerTime;
pub use stream_reader::{
    CATCH_UP_INTERVAL, ReadOptions, ReadProgress, ReadStep, ReadTiming, ShardEvent, ShardReader,
    ShardSubscriber, StreamEvent, StreamReader, StreamStart, select_shards,
};
pub use streams::{STATUS_POLL_INTERVAL, list_shards, stream_summary, wait_until_active};
pub use subscription::{Subscription, SubscriptionEnd};
pub use trust::{TrustError, server_verifier, tls_config};
