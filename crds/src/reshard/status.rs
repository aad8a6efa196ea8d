//! Progress of a reshard, written by controllers.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::condition::Condition;
use crate::time::Time;

/// Progress of the reshard.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReshardStatus {
    /// The generation of the spec that this status is based on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Conditions of the reshard.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[schemars(length(max = 32))]
    pub conditions: Vec<Condition>,
    /// `Pending`: not started, because another reshard of the stream is running. `Running`: splits and merges are in progress.
    /// `Done`: finished. `Failed`: rejected or withdrawn, and `message` says why.
    #[serde(default)]
    pub phase: ReshardPhase,
    /// Number of the reshard in the stream, assigned when it starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
    /// Start time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// Finish time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Time>,
    /// Number of open shards at the start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard_count_before: Option<u32>,
    /// Number of finished splits and merges.
    #[serde(default)]
    pub operations_done: u32,
    /// Splits and merges in progress.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    #[schemars(length(max = 64))]
    pub running: Vec<RunningOperation>,
    /// Human-readable explanation, for example why the reshard was rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// Phase of a reshard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub enum ReshardPhase {
    /// Not started yet.
    #[default]
    Pending,
    /// Splits and merges are in progress.
    Running,
    /// Finished.
    Done,
    /// Refused.
    Failed,
}

/// A split or merge in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RunningOperation {
    /// Number of the operation in the stream. Commands of an operation with an older number are rejected.
    pub epoch: u64,
    /// IDs of the shards that are being closed, in the order of their hash keys.
    pub parents: Vec<String>,
    /// IDs of the shards that replace them, in the order of their hash keys.
    pub children: Vec<String>,
}
