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
//! The modules are layers. Each uses only those below it, and `make check` holds them to the order of this table.
//!
//! | Layer | Job |
//! |---|---|
//! | [`local`] | Runs pipes in a process without Kubernetes |
//! | `worker` | Takes leases, and decides which pipes and shards run here |
//! | `preview` | Tries a pipe without an effect |
//! | `wiring` | Connects to a real server and real targets |
//! | `pipe` | Runs one pipe, and starts it again after an error |
//! | `replay` | Lists dead letters and discarded records, and sends them again |
//! | `read` | Reads a shard |
//! | `mirror` | Reads and watches a source on another server |
//! | `deliver` | Checks, batches, sends and retries |
//! | `run` | Holds what the tasks of a running pipe share |
//! | `progress` | Confirms finished records, by storing positions |
//! | `tasks` | Starts and stops the tasks of a run |
//! | `status` | Keeps what users see |
//! | `dead_letters` | Writes and reads dead letters in a stream or a bucket |
//! | `state` | Defines and stores the entries of pipes on the server |
//! | `model` | Decides, without input or output |
//! | `configured` | Joins a manifest with its Secrets |
//! | `memory` | Shares the memory of the process among the pipes |
//!
//! Everything outside is behind the traits `Services` and `StateStore`, so that `simulation` can run the rest unchanged.
//!
//! **Invariants:** a position is stored only after the target has all records up to it, or they are dead-lettered or
//! remembered as discarded. That happens only if the manifest or a user says so. A pipe reads the stream through the public API, as any consumer.

mod configured;
mod dead_letters;
mod deliver;
pub mod local;
mod memory;
mod mirror;
mod model;
mod pipe;
mod preview;
mod progress;
mod read;
mod replay;
mod run;
#[cfg(test)]
mod simulation;
mod state;
mod status;
mod tasks;
mod wiring;
mod worker;

pub use anabranch_pipes_targets::{
    Connections, Environment, FunctionHost, FunctionScaler, FunctionSettings, Runtimes,
    SourceClient, http_client, source_problem,
};

pub use self::configured::ConfiguredPipe;
pub use self::memory::memory_limit;
pub use self::model::health::{PipeHealth, PipePhase};
pub use self::preview::{Preview, PreviewError, PreviewedRecord, preview};
pub use self::state::pipe_state::{DeleteError, PipeState};
pub use self::status::report::{PipeReport, PipeRole};
pub use self::worker::{Reports, Worker, WorkerSettings};
