//! Serves shards: ordered appends that are acknowledged when durable, and reads.
//!
//! This crate knows no streams, routing or API requests. [`anabranch_raft`] replicates the log entries and makes them durable.
//!
//! | Type | Job |
//! |---|---|
//! | [`ShardHandle`] | Appends to one shard and reads from it. |
//! | [`ShardRegistry`] | The set of open shards. It creates a handle at the first use of a shard. |
//! | [`ServedShards`], [`LocalLogs`] | The clients for callers in this process. The first adds per-shard limits and metrics. |
//! | [`ShardServer`] | The gRPC service of a shard pod. |
//! | [`PodBudget`], [`Faults`] | What all shards share: memory under overload, and the known faults of the disk. |
//! | [`Elections`], [`Sweeper`], [`Scrubber`], [`StartCheck`] | Background work on all shards. |
//! | [`Tier`], [`Tiering`], [`ArchivedShards`], [`upload_tail`] | Tiered storage, archived shards and backup. |
//!
//! ```text
//!  append ─► admission ─► Actor: queue ─► Batcher ─► Group ─► … ─► Actor: reply
//!  read   ─► locate ─► tail in memory | log on disk | bucket ─► ReadBatch
//! ```

mod actor;
mod admission;
mod agreements;
mod archive_copy;
mod archived_shards;
mod archives;
mod background;
mod backup_tail;
mod batcher;
mod call_lookups;
mod catalog_copy;
mod elections;
mod error;
mod event;
mod expiry;
mod faults;
mod handle;
mod in_flight_dedup;
mod limits;
mod load_histories;
mod load_meters;
mod load_recorder;
mod load_sketches;
mod local_logs;
mod local_shards;
mod locate;
mod metrics;
mod pod_budget;
mod problems;
mod read;
mod registry;
mod reply;
mod restart_backoff;
mod retention;
mod retention_rules;
mod scrub;
mod server;
mod shard_manifest;
mod shared;
mod slots;
mod start_check;
mod state_host;
mod store_metrics;
mod throttles;
mod tier;
mod token_expiry;
mod trim;

#[cfg(test)]
mod append_many_test;
#[cfg(test)]
mod call_lookups_test;
#[cfg(test)]
mod creation_test;
#[cfg(test)]
mod divergence_test;
#[cfg(test)]
mod failover_test;
#[cfg(test)]
mod failure_test;
#[cfg(test)]
mod freshness_test;
#[cfg(test)]
mod gateway_reports_test;
#[cfg(test)]
#[path = "../../store/tests/golden_file.rs"]
mod golden_file;
#[cfg(test)]
mod handle_test;
#[cfg(test)]
mod leader_transfer_test;
#[cfg(test)]
mod load_reports_test;
#[cfg(test)]
mod model_test;
#[cfg(test)]
mod problems_test;
#[cfg(test)]
mod progress_test;
#[cfg(test)]
mod read_index_test;
#[cfg(test)]
mod repair_test;
#[cfg(test)]
mod replica_selector_test;
#[cfg(test)]
mod replicated_test;
#[cfg(test)]
mod rocks_test;
#[cfg(test)]
mod serving_test;
#[cfg(test)]
mod slots_test;

pub use archive_copy::{ArchiveCopy, StoredArchive};
pub use archived_shards::{ArchivedShards, ListedArchive};
pub use archives::ArchiveCleanup;
pub use backup_tail::upload_tail;
pub use catalog_copy::CatalogCopy;
pub use elections::Elections;
pub use error::ControlError;
pub use faults::Faults;
pub use handle::{ShardHandle, Tail};
pub use limits::ShardLimits;
pub use load_recorder::record_load_history;
pub use local_logs::LocalLogs;
pub use local_shards::ServedShards;
pub use metrics::ShardMetrics;
pub use pod_budget::PodBudget;
pub use registry::{ShardRegistry, StoredShard};
pub use retention::{RetentionTarget, Sweeper};
pub use retention_rules::RetentionRules;
pub use scrub::{Scrubbed, Scrubber};
pub use server::{ArchiveServer, ShardServer};
pub use shard_manifest::ShardManifest;
pub use start_check::StartCheck;
pub use state_host::StateHost;
pub use store_metrics::StoreMetrics;
pub use throttles::Throttles;
pub use tier::{BucketMismatch, Round, ServedFrom, Tier, TierSettings, TierTarget, Tiering};
pub use token_expiry::expire_tokens;
pub use trim::Trimmed;
