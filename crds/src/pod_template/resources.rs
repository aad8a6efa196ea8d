//! CPU and memory of a pod.

use std::collections::BTreeMap;

use kube::KubeSchema;
use serde::{Deserialize, Deserializer, Serialize, de};
use serde_json::Value;

use crate::refusal;

/// CPU and memory, as in the `resources` of a container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodResources {
    /// Reserved `cpu` and `memory`. Each is a whole number or a quantity such as `500m`.
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "quantities"
    )]
    #[schemars(extend("maxProperties" = 16, "additionalProperties" = { "x-kubernetes-int-or-string": true, "maxLength": 32 }))]
    #[x_kube(validation = Rule::new("self.all(name, isQuantity(string(self[name])))").message(refusal::RESOURCES))]
    pub requests: BTreeMap<String, String>,
    /// Maximum `cpu` and `memory`, and devices such as `nvidia.com/gpu`.
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "quantities"
    )]
    #[schemars(extend("maxProperties" = 16, "additionalProperties" = { "x-kubernetes-int-or-string": true, "maxLength": 32 }))]
    #[x_kube(validation = Rule::new("self.all(name, isQuantity(string(self[name])))").message(refusal::RESOURCES))]
    pub limits: BTreeMap<String, String>,
}

impl PodResources {
    /// Whether nothing is reserved or limited.
    pub fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.limits.is_empty()
    }
}

fn quantities<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, String>, D::Error> {
    let values = BTreeMap::<String, Value>::deserialize(from)?.into_iter();
    let texts = values.map(|(name, value)| match value {
        Value::String(text) => Ok((name, text)),
        Value::Number(number) => Ok((name, number.to_string())),
        _ => Err(de::Error::custom(refusal::RESOURCES)),
    });
    texts.collect()
}
