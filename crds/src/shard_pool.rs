//! `ShardPool`: a set of shard pods, used by one stream or shared by many.
//!
//! A pool defines where shards run. It never names a stream.

mod set_name;
mod status;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
pub use set_name::{SET_NAME_LEN_MAX, set_name};
pub use status::{OrphanedLogs, PoolOverload, ShardPoolStatus};

use crate::pod_template::PodTemplate;
use crate::refusal;

/// The desired state of a set of shard pods.
#[derive(CustomResource, Debug, Clone, PartialEq, Default, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "anabranch.dev",
    version = "v1alpha1",
    kind = "ShardPool",
    plural = "shardpools",
    shortname = "dpool",
    category = "anabranch",
    namespaced,
    doc = "A set of shard pods with persistent volumes: their number, size and placement. Streams refer to it in spec.pool.",
    derive = "PartialEq",
    status = "ShardPoolStatus",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.pods",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].status"
    ),
    printcolumn(
        name = "Desired",
        type_ = "integer",
        json_path = ".status.pods",
        description = "desired number of pods"
    ),
    printcolumn(
        name = "Available",
        type_ = "integer",
        json_path = ".status.readyPods",
        description = "number of ready pods"
    ),
    printcolumn(
        name = "Shards",
        type_ = "integer",
        json_path = ".status.shards",
        description = "number of shards in the pool"
    ),
    printcolumn(name = "Size", type_ = "string", json_path = ".spec.storage.size"),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].reason",
        priority = 1
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.replicas) || (!has(self.minReplicas) && !has(self.maxReplicas))")
        .message(refusal::POOL_REPLICAS_OR_BOUNDS),
    validation = Rule::new("!has(self.minReplicas) || !has(self.maxReplicas) || self.minReplicas <= self.maxReplicas")
        .message(refusal::POOL_BOUNDS)
)]
pub struct ShardPoolSpec {
    /// Fixed number of pods. Without it, the number of pods follows the number of shards, between `minReplicas` and
    /// `maxReplicas`. Before the pool shrinks, replicas move to the remaining pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self >= 0 && self <= 1000").message(refusal::POOL_REPLICAS))]
    pub replicas: Option<u32>,
    /// Minimum number of pods. Defaults to 1. A stream with three replicas requires
    /// three pods, even if the minimum is lower.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 1000").message(refusal::POOL_REPLICAS))]
    pub min_replicas: Option<u32>,
    /// Maximum number of pods. Defaults to 100. If shards do not fit, the condition `ScalingLimited` reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 1000").message(refusal::POOL_REPLICAS))]
    pub max_replicas: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disruption_budget: Option<DisruptionBudget>,
    /// Storage, resources and scheduling of the pods.
    #[serde(flatten)]
    pub pods: PodTemplate,
}

/// Whether a `PodDisruptionBudget` limits evictions. `Enabled`, the default: one pod at a time, and only while every replicated
/// shard keeps a caught-up majority. `Disabled`: any number of pods.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum DisruptionBudget {
    /// One pod at a time, and only while every replicated shard keeps a caught-up majority without it.
    Enabled,
    /// Any number of pods. Shards can be unavailable during a drain.
    Disabled,
}

impl ShardPoolSpec {
    const DEFAULT_MIN_REPLICAS: u32 = 1;
    const DEFAULT_MAX_REPLICAS: u32 = 100;

    /// Minimum and maximum number of pods. They are equal if the number is fixed. The minimum never exceeds the maximum.
    pub fn bounds(&self) -> (u32, u32) {
        if let Some(replicas) = self.replicas {
            return (replicas, replicas);
        }
        let least = self.min_replicas.unwrap_or_else(|| {
            Self::DEFAULT_MIN_REPLICAS.min(self.max_replicas.unwrap_or(u32::MAX))
        });
        let most = self
            .max_replicas
            .unwrap_or(Self::DEFAULT_MAX_REPLICAS)
            .max(least);
        (least, most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_pods_is_fixed_or_bounded() {
        for (replicas, min_replicas, max_replicas, bounds) in [
            (None, None, None, (1, 100)),
            (Some(3), None, None, (3, 3)),
            (None, Some(2), None, (2, 100)),
            (None, Some(200), None, (200, 200)),
            (None, None, Some(8), (1, 8)),
            (None, Some(3), Some(9), (3, 9)),
        ] {
            let spec = ShardPoolSpec {
                replicas,
                min_replicas,
                max_replicas,
                ..ShardPoolSpec::default()
            };
            assert_eq!(spec.bounds(), bounds);
        }
    }

    #[test]
    fn an_empty_spec_is_a_pool_with_defaults() {
        let spec: ShardPoolSpec = serde_json::from_str("{}").expect("valid");
        assert_eq!(spec, ShardPoolSpec::default());
        assert_eq!(spec.pods.shards_per_pod, 100);
    }
}
