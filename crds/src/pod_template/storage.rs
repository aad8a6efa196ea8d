//! Persistent volume of a shard pod.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::{quantity, refusal};

/// Persistent volume of a pod.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Size of the volume, such as `20Gi`. Use at least `1Gi`: a smaller volume has no room for the disk reserve. A larger
    /// size expands the volumes, if the storage class allows it. A smaller size applies only to new volumes.
    #[serde(default = "Storage::default_size", deserialize_with = "quantity::text")]
    #[schemars(schema_with = "quantity::whole_schema")]
    // The store needs a reserve of 128 MiB to free space on a full disk, and the reserve is at most a quarter of the file
    // system. That makes 512 MiB, without the overhead of the file system and any space for records. Released manifests
    // may ask for less, so the rule allows it.
    #[x_kube(validation = Rule::new("isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('0')) > 0").message(refusal::STORAGE_SIZE))]
    pub size: String,
    /// Storage class of the volume. Defaults to the cluster's default class. A change replaces the volumes one at a
    /// time, while producers and consumers keep running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub storage_class_name: Option<String>,
}

impl Storage {
    fn default_size() -> String {
        "10Gi".to_owned()
    }
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            size: Self::default_size(),
            storage_class_name: None,
        }
    }
}
