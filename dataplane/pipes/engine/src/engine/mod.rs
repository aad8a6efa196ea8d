//! Runs pipes. ADRs 21 and 23 have the reasons.
//!
//! ```text
//! Worker ─► PipeTask ─► Shards ─► ShardTask ─► Route ─► [Lane ─► transform] ─► Feeder ─► Lane ─► Target
//! leases,   opens,      splits,   reads        decodes,                        checks    batches, retries,
//! layouts   restarts    merges                 filters                                   dead-letters
//! ```
//!
//! A shard has one lane for each parallel batch. With a file target, all shards of a worker feed the same lane.
//!
//! The decisions are pure: `assignment` (leases), `spread` (layouts), `shard_order`, `batcher` (batches, plans and windows),
//! `retry`, `progress` and `ledger`.
//! Everything outside is behind [`services::Services`] and `StateStore`, so that `simulation` can run the rest unchanged.

mod batcher;
mod budget;
mod expiry;
mod feeder;
pub(crate) mod intake;
mod journal;
mod lane;
mod ledger;
mod pipe_task;
mod progress;
mod queue;
mod replay_state;
mod replay_task;
mod replay_window;
mod replays;
mod route;
mod run;
mod services;
mod shard_order;
mod shard_task;
mod shards;
#[cfg(test)]
mod simulation;
mod worker;

pub(crate) use pipe_task::parse_start;
pub use worker::{Reports, Worker, WorkerSettings};
