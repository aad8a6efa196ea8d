//! Writes restore points to a bucket, deletes what none of them needs, and reads them for a restore.
//!
//! # Terms
//!
//! * An **installation** is a single server or a cluster. It owns a prefix of a bucket through a **claim**. Each restore makes a
//!   claim of the next **generation**, which stops the earlier owner.
//! * In each **round**, the owner writes a **restore point**: the catalog, and the **span** of log entries that each shard had.
//! * The entries are in two kinds of object. A **chunk** has consecutive entries of one shard, and tiered storage writes it. A
//!   **tail** has the newest entries of many shards, and a round writes it so that the point need not wait for chunks.
//!
//! # Where to start
//!
//! [`Backup`] runs the rounds. Beside them, `checker` looks for lost objects, `key_check` for lost encryption keys, and `collector`
//! deletes garbage. [`restore`] has the steps of a restore, and an [`Inventory`] tells which objects a point needs.
//!
//! # Objects
//!
//! ```text
//! owners/CLAIM                      an installation that has written to the prefix
//! points/CLAIM/ROUND-TIME           a restore point: a catalog, and the end of each shard
//! catalogs/GENERATION/ROUND-RANDOM  streams, manifests and encrypted secrets
//! tails/GENERATION/ROUND-POD-RANDOM entries of many shards that no chunk has yet
//! deletions/GENERATION/ROUND-RANDOM shards that have expired or were deleted, or that a restore has lost
//! holds/GENERATION/TIME-POINT       a copy of a point that a restore reads: the owner deletes nothing meanwhile
//! ```
//!
//! This crate knows neither Raft nor Kubernetes: a single server and the operator each implement [`Installation`].
//!
//! **Invariants:** a point is written after everything that it names. An error never deletes anything, and neither does the absence
//! of a shard from a running catalog.

mod activity;
mod chain;
mod checker;
mod chunk_listing;
mod collector;
mod error;
mod findings;
#[cfg(test)]
#[allow(dead_code, reason = "compressed bytes may change")]
#[path = "../../store/tests/golden_file.rs"]
mod golden_file;
mod holds;
mod inline_credentials;
mod installation;
mod inventory;
mod key_check;
mod key_removal;
mod key_use;
mod loaded_point;
mod lost_shards;
mod metrics;
#[cfg(test)]
mod model_test;
mod objects;
mod owner_watch;
pub mod owners;
pub mod restore;
mod rounds;
mod secrets;
mod tail_blocks;
mod tail_reads;
mod tail_watch;
mod tails;
mod verify;

pub use activity::Activity;
pub use anabranch_domain::backup::Claim;
pub use error::BackupError;
pub use installation::{Installation, Resources};
pub use inventory::{Gap, Inventory};
pub use metrics::BackupMetrics;
pub use objects::{POINTS, list_points, list_points_after, newest_point, read_point};
pub use owner_watch::OwnerWatch;
pub use rounds::{Backup, BackupOptions};
pub use secrets::{InvalidRecoveryKey, RecoveryKey, Secrets};
pub use tails::TailWriter;

/// The number of concurrent requests for listings and small objects.
const CONCURRENT_REQUESTS: usize = 32;
/// The number of concurrent requests for chunks and tails, which have up to 32 MiB.
const CONCURRENT_TRANSFERS: usize = 4;
