//! Serves shards: ordered appends that are acknowledged when durable, and reads.
//!
//! [`ShardRegistry`] returns a [`ShardHandle`] for each shard of this process. Knows no streams, routing or requests.
//! [`anabranch_raft`] replicates the log entries and makes them durable.
//!
//! ```text
//!  append ─► admission ─► Actor: queue ─► Batcher ─► Group ─► … ─► Actor: reply
//!  read   ─► locate ─► tail in memory | log on disk | bucket ─► ReadBatch
//! ```

mod actor;
mod admission;
mod agreements;
mod archive_copy;
mod archives;
mod backoff;
mod backup_tail;
mod batch_window;
mod batcher;
mod call_lookups;
mod catalog_copy;
mod client;
mod error;
mod event;
mod expiry;
mod faults;
mod handle;
mod in_flight_dedup;
mod limits;
mod load_histories;
mod load_meters;
mod load_sketches;
mod local_appends;
mod local_shards;
mod locate;
mod metrics;
mod pod_budget;
mod read;
mod registry;
mod registry_logs;
mod reply;
mod retention;
mod scrape;
mod scrub;
mod server;
mod shard_manifest;
mod slots;
mod start_check;
mod state_host;
mod store_metrics;
mod stored_replicas;
mod tail;
mod throttles;
mod tier;
mod trim;
mod tuning;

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
pub use archives::ListedArchive;
pub use backup_tail::upload_tail;
pub use catalog_copy::CatalogCopy;
pub use error::ControlError;
pub use handle::ShardHandle;
pub use limits::ShardLimits;
pub use load_histories::record_load_history;
pub use local_shards::ServedShards;
pub use metrics::ShardMetrics;
pub use pod_budget::{PodBudget, expire_tokens};
pub use registry::ShardRegistry;
pub use retention::{RetentionTarget, Sweeper};
pub use scrub::{Scrubbed, Scrubber};
pub use server::{ArchiveServer, ShardServer};
pub use shard_manifest::ShardManifest;
pub use state_host::StateHost;
pub use store_metrics::StoreMetrics;
pub use tail::Tail;
pub use throttles::Throttles;
pub use tier::{BucketMismatch, Round, ServedFrom, Tier, TierSettings, TierTarget};
pub use trim::Trimmed;
