//! Limits how many of a pool's pods can be evicted at the same time.

use anabranch_crds::ShardPool;
use anabranch_crds::shard_pool::DisruptionBudget;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::{metadata, selector};

/// The evictions that a pool tolerates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Evictions {
    OneAtATime,
    /// A shard may need any ready pod for its majority, because a ready pod can fall behind.
    OnlyUnready,
    /// An eviction may destroy a volume. A disabled budget accepts only an outage, so this applies to it too.
    Forbidden,
}

/// The budget that allows these `evictions`.
///
/// Kubernetes counts each pod of the `StatefulSet` that does not run against `maxUnavailable`. So while the pool has such
/// pods without data, the budget is for `only` the others.
pub fn pod_disruption_budget(
    pool: &ShardPool,
    evictions: Evictions,
    only: Option<&[&str]>,
) -> Value {
    let is_forbidden = evictions == Evictions::Forbidden;
    let mut spec = json!({
        // With `IfHealthyBudget`, a pod that crashes blocks the drain of its own node.
        "unhealthyPodEvictionPolicy": if is_forbidden { "IfHealthyBudget" } else { "AlwaysAllow" },
        "selector": { "matchLabels": selector(&pool.name_any()) },
    });
    let evictions = usize::from(evictions == Evictions::OneAtATime);
    if pool.spec.disruption_budget == Some(DisruptionBudget::Disabled) && !is_forbidden {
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
