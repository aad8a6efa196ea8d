//! The IP addresses and zones of shard pods, from the endpoints of their pools' Services.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use anabranch_domain::PodName;
use futures_util::future::BoxFuture;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::ResourceExt as _;
use kube::runtime::watcher::Config;

use super::follow_all;

/// Selects the `EndpointSlice` objects of shard pools, which inherit the labels of their Service.
const SELECTOR: &str = "app.kubernetes.io/name=anabranch,app.kubernetes.io/component=shard";

struct SlicePods {
    addresses: Vec<(PodName, IpAddr)>,
    zones: HashMap<String, String>,
}

/// Calls `emit` with the addresses and the zones of all shard pods after each change.
#[expect(clippy::implicit_hasher, reason = "this function creates the maps")]
pub fn follow_pod_addresses<'a>(
    client: kube::Client,
    namespace: &'a str,
    emit: &'a (dyn Fn(HashMap<PodName, IpAddr>, HashMap<String, String>) + Sync),
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let api: kube::Api<EndpointSlice> = kube::Api::namespaced(client, namespace);
        let config = Config::default().labels(SELECTOR);
        let emit = |slices: &BTreeMap<_, SlicePods>| {
            emit(
                slices
                    .values()
                    .flat_map(|it| it.addresses.clone())
                    .collect(),
                slices.values().flat_map(|it| it.zones.clone()).collect(),
            );
        };
        follow_all(
            api,
            config,
            "endpoints",
            EndpointSlice::name_any,
            |slice| SlicePods {
                addresses: addresses(slice),
                zones: zones(slice),
            },
            emit,
        )
        .await;
    })
}

/// The zones by the name of the pod. Kubernetes copies them from the nodes, which a Role of a namespace may not read.
pub(crate) fn zones(slice: &EndpointSlice) -> HashMap<String, String> {
    let endpoints = slice.endpoints.iter().flatten();
    endpoints
        .filter_map(|endpoint| {
            endpoint
                .target_ref
                .as_ref()?
                .name
                .clone()
                .zip(endpoint.zone.clone())
        })
        .collect()
}

/// The pods of one slice. Terminating pods come first, so that a new pod with the same name replaces them in the map.
fn addresses(slice: &EndpointSlice) -> Vec<(PodName, IpAddr)> {
    let is_terminating = |endpoint: &k8s_openapi::api::discovery::v1::Endpoint| {
        let conditions = endpoint.conditions.as_ref();
        conditions
            .and_then(|conditions| conditions.terminating)
            .unwrap_or(false)
    };
    let mut endpoints: Vec<_> = slice.endpoints.iter().flatten().collect();
    endpoints.sort_by_key(|endpoint| !is_terminating(endpoint));
    let pods = endpoints.into_iter().filter_map(|endpoint| {
        let pod = endpoint.hostname.as_deref()?.parse().ok()?;
        let address = endpoint.addresses.first()?.parse().ok()?;
        Some((pod, address))
    });
    pods.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_pod_replaces_a_terminating_pod_with_the_same_name() {
        let slice: EndpointSlice = serde_json::from_value(serde_json::json!({
            "addressType": "IPv4",
            "metadata": { "name": "clicks-shards-x7" },
            "endpoints": [
                { "addresses": ["10.0.0.2"], "hostname": "clicks-shards-0" },
                { "addresses": ["10.0.0.1"], "hostname": "clicks-shards-0", "conditions": { "terminating": true } },
                { "addresses": ["10.0.0.3"], "hostname": "clicks-shards-1", "conditions": { "ready": false } },
                { "addresses": ["10.0.0.4"] },
            ],
        }))
        .expect("a valid slice");
        let found: HashMap<_, _> = addresses(&slice).into_iter().collect();
        let at = |pod: &str| {
            let pod: PodName = pod.parse().expect("a valid pod name");
            found.get(&pod).map(ToString::to_string)
        };
        assert_eq!(at("clicks-shards-0").as_deref(), Some("10.0.0.2"));
        assert_eq!(at("clicks-shards-1").as_deref(), Some("10.0.0.3"));
        assert_eq!(found.len(), 2);
    }
}
