//! Limits how many of a pool's pods can be evicted at the same time.

use anabranch_crds::ShardPool;
use anabranch_crds::shard_pool::DisruptionBudget;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::{metadata, selector};

/// Allows one eviction at a time, and none unless the pool `tolerates_eviction`: a ready pod can fall behind.
///
/// Kubernetes counts each pod of the `StatefulSet` that does not run against `maxUnavailable`. So while the pool has such
/// pods without data, the budget is for `only` the others.
pub fn pod_disruption_budget(
    pool: &ShardPool,
    tolerates_eviction: bool,
    only: Option<&[&str]>,
) -> Value {
    let mut spec = json!({
        // Otherwise a pod that crashes would block the drain of its own node.
        "unhealthyPodEvictionPolicy": "AlwaysAllow",
        "selector": { "matchLabels": selector(&pool.name_any()) },
    });
    let evictions = usize::from(tolerates_eviction);
    if pool.spec.disruption_budget == Some(DisruptionBudget::Disabled) {
        spec["maxUnavailable"] = json!("100%");
    } else if let Some(pods) = only {
        spec["minAvailable"] = json!(pods.len().saturating_sub(evictions));
        spec["selector"]["matchExpressions"] = json!([{ "key": "statefulset.kubernetes.io/pod-name", "operator": "In", "values": pods }]);
    } else {
        spec["maxUnavailable"] = json!(evictions);
    }
    json!({
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": metadata(pool),
        "spec": spec,
    })
}
