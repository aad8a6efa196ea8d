//! Observed state of a queue, written by the operator.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::condition::Condition;
use crate::time::Time;

/// Observed state of the queue. The figures are measured every 15 seconds, and absent while they are unknown.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct QueueStatus {
    /// The generation of the spec that this status is based on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Conditions of the queue.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[schemars(length(max = 32))]
    pub conditions: Vec<Condition>,
    /// Absent if the API does not have the queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<QueuePhase>,
    /// The queue's ARN in the Kinesis API.
    #[serde(default, rename = "queueARN", skip_serializing_if = "Option::is_none")]
    pub queue_arn: Option<String>,
    /// The position in the stream at which the queue began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub starting_timestamp: Option<Time>,
    /// Records that wait for a worker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub visible: Option<u64>,
    /// Records that were received and not yet acknowledged, without dead letters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<u64>,
    /// Dead letters, visible or in flight.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead: Option<u64>,
    /// Age of the oldest record that is visible or in flight, rounded down, such as `<1m` or `3h`. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest: Option<String>,
    /// Records that expired before their acknowledgement, since the queue began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired: Option<u64>,
    /// Size of the queue's delivery state in bytes. It grows with the records in flight and the dead letters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_bytes: Option<u64>,
    /// The limits of the queue. If one is reached, the condition `Ready` has the reason `LimitReached`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<QueueLimits>,
}

/// The limits of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct QueueLimits {
    /// Maximum number of records in flight.
    pub in_flight: u64,
    /// Maximum size of the delivery state in bytes.
    pub state_bytes: u64,
}

/// Lifecycle phase, as in the Kinesis API. `Creating`: the queue delivers nothing yet. `Active`: workers can receive records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum QueuePhase {
    /// The queue delivers nothing yet.
    Creating,
    /// Workers can receive records.
    Active,
}
