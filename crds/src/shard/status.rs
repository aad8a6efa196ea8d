//! Observed state of a shard, written by controllers.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::condition::Condition;
use crate::time::Time;

/// Observed state of the shard.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ShardStatus {
    /// The generation of the spec that this status is based on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Conditions of the shard.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[schemars(length(max = 32))]
    pub conditions: Vec<Condition>,
    /// Lifecycle phase. `Creating`: the replicas are being created. `Open`: the shard accepts writes. `Sealing`: the shard is being
    /// closed and its children created. `Closed`: the shard can be read until its last record expires. `Expired`: all records
    /// have expired and the shard is about to be deleted.
    #[serde(default)]
    pub phase: ShardPhase,
    /// Share of all hash keys, such as `25%`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<String>,
    /// When the shard started to accept writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub opened_at: Option<Time>,
    /// When the shard was closed. From then on, its children accept the writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub closed_at: Option<Time>,
    /// Sequence number after the last record of a closed shard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub ending_sequence_number: Option<String>,
    /// Arrival time of the last record of a closed shard. The shard expires one retention period later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_arrival: Option<Time>,
    /// The pod with the leader replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Pods with a voting replica.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub voters: Vec<String>,
    /// Pods with a replica that is still copying records and does not vote yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub learners: Vec<String>,
}

/// Lifecycle phase of a shard.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
pub enum ShardPhase {
    /// The replicas are being created. The shard accepts no writes yet.
    #[default]
    Creating,
    /// The shard accepts writes.
    Open,
    /// The shard is being closed and its children created.
    Sealing,
    /// The shard accepts no writes. Its records can be read until they expire.
    Closed,
    /// All records have expired.
    Expired,
}
