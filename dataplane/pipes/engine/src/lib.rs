//! The engine of pipes: reads streams, and delivers their records to a function, a database or another target.
//!
//! ```text
//! Worker ─► PipeTask ─► Shards ─► ShardTask ─► Route ─► [Lane ─► transform] ─► Feeder ─► Lane ─► Target
//! leases,   opens,      splits,   reads        decodes,                        checks    batches, retries,
//! layouts   restarts    merges                 filters                                   dead-letters
//! ```
//!
//! A *lane* sends one batch at a time. A shard has one lane for each parallel batch. With a file target, all shards of a worker feed
//! the same lane. `anabranch-pipes-records` defines batches and the trait of a target, and `anabranch-pipes-targets` has the
//! targets. ADRs 21 and 23 have the reasons for the design.
//!
//! | Topic | Modules |
//! |---|---|
//! | Which worker runs what | `worker`, `assignment` (leases), `spread` (layouts) |
//! | One run of a pipe | `pipe_task`, `open`, `run`, `tasks`, `shards`, `shard_order`, `expiry` |
//! | The path of a record | `shard_task`, `intake`, `route`, `feeder`, `queue`, `batcher`, `lane`, `retry`, `blame` |
//! | Stored progress | `progress`, `ledger`, `journal`, `stored`, `state` |
//! | Failed records | `dead_letters`, `replay` (the command), `replays` (the worker), `listing` |
//! | Mirrors, which read a stream elsewhere | `mirror`, `source_reader`, `resent`, `witnesses`, `own_stream` |
//! | Pipes in a process without Kubernetes | [`local`] |
//! | Memory | `budget`, [`memory_limit`] |
//! | What users see | `report`, `health`, `preview` |
//!
//! The decisions are pure: `assignment`, `spread`, `shard_order`, `batcher`, `retry`, `progress` and `ledger`. Everything outside is
//! behind the traits `Services` and `StateStore`, so that `simulation` can run the rest unchanged.
//!
//! **Invariants:** a position is stored only after the target has all records up to it, or they are dead-lettered. A record is
//! dead-lettered or discarded only if the manifest says so. A pipe reads the stream through the public API, as any consumer.

mod assignment;
mod batcher;
mod blame;
mod budget;
mod configured;
mod dead_letters;
mod expiry;
mod feeder;
mod health;
mod intake;
mod journal;
mod lane;
mod ledger;
mod listing;
pub mod local;
pub mod memory_limit;
mod mirror;
mod open;
mod own_stream;
mod pipe_task;
mod preview;
mod progress;
mod queue;
mod replay;
mod replays;
mod report;
mod resent;
mod retry;
mod route;
mod run;
mod services;
mod shard_order;
mod shard_task;
mod shards;
#[cfg(test)]
mod simulation;
mod source_reader;
mod spread;
mod state;
mod stored;
mod tasks;
mod witnesses;
mod worker;

pub use anabranch_pipes_targets::{
    Connections, Environment, FunctionHost, FunctionScaler, FunctionSettings, Runtimes,
    SourceClient, http_client, source_problem,
};

pub use self::configured::ConfiguredPipe;
pub use self::health::{PipeHealth, PipePhase};
pub use self::preview::{Preview, PreviewedRecord, preview};
pub use self::replay::{FinishedReplay, Replayed, replay, replay_to_pipe, start_of_replay};
pub use self::report::{PipeReport, PipeRole};
pub use self::state::{DeleteError, PipeState};
pub use self::stored::ReplayResult;
pub use self::worker::{Reports, Worker, WorkerSettings};
