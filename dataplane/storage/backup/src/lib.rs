//! Writes restore points to a bucket, deletes what none of them needs, and reads them for a restore.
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
//! It knows neither Raft nor Kubernetes: a single server and the operator each implement [`Installation`].
//!
//! **Invariants:** a point is written after everything that it names. An error never deletes anything, and neither does the absence
//! of a shard from a running catalog.

mod activity;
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
mod key_check;
mod key_removal;
mod lost_shards;
mod metrics;
#[cfg(test)]
mod model_test;
mod objects;
pub mod owners;
pub mod restore;
mod rewinds;
mod rounds;
mod secrets;
mod survey;
mod tail_reads;
mod tail_watch;
mod tails;
mod verify;

pub use activity::Activity;
pub use anabranch_domain::backup::Claim;
pub use error::BackupError;
pub use installation::{Installation, Resources};
pub use metrics::BackupMetrics;
pub use objects::{POINTS, list_points, list_points_after, newest_point, read_point};
pub use rounds::{Backup, BackupOptions};
pub use secrets::{InvalidRecoveryKey, RecoveryKey, Secrets};
pub use survey::{Gap, Survey};
pub use tails::TailWriter;

/// Requests to the bucket at a time, for listings and small objects.
const CONCURRENT_REQUESTS: usize = 32;
/// The same for chunks and tails, which have up to 32 MiB.
const CONCURRENT_TRANSFERS: usize = 4;
