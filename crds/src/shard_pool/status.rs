//! Observed state of a pool, written by controllers.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::condition::Condition;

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
    /// Label selector of the pods, for the `scale` subresource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
}
