//! Client interface to shards, independent of where they are served.
//!
//! Owns the boundary between request handling and record storage: [`ShardClient`] for records, [`StateClient`] for
//! replicated state, [`ShardLogs`] for the lifecycle of the logs.
//!
//! ```text
//! routing, GetRecords, fan-out ─► ShardClient ─► ServedShards ─► shard            (this process)
//!                                            └─► RemoteShards ═gRPC═► ShardServer ─► ServedShards   (a shard pod)
//! ```

mod addresses;
pub mod append_messages;
mod appends;
mod archived_shards;
pub mod backup_messages;
pub mod calls;
mod client;
mod cluster_health;
mod creation;
mod error;
mod key_file;
mod key_rotation;
mod known_addresses;
pub mod load_reports;
pub mod messages;
mod pod_commands;
mod pod_window;
mod position;
mod problems;
pub mod proto;
mod put;
mod read_batch;
mod record;
mod redirects;
mod remote;
mod remote_appends;
mod remote_backup;
mod remote_client;
mod remote_commands;
mod remote_health;
mod remote_levels;
mod remote_loads;
mod remote_logs;
mod remote_state;
mod replica_selector;
mod responses;
mod results;
mod shard_logs;
mod shard_ref;
mod single_commands;
mod state;
mod stored_logs;
mod tuning;

pub use addresses::PodAddresses;
pub use archived_shards::{ArchivedShard, with_serving_pods};
pub use calls::{CallAttempt, CallPart};
pub use client::{AppendResult, Attempt, Freshness, Reader, ShardClient, ShardTraffic};
pub use cluster_health::ClusterHealth;
pub use error::{AppendError, ReadError, Retry};
pub use key_file::KeyFile;
pub use key_rotation::KeyRotation;
pub use known_addresses::KnownAddresses;
pub use messages::{Malformed, refused};
pub use position::{ReadFrom, ReadLimits, Resume};
pub use problems::ServerProblem;
pub use put::{KeyedRecord, Put, PutPart};
pub use read_batch::{ReadBatch, StoredRecord};
pub use record::Append;
pub use remote::RemoteShards;
pub use remote_backup::PodBucket;
pub use remote_health::PodAnswer;
pub use remote_logs::Disk;
pub use replica_selector::ReplicaSelector;
pub use results::{Appended, ShardSummary, Unread};
pub use shard_logs::{LogsError, ShardLogs, ShardTarget};
pub use shard_ref::{OwnedShardRef, ShardRef};
pub use state::{StateClient, StateError, StateRequest, StateResponse};
pub use stored_logs::{CatalogEntry, Closing, StoredLog, StoredLogs, VolumeError};
pub use tuning::ShardTuning;
