//! The interface to shards, and its implementation for shards that other pods serve.
//!
//! This crate is the boundary between request handling and record storage: [`ShardClient`] for records, [`StateClient`]
//! for replicated state, and [`ShardLogs`] for the lifecycle of the logs.
//!
//! ```text
//! routing, GetRecords, fan-out ─► ShardClient ─► ServedShards ─► shard            (this process)
//!                                            └─► RemoteShards ═gRPC═► ShardServer ─► ServedShards   (a shard pod)
//! ```
//!
//! * `interface` has the traits, and the values that cross them.
//! * `pods` has [`ShardPods`], the pool of connections to the shard pods.
//! * `relay` runs in each shard pod, and passes calls on to a pod that their caller cannot reach.
//! * `remote` has one gRPC client for each purpose, such as records, logs or health. All clients of a process share one pool.
//! * The public modules convert values to gRPC messages and back. The shard pods use them too.
//! * `key_file` and `key_rotation` provide the keys that encrypt records at rest.

pub mod append_messages;
pub mod backup_messages;
pub mod calls;
pub mod feature_level;
mod gateway_reports;
mod interface;
mod key_file;
mod key_rotation;
pub mod load_reports;
pub mod messages;
mod pods;
pub mod proto;
mod relay;
#[cfg(test)]
mod relay_test;
mod remote;

pub use gateway_reports::GatewayReports;
pub use interface::append::{Append, PackedAppend};
pub use interface::call::{CallAttempt, CallPart, ReceivedAttempt};
pub use interface::client::{AppendResult, Freshness, ReadMode, Reader, ShardClient, ShardTraffic};
pub use interface::cluster_health::ClusterHealth;
pub use interface::error::{AppendError, ReadError, Retry};
pub use interface::position::{ReadFrom, ReadLimits, Resume};
pub use interface::problems::ServerProblem;
pub use interface::put::{Attempt, KeyedRecord, Put, PutPart};
pub use interface::read_batch::{OversizedEntry, ReadBatch, StoredRecord};
pub use interface::replica_selector::ReplicaSelector;
pub use interface::results::{Appended, ShardSummary, Unread};
pub use interface::shard_logs::{LogsError, ShardLogs, ShardTarget};
pub use interface::shard_ref::{OwnedShardRef, ShardRef};
pub use interface::state::{StateClient, StateError, StateRequest, StateResponse};
pub use interface::tuning::ShardTuning;
pub use key_file::KeyFile;
pub use key_rotation::KeyRotation;
pub use messages::{Malformed, refused};
pub use pods::addresses::PodAddresses;
pub use pods::channel::PodChannel;
pub use pods::feed::FEED_BYTES_MAX;
pub use pods::known_addresses::{KnownAddresses, Locality};
pub use pods::{DescribeError, ShardPods};
pub use relay::Relay;
pub use remote::archives::{ArchiveCheck, ArchivedShard, RemoteArchives, with_serving_pods};
pub use remote::backup::{PodBucket, RemoteBackup};
pub use remote::call_error::PodCallError;
pub use remote::health::{Disk, PodAnswer, RemoteHealth};
pub use remote::loads::RemoteLoads;
pub use remote::logs::RemoteLogs;
pub use remote::replicas::{RemoteReplicas, Roles};
pub use remote::shards::RemoteShards;
pub use remote::state::RemoteState;
pub use remote::volumes::{
    CatalogEntry, Closing, EntryId, RemoteVolumes, StoredLog, StoredLogs, VolumeError,
};
