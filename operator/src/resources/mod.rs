//! Builders for the Kubernetes objects of one pool. It does no I/O.
//!
//! The operator writes them with server-side apply and one field manager. It does not own fields that a builder leaves
//! out.

mod network_policy;
mod pod;
mod pod_disruption_budget;
mod service;
mod settings;
mod stateful_set;

pub use anabranch_crds::shard_pool::set_name;
use anabranch_crds::{ShardPool, labels};
use kube::ResourceExt as _;
pub use network_policy::network_policy;
pub use pod::{customize, object_labels, resources_or};
pub use pod_disruption_budget::{Evictions, pod_disruption_budget};
use serde_json::{Value, json};
pub use service::service;
pub use settings::{
    Cloud, MountedTls, PodBucketSettings, PodDefaults, SecretEntry, ShardPodSettings,
};
pub use stateful_set::stateful_set;

/// Selects the pods and the other objects of all pools.
pub const ALL_POOLS: &str = "app.kubernetes.io/name=anabranch,app.kubernetes.io/component=shard";

/// Labels that select a pool's pods.
pub fn selector(pool: &str) -> Value {
    json!({
        "app.kubernetes.io/name": "anabranch",
        "app.kubernetes.io/component": "shard",
        labels::POOL: pool,
    })
}

/// Labels of a pool's pods: the selector, and the label `part-of` that the network policies of all components use.
pub fn pod_labels(pool: &str) -> Value {
    let mut labels = selector(pool);
    labels["app.kubernetes.io/part-of"] = Value::from("anabranch");
    labels
}

/// The selector as text, for the `scale` subresource.
pub fn selector_text(pool: &str) -> String {
    format!("{ALL_POOLS},{}={pool}", labels::POOL)
}

/// Name, labels and owner. Kubernetes deletes the objects with their pool.
fn metadata(pool: &ShardPool) -> Value {
    let name = pool.name_any();
    json!({
        "name": set_name(&name),
        "labels": object_labels(selector(&name), Some(&pool.spec.pods.settings)),
        "ownerReferences": [kube::Resource::controller_owner_ref(pool, &())],
    })
}

#[cfg(test)]
mod resources_test;
