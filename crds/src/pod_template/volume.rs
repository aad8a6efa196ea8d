//! Additional volumes of pods.
//!
//! **Invariant:** a volume cannot refer to a path of the node or to a claim. Either would give the records of other streams.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{quantity, refusal};

/// A volume with one source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(
    "[has(self.secret), has(self.configMap), has(self.emptyDir), has(self.serviceAccountToken)].exists_one(is_set, is_set)"
)
.message(refusal::VOLUME_SOURCE))]
pub struct Volume {
    /// Name for `volumeMounts`.
    #[schemars(length(max = 57), regex(pattern = "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$"))]
    pub name: String,
    /// A Secret, with a file for each key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<SecretVolume>,
    /// A `ConfigMap`, with a file for each key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_map: Option<ObjectName>,
    /// An empty directory that is deleted with the pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub empty_dir: Option<EmptyDir>,
    /// A token of `serviceAccountName` in the file `token`. Kubernetes renews it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_account_token: Option<TokenVolume>,
}

/// An object in the same namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectName {
    /// Name of the object.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

/// A Secret as a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecretVolume {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
}

/// An empty directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EmptyDir {
    /// `Memory` for a directory in memory. Defaults to the disk of the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub medium: Option<String>,
    /// Maximum size, such as `1Gi`.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "quantity::optional_text"
    )]
    #[schemars(schema_with = "quantity::any_schema")]
    pub size_limit: Option<String>,
}

/// A projected token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenVolume {
    /// Audience of the token.
    #[schemars(length(min = 1, max = 253))]
    pub audience: String,
}

/// A volume in the file system of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VolumeMount {
    /// Name of one of `volumes`.
    #[schemars(length(max = 57))]
    pub name: String,
    /// Path in the container.
    #[schemars(length(min = 1, max = 253))]
    pub mount_path: String,
    /// A file or directory of the volume to mount instead of the whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub sub_path: Option<String>,
    /// Whether the container cannot write to the volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_only: Option<bool>,
}
