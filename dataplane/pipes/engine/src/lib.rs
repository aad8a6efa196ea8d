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
//! | Folder | Topic |
//! |---|---|
//! | `worker` | Which worker runs what: leases and layouts |
//! | `pipe` | One run of a pipe |
//! | `flow` | The path of a record |
//! | `progress` | What a pipe stores |
//! | `failed` | Dead letters, discarded records and their replay |
//! | `mirror` | Pipes that read a stream elsewhere |
//! | [`local`] | Pipes in a process without Kubernetes |
//! | `memory` | The limit of the process, and the budgets of pipes |
//! | `status` | What users see |
//!
//! The decisions are pure: `assignment`, `spread`, `shard_order`, `batcher`, `retry` and `ledger`. Everything outside is
//! behind the traits `Services` and `StateStore`, so that `simulation` can run the rest unchanged.
//!
//! **Invariants:** a position is stored only after the target has all records up to it, or they are dead-lettered or
//! remembered as discarded. That happens only if the manifest or a user says so. A pipe reads the stream through the public API, as any consumer.

mod failed;
mod flow;
pub mod local;
mod memory;
mod mirror;
mod pipe;
mod progress;
mod services;
#[cfg(test)]
mod simulation;
mod status;
mod worker;

pub use anabranch_pipes_targets::{
    Connections, Environment, FunctionHost, FunctionScaler, FunctionSettings, Runtimes,
    SourceClient, http_client, source_problem,
};

pub use self::failed::replay::{FinishedReplay, Replayed, replay, replay_to_pipe, start_of_replay};
pub use self::memory::memory_limit;
pub use self::pipe::configured::ConfiguredPipe;
pub use self::progress::state::{DeleteError, PipeState};
pub use self::progress::stored::ReplayResult;
pub use self::status::health::{PipeHealth, PipePhase};
pub use self::status::preview::{Preview, PreviewedRecord, preview};
pub use self::status::report::{PipeReport, PipeRole};
pub use self::worker::{Reports, Worker, WorkerSettings};
