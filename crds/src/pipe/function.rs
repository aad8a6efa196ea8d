//! The function of a pipe, and the pods that run it.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::opaque_fields::any_objects;
use crate::pod_template::{ObjectName, PodResources, PodSettings};
use crate::refusal;

/// A function for AWS Lambda. In a cluster, the operator runs its image. Elsewhere, you start its process yourself.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.image)").message(refusal::FUNCTION_IMAGE))]
pub struct FunctionTarget {
    /// Container image of the function. Images for AWS Lambda run unchanged. Required in a cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub image: Option<String>,
    /// Replaces the entrypoint of the image.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub command: Vec<String>,
    /// Replaces the command of the image. For images of AWS Lambda, this is the handler, such as `[app.handler]`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub args: Vec<String>,
    /// Environment variables, as in the `env` of a container. They can refer to Secrets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "any_objects")]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub env: Vec<serde_json::Value>,
    /// Secrets and `ConfigMap`s whose keys become environment variables, as in the `envFrom` of a container.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub env_from: Vec<EnvSource>,
    /// Metadata, identity, volumes and scheduling of the pods.
    #[serde(default, skip_serializing_if = "PodSettings::is_empty")]
    pub pod_template: Box<PodSettings>,
    /// CPU and memory of each pod.
    #[serde(default)]
    pub resources: PodResources,
    /// Number of pods. Each pod processes one batch at a time.
    #[serde(default)]
    pub scale: FunctionScale,
    /// Port of a process that takes the events as `POST /`: of the container, or elsewhere of this machine. Without it, the
    /// process asks for them with the Runtime API of AWS Lambda, as all of AWS's runtime clients do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// How long one call may take, such as `30s`.
    #[serde(
        default = "FunctionTarget::default_timeout",
        deserialize_with = "crate::spelling::duration"
    )]
    #[schemars(length(max = 16))]
    #[x_kube(validation = crate::spelling::duration_rule("millis >= 100 && millis <= 15 * 60000")
        .message(refusal::FUNCTION_TIMEOUT))]
    pub timeout: String,
    /// Length of a tumbling window, such as `1m`. The calls of a window share a state, as in AWS Lambda. Requires `parallelism: 1`.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "crate::spelling::optional_duration"
    )]
    #[schemars(length(max = 16))]
    #[x_kube(validation = crate::spelling::duration_rule("millis >= 1000 && millis <= 15 * 60000")
        .message(refusal::TUMBLING_WINDOW))]
    pub tumbling_window: Option<String>,
}

impl FunctionTarget {
    fn default_timeout() -> String {
        "60s".to_owned()
    }
}

/// An object whose keys become environment variables.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.secretRef) != has(self.configMapRef)").message(refusal::ENV_SOURCE))]
pub struct EnvSource {
    /// A Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_ref: Option<ObjectName>,
    /// A `ConfigMap`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_map_ref: Option<ObjectName>,
    /// Prefix of the names of the variables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub prefix: Option<String>,
}

/// How many pods run a function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.min <= self.max").message(refusal::FUNCTION_SCALE))]
pub struct FunctionScale {
    /// Minimum number of pods. With 0, the function stops after five minutes without records. The next record starts it.
    #[serde(default = "FunctionScale::default_min")]
    #[x_kube(validation = Rule::new("self >= 0 && self <= 1000").message(refusal::FUNCTION_SCALE))]
    pub min: u32,
    /// Maximum number of pods. More than `parallelism` for each shard are never used.
    #[serde(default = "FunctionScale::default_max")]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 1000").message(refusal::FUNCTION_SCALE))]
    pub max: u32,
}

impl FunctionScale {
    fn default_min() -> u32 {
        1
    }

    fn default_max() -> u32 {
        10
    }
}

impl Default for FunctionScale {
    fn default() -> Self {
        Self {
            min: Self::default_min(),
            max: Self::default_max(),
        }
    }
}
