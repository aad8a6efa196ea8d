//! Observed state of a pipe. The worker writes it, except for the lag, which the operator measures.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::condition::Condition;

/// Observed state of the pipe.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PipeStatus {
    /// The generation of the spec that this status is based on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// What the pipe does, or what is wrong, in one sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// How long the oldest record that is not processed has been waiting, such as `3m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<String>,
    /// Records that the target has accepted per second in the last minute, such as `1200/s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<String>,
    /// When the last error began, and its text. It stays here after the pipe has resumed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// Number of pods that the function needs for the current load, within `to.function.scale`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub function_replicas: Option<u32>,
    /// The settings in which the target of a mirror does not fit its source.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    #[schemars(length(max = 32))]
    pub target_differences: Vec<TargetDifference>,
    /// `Ready`: all records are being processed. `Blocked`: the target rejects a record, and the pipe does not skip it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[schemars(length(max = 32))]
    pub conditions: Vec<Condition>,
}

/// A setting in which the target of a mirror does not fit its source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct TargetDifference {
    /// The field of a `DataStream`, such as `maxRecordSize`. It is `streamName` if the target does not exist.
    pub field: String,
    /// The value at the source.
    pub source: String,
    /// The value at the target.
    pub target: String,
    /// Whether the difference can block a record, or break the order of a partition key.
    pub is_severe: bool,
    /// What follows from the difference.
    pub message: String,
}
