//! Storage, resources and scheduling of shard pods, shared by `DataStream.spec.podTemplate` and `ShardPool.spec`.
//!
//! The pods of functions use the part [`PodSettings`].

mod resources;
mod scheduling;
mod settings;
mod storage;
mod volume;

use kube::KubeSchema;
pub use resources::PodResources;
pub use scheduling::{Toleration, TolerationEffect, TolerationOperator, TopologySpread};
use serde::{Deserialize, Serialize};
pub use settings::PodSettings;
pub use storage::Storage;
pub use volume::{EmptyDir, ObjectName, SecretVolume, TokenVolume, Volume, VolumeMount};

use crate::refusal;

/// Storage, resources and scheduling of shard pods.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
// A volume at any other path could replace the binary or a library, which has access to the keys of the installation.
#[x_kube(validation = Rule::new(
    "!has(self.volumeMounts) || self.volumeMounts.all(mount, mount.mountPath.startsWith('/mnt/') && !mount.mountPath.contains('..'))"
)
.message(refusal::SHARD_MOUNT_PATH))]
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
    /// How pods are spread over zones and nodes, so that the loss of one does not take a majority of replicas. `Preferred`: as
    /// evenly as possible. `Required`: no node has two pods more than another, or a pod stays pending. `Disabled`: no
    /// constraint.
    #[serde(default)]
    pub topology_spread: TopologySpread,
    /// Run at most one pod of the pool on each node. A pod stays pending if no node is free.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub one_pod_per_node: Option<bool>,
    /// Spread the pods evenly over at least this number of zones. A pod stays pending if its zone has no free node. Use 3 to
    /// survive the loss of a zone. Without it, zones are only preferred.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 16))]
    pub required_zones: Option<u8>,
    /// Metadata, identity, volumes and scheduling of the pods.
    #[serde(flatten)]
    pub settings: PodSettings,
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
            topology_spread: TopologySpread::default(),
            one_pod_per_node: None,
            required_zones: None,
            settings: PodSettings::default(),
        }
    }
}
