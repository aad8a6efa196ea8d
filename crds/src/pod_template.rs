//! Storage, resources and scheduling of shard pods, shared by `DataStream.spec.podTemplate` and `ShardPool.spec`.

mod resources;
mod scheduling;
mod storage;

use std::collections::BTreeMap;

use kube::KubeSchema;
pub use resources::PodResources;
pub use scheduling::{Toleration, TolerationEffect, TolerationOperator, TopologySpread};
use serde::{Deserialize, Serialize};
pub use storage::Storage;

use crate::opaque_fields::any_object;
use crate::refusal;

/// Storage, resources and scheduling of shard pods.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodTemplate {
    /// Persistent volume of each pod.
    #[serde(default)]
    pub storage: Storage,
    /// CPU and memory of each pod.
    #[serde(default)]
    pub resources: PodResources,
    /// Replicas of open shards for each pod. More open shards require more pods. Closed shards count only by their bytes.
    /// A pod can have more until replicas have moved, and during a reshard.
    #[serde(default = "PodTemplate::default_shards_per_pod")]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 1000").message(refusal::SHARDS_PER_POD))]
    pub shards_per_pod: u32,
    /// Labels that a node must have to run the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub node_selector: BTreeMap<String, String>,
    /// Taints that the pods tolerate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub tolerations: Vec<Toleration>,
    /// The `affinity` of the pods, as in a pod spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "any_object")]
    pub affinity: Option<serde_json::Value>,
    /// How pods are spread over zones and nodes, so that the loss of one does not take a majority of replicas. `Preferred`: as
    /// evenly as possible. `Required`: one pod per node; a pod stays pending if no node is free. `Disabled`: no constraint.
    #[serde(default)]
    pub topology_spread: TopologySpread,
    /// Priority class of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub priority_class_name: Option<String>,
}

impl PodTemplate {
    fn default_shards_per_pod() -> u32 {
        100
    }
}

impl Default for PodTemplate {
    fn default() -> Self {
        Self {
            storage: Storage::default(),
            resources: PodResources::default(),
            shards_per_pod: Self::default_shards_per_pod(),
            node_selector: BTreeMap::new(),
            tolerations: Vec::new(),
            affinity: None,
            topology_spread: TopologySpread::default(),
            priority_class_name: None,
        }
    }
}
