//! Builds the `NetworkPolicy` that restricts ingress to shard pods.

use anabranch_crds::ShardPool;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::{ShardPodSettings, metadata, selector};

/// Allows the data port only for the gateways, the shard pods and the operator. Workers do not get it, because the author
/// of a pipe chooses their destinations. Egress is not limited: a pod needs DNS and the Kubernetes API, whose addresses
/// depend on the cluster.
pub fn network_policy(pool: &ShardPool, settings: &ShardPodSettings) -> Value {
    let mut from = vec![components(&["gateway", "operator", "shard"])];
    let mut admin = json!({ "ports": [{ "port": "admin", "protocol": "TCP" }] });
    if let Some(peers) = &settings.defaults.monitoring_peers {
        let own = components(&["prometheus"]);
        admin["from"] = peers.iter().cloned().chain([own]).collect();
    }
    if settings.operator_namespace != settings.namespace {
        let operator = json!({
            "app.kubernetes.io/part-of": "anabranch",
            "app.kubernetes.io/component": "operator",
        });
        from.push(json!({
            "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": settings.operator_namespace } },
            "podSelector": { "matchLabels": operator },
        }));
    }

    json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": metadata(pool),
        "spec": {
            "podSelector": { "matchLabels": selector(&pool.name_any()) },
            "policyTypes": ["Ingress"],
            "ingress": [
                { "from": from, "ports": [{ "port": "shard", "protocol": "TCP" }] },
                admin,
            ],
        },
    })
}

/// The pods of these components in the same namespace.
fn components(names: &[&str]) -> Value {
    json!({ "podSelector": {
        "matchLabels": { "app.kubernetes.io/part-of": "anabranch" },
        "matchExpressions": [{ "key": "app.kubernetes.io/component", "operator": "In", "values": names }],
    } })
}
