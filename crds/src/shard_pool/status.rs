//! Observed state of a pool, written by controllers.

use std::collections::BTreeMap;

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::condition::Condition;
use crate::time::Time;

/// Observed state of the pool.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ShardPoolStatus {
    /// The generation of the spec that this status is based on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Conditions of the pool.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[schemars(length(max = 32))]
    pub conditions: Vec<Condition>,
    /// Desired number of pods.
    #[serde(default)]
    pub pods: u32,
    /// Number of ready pods.
    #[serde(default)]
    pub ready_pods: u32,
    /// Number of shards in the pool.
    #[serde(default)]
    pub shards: u32,
    /// Number of streams that use the pool.
    #[serde(default)]
    pub streams: u32,
    /// Image of all pods. It changes when a rollout is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Logs on the volumes that no `DataStream` uses, by stream: at most 100. Absent until every volume has been read once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub orphaned_logs: Option<Vec<OrphanedLogs>>,
    /// The last time that the pool grew because pods were overloaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overload: Option<PoolOverload>,
    /// Label selector of the pods, for the `scale` subresource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
}

/// The pods that a pool keeps for its write load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PoolOverload {
    /// The pool has at least this many pods. At `keptUntil` the number is halved, or becomes 0.
    pub pods: u32,
    /// What the pool accepted while it was overloaded.
    pub write_bytes_per_second: u64,
    /// About an hour after the pool last accepted half of `writeBytesPerSecond`.
    pub kept_until: Time,
}

/// The logs of one deleted or lost stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct OrphanedLogs {
    /// The value for the annotation `anabranch.dev/delete-logs`.
    pub id: String,
    /// The stream's name in the Kinesis API.
    pub stream_name: String,
    /// Number of shards with a log.
    pub shards: u32,
    /// The pods with a log.
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub pods: Vec<String>,
    /// A checksum of the shard UIDs, by pod. `anabranch.dev/delete-logs` deletes nothing if a pod has other logs by then.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub checksums: BTreeMap<String, String>,
    /// Time of the last write. Absent if the logs never had a record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_write: Option<Time>,
}
