//! Pipes: read a stream, and send its records to a function, a database or another target.
//!
//! | Part | Purpose |
//! |---|---|
//! | [`Worker`] | Runs the pipes of a group, together with other workers |
//! | [`FunctionHost`] | Calls a function for AWS Lambda |
//! | [`PipeState`] | Leases and positions, in the replicated state of the server |
//! | [`preview`] | What a pipe would do with the first records |
//! | [`PipeReport`] | What a pipe does and what is wrong |
//!
//! **Invariants:** a position is stored only after the target has all records up to it, or they are dead-lettered. A record is
//! dead-lettered or discarded only if the manifest says so. A pipe reads the stream through the public API, as any consumer.

#![allow(
    unexpected_cfgs,
    reason = "a macro of typetag names a system that the compiler does not know"
)]

mod assignment;
mod batch;
mod configured;
mod connection;
mod dead_letters;
mod decode;
mod engine;
mod environment;
mod files;
mod filter;
mod former;
mod function;
#[cfg(test)]
mod fuzz_test;
mod json;
mod mapping;
mod preview;
mod replay;
mod report;
mod retry;
mod spread;
mod state;
mod stored;
mod targets;

pub use configured::ConfiguredPipe;
pub use connection::Connections;
pub use engine::{Reports, Worker, WorkerSettings};
pub use environment::{Environment, http_client};
pub use function::{FunctionHost, FunctionScaler, FunctionSettings, Runtimes};
pub use preview::{Preview, PreviewedRecord, preview};
pub use replay::{Replayed, replay, replay_to_pipe, start_of_replay};
pub use report::{PipeHealth, PipePhase, PipeReport, PipeRole};
pub use state::{DeleteError, PipeState};
pub use stored::ReplayResult;
