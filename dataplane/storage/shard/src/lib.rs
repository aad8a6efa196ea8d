//! Serves shards: ordered appends that are acknowledged when durable, and reads.
//!
//! This crate knows no streams, routing or API requests. [`anabranch_raft`] owns the replicas: it batches appends, replicates them and makes them durable.
//!
//! | Folder | Job |
//! |---|---|
//! | `handle`, `read` | A [`ShardHandle`] appends to one shard and reads from it. |
//! | `pod` | What all shards share: the [`ShardRegistry`] of handles, the [`PodBudget`] of memory, and [`Elections`]. |
//! | `local` | [`ServedShards`] and [`LocalLogs`] are the clients for callers in this process. |
//! | `server` | [`ShardServer`] is the gRPC service of a shard pod. |
//! | `retention` | The [`Sweeper`] trims expired entries. |
//! | `health` | The [`Scrubber`] and the [`StartCheck`] look for damage, and [`Faults`] remembers it. |
//! | `tier`, `archive` | Tiered storage, backup, and shards that exist only in the bucket. |
//! | `volume` | What a volume stores beside the logs. |
//! | `load`, `metrics` | Measurements for the autoscaler and for Prometheus. |
//!
//! ```text
//!  append ─► ServedShards ─► the loop of the replica
//!  read   ─► locate ─► tail in memory | log on disk | bucket ─► ReadBatch
//! ```

mod archive;
mod handle;
mod health;
mod load;
mod local;
mod metrics;
mod pod;
mod read;
mod retention;
mod server;
mod tier;
mod volume;

#[cfg(test)]
#[path = "../../store/tests/golden_file.rs"]
mod golden_file;
#[cfg(test)]
mod tests;

pub use anabranch_raft::{ControlError, ShardLimits};
pub use archive::cleanup::ArchiveCleanup;
pub use archive::copy::{ArchiveCopy, StoredArchive};
pub use archive::shards::{ArchivedShards, ListedArchive};
pub use handle::{ShardHandle, Tail};
pub use health::faults::Faults;
pub use health::scrub::{Scrubbed, Scrubber};
pub use health::start_check::StartCheck;
pub use load::recorder::record_load_history;
pub use local::logs::LocalLogs;
pub use local::shards::ServedShards;
pub use local::throttles::Throttles;
pub use metrics::ShardMetrics;
pub use metrics::store::StoreMetrics;
pub use pod::budget::PodBudget;
pub use pod::elections::Elections;
pub use pod::registry::{ShardRegistry, StoredShard};
pub use pod::token_expiry::expire_tokens;
pub use retention::erasure::erase_purged;
pub use retention::rules::RetentionRules;
pub use retention::trim::Trimmed;
pub use retention::{RetentionTarget, Sweeper};
pub use server::ShardServer;
pub use server::state_host::StateHost;
pub use tier::backup_tail::upload_tail;
pub use tier::{BucketMismatch, Round, ServedFrom, Tier, TierSettings, TierTarget, Tiering};
pub use volume::catalog_copy::CatalogCopy;
pub use volume::shard_manifest::ShardManifest;
pub use volume::space_watch::SpaceWatch;
