//! The shard pods and gateways that Kubernetes lists as ready, from the endpoints of their Services.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use anabranch_domain::PodName;
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointSlice};
use kube::ResourceExt as _;
use kube::runtime::watcher::Config;

use super::follow_all;

const SELECTOR: &str = "app.kubernetes.io/component in (shard,gateway)";
/// The Service of a pool has the first label, and that of the gateways the second. No selector can ask for either.
const OWNER_LABELS: [&str; 2] = ["app.kubernetes.io/name", "app.kubernetes.io/part-of"];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadyPods {
    pub shard_pods: BTreeSet<PodName>,
    /// By the name of the pod.
    pub gateways: BTreeMap<String, IpAddr>,
}

/// Calls `emit` with all ready pods after each change.
pub async fn follow_ready_pods(client: kube::Client, namespace: &str, emit: impl Fn(ReadyPods)) {
    let api: kube::Api<EndpointSlice> = kube::Api::namespaced(client, namespace);
    let config = Config::default().labels(SELECTOR);
    let emit = |slices: &BTreeMap<_, ReadyPods>| {
        let mut all = ReadyPods::default();
        for slice in slices.values().cloned() {
            all.shard_pods.extend(slice.shard_pods);
            all.gateways.extend(slice.gateways);
        }
        emit(all);
    };
    follow_all(
        api,
        config,
        "ready pods",
        EndpointSlice::name_any,
        ready_in,
        emit,
    )
    .await;
}

fn ready_in(slice: &EndpointSlice) -> ReadyPods {
    let component = slice.labels().get("app.kubernetes.io/component");
    let ready = slice.endpoints.iter().flatten().filter(|it| is_ready(it));
    let mut pods = ReadyPods::default();
    let mut owners = OWNER_LABELS
        .iter()
        .filter_map(|key| slice.labels().get(*key));
    if !owners.any(|owner| owner == "anabranch") {
        return pods;
    }
    if component.is_some_and(|component| component == "gateway") {
        pods.gateways.extend(ready.filter_map(|endpoint| {
            let name = endpoint.target_ref.as_ref()?.name.clone()?;
            Some((name, endpoint.addresses.first()?.parse::<IpAddr>().ok()?))
        }));
    } else {
        let names =
            ready.filter_map(|endpoint| endpoint.hostname.as_ref()?.parse::<PodName>().ok());
        pods.shard_pods.extend(names);
    }
    pods
}

/// The Service of a pool publishes pods that are not ready, so its condition `ready` is always true. `serving` follows the pod.
fn is_ready(endpoint: &Endpoint) -> bool {
    endpoint.conditions.as_ref().is_none_or(|conditions| {
        conditions.serving != Some(false) && conditions.terminating != Some(true)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn ready_of(owner: &str, component: &str) -> ReadyPods {
        let endpoint = |name: &str, serving: bool, terminating: bool| {
            json!({
                "addresses": ["10.0.0.1"],
                "hostname": name,
                "targetRef": { "name": name },
                "conditions": { "ready": true, "serving": serving, "terminating": terminating },
            })
        };
        let slice = json!({
            "addressType": "IPv4",
            "metadata": { "labels": { "app.kubernetes.io/name": owner, "app.kubernetes.io/component": component } },
            "endpoints": [endpoint("a-0", true, false), endpoint("a-1", false, false), endpoint("a-2", true, true)],
        });
        ready_in(&serde_json::from_value(slice).expect("a valid slice"))
    }

    #[test]
    fn only_pods_that_serve_and_stay_are_ready() {
        let pool = ready_of("anabranch", "shard");
        assert!(pool.shard_pods.iter().map(PodName::as_str).eq(["a-0"]));
        assert!(pool.gateways.is_empty());
        let service = ready_of("anabranch", "gateway");
        assert!(service.gateways.keys().eq(["a-0"]));
        assert!(service.shard_pods.is_empty());
        assert_eq!(ready_of("loki", "gateway"), ReadyPods::default());
    }
}
