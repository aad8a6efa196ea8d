//! Limits how many of a pool's pods can be evicted at the same time.

use anabranch_crds::ShardPool;
use anabranch_crds::shard_pool::DisruptionBudget;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::{metadata, selector};

/// Allows one eviction at a time, and none unless the pool `tolerates_eviction`: a ready pod can fall behind.
pub fn pod_disruption_budget(pool: &ShardPool, tolerates_eviction: bool) -> Value {
    let unavailable_max = match pool.spec.disruption_budget {
        Some(DisruptionBudget::Disabled) => json!("100%"),
        Some(DisruptionBudget::Enabled) | None => json!(u8::from(tolerates_eviction)),
    };
    json!({
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": metadata(pool),
        "spec": {
            "maxUnavailable": unavailable_max,
            // Otherwise a pod that crashes would block the drain of its own node.
            "unhealthyPodEvictionPolicy": "AlwaysAllow",
            "selector": { "matchLabels": selector(&pool.name_any()) },
        },
    })
}
