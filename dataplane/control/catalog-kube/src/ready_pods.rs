//! The shard pods and gateways that Kubernetes lists as ready, from the endpoints of their Services.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;

use anabranch_domain::PodName;
use futures_util::future::BoxFuture;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::ResourceExt as _;
use kube::runtime::watcher::Config;

use super::follow_all;
use crate::pod_addresses::zones;

const SELECTOR: &str = "app.kubernetes.io/component in (shard,gateway)";
/// The Service of a pool has the first label, and that of the gateways the second. No selector can ask for either.
const OWNER_LABELS: [&str; 2] = ["app.kubernetes.io/name", "app.kubernetes.io/part-of"];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadyPods {
    pub shard_pods: BTreeSet<PodName>,
    /// By the name of the pod.
    pub gateways: BTreeMap<String, IpAddr>,
    /// The other gateways, unless they terminate.
    pub unready_gateways: BTreeSet<String>,
    /// The zones of all shard pods and gateways, ready or not, by the name of the pod.
    pub zones: HashMap<String, String>,
    /// The zones whose clients the Service sends to a ready gateway of their own. Empty unless it prefers the same zone.
    pub served_zones: BTreeSet<String>,
}

impl ReadyPods {
    /// The number of ready gateways in each of the `served_zones`.
    pub(crate) fn gateways_by_zone(&self) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::new();
        let zones = self.gateways.keys().filter_map(|name| self.zones.get(name));
        for zone in zones.filter(|zone| self.served_zones.contains(*zone)) {
            *counts.entry(zone.clone()).or_default() += 1;
        }
        counts
    }
}

/// Calls `emit` with all ready pods after each change.
pub fn follow_ready_pods<'a>(
    client: kube::Client,
    namespace: &'a str,
    emit: &'a (dyn Fn(ReadyPods) + Sync),
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let api: kube::Api<EndpointSlice> = kube::Api::namespaced(client, namespace);
        let config = Config::default().labels(SELECTOR);
        let emit = |slices: &BTreeMap<_, ReadyPods>| {
            let mut all = ReadyPods::default();
            for slice in slices.values().cloned() {
                all.shard_pods.extend(slice.shard_pods);
                all.gateways.extend(slice.gateways);
                all.unready_gateways.extend(slice.unready_gateways);
                all.zones.extend(slice.zones);
                all.served_zones.extend(slice.served_zones);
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
    })
}

fn ready_in(slice: &EndpointSlice) -> ReadyPods {
    let component = slice.labels().get("app.kubernetes.io/component");
    let mut pods = ReadyPods::default();
    let mut owners = OWNER_LABELS
        .iter()
        .filter_map(|key| slice.labels().get(*key));
    if !owners.any(|owner| owner == "anabranch") {
        return pods;
    }
    pods.zones = zones(slice);
    let is_gateway = component.is_some_and(|component| component == "gateway");
    for endpoint in slice.endpoints.iter().flatten() {
        let conditions = endpoint.conditions.clone().unwrap_or_default();
        if conditions.terminating == Some(true) {
            continue;
        }
        // The Service of a pool publishes pods that are not ready, so its condition `ready` is always true. `serving` follows the pod.
        let is_ready = conditions.serving != Some(false);
        let name = endpoint.target_ref.as_ref().and_then(|it| it.name.clone());
        if is_gateway && is_ready {
            let address = endpoint
                .addresses
                .first()
                .and_then(|it| it.parse::<IpAddr>().ok());
            pods.gateways.extend(name.zip(address));
            let hinted = endpoint.hints.iter().flat_map(|it| &it.for_zones).flatten();
            pods.served_zones.extend(hinted.map(|it| it.name.clone()));
        } else if is_gateway {
            pods.unready_gateways.extend(name);
        } else if is_ready {
            let pod = endpoint
                .hostname
                .as_ref()
                .and_then(|it| it.parse::<PodName>().ok());
            pods.shard_pods.extend(pod);
        }
    }
    pods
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
                "zone": "east",
                "hints": { "forZones": [{ "name": format!("zone of {name}") }] },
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
        assert!(service.unready_gateways.iter().eq(["a-1"]));
        assert!(pool.unready_gateways.is_empty());
        assert_eq!(service.zones["a-1"], "east");
        assert!(service.served_zones.iter().eq(["zone of a-0"]));
        assert!(service.shard_pods.is_empty());
        assert_eq!(ready_of("loki", "gateway"), ReadyPods::default());
    }

    #[test]
    fn gateways_are_counted_only_in_zones_that_keep_their_clients() {
        let mut service = ready_of("anabranch", "gateway");
        assert!(service.gateways_by_zone().is_empty());
        service.served_zones.insert("east".to_owned());
        assert_eq!(service.gateways_by_zone(), [("east".to_owned(), 1)].into());
    }
}
