//! Runs pipes. ADR 21 has the reasons.
//!
//! ```text
//! Worker ─► PipeTask ─► ShardTask ─► Route ─► [Lane ─► transform] ─► Feeder ─► Lane ─► Target
//! leases    splits,     reads        decodes,                        checks    batches, retries,
//!           merges                   filters                                   dead-letters
//! ```
//!
//! A shard has one lane for each parallel batch. With a file target, all shards feed the same lane.
//!
//! The decisions are pure: `assignment` (leases), `batcher` (batches, plans and windows), `retry`, `progress` and `ledger`.
//! Everything outside is behind [`services::Services`] and `StateStore`, so that `simulation` can run the rest unchanged.

mod batcher;
mod budget;
mod feeder;
pub(crate) mod intake;
mod journal;
mod lane;
mod ledger;
mod pipe_task;
mod progress;
mod queue;
mod replay_task;
mod route;
mod run;
mod services;
mod shard_task;
#[cfg(test)]
mod simulation;
mod worker;

pub(crate) use pipe_task::parse_start;
pub use worker::{Reports, Worker, WorkerSettings};
