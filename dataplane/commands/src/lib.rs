//! The client commands of the `anabranch` binary. Each has a module with its arguments and a function `run`.
//!
//! Most commands use only the Kinesis API, so they work with AWS and every compatible server. `status`, `consumers`, `records`,
//! `pipe` and the commands for manifests are the exceptions: AWS has no such operations.

// clap prints the doc comments of arguments as `--help`, and a terminal does not render backticks.
#![allow(clippy::doc_markdown)]

mod admin;
pub mod bench;
mod blocking;
pub mod channels;
pub mod completions;
mod confirmation;
pub mod consumers;
mod documents;
pub mod failover;
pub mod faults;
pub mod get;
pub mod kubectl;
pub mod manifests;
mod objects;
pub mod pipe;
pub mod put;
pub mod queue;
mod range;
mod record;
pub mod records;
pub mod reshard;
mod server_time;
pub mod shards;
pub mod status;
mod stream_format;
pub mod streams;
pub mod support_bundle;
mod table;
pub mod tail;
