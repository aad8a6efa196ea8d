//! Finds the gateways that their Service leaves out. No request for the status reaches them, so the others must name them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::ResourceExt as _;
use kube::runtime::watcher::Config;
use parking_lot::Mutex;

use crate::release_tls::GATEWAY_ENDPOINTS;
use crate::watch::follow_all;

/// A gateway that starts is not ready for a few seconds.
const REPORT_AFTER: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct GatewayReadiness {
    /// By the name of the pod.
    unready_since: Mutex<BTreeMap<String, Instant>>,
}

impl GatewayReadiness {
    pub(super) async fn follow(&self, client: kube::Client, namespace: &str) {
        follow_all(
            kube::Api::<EndpointSlice>::namespaced(client, namespace),
            Config::default().labels(GATEWAY_ENDPOINTS),
            "endpoints of the gateways",
            EndpointSlice::name_any,
            unready_pods,
            |slices| self.note(slices.values().flatten(), Instant::now()),
        )
        .await;
    }

    fn note<'a>(&self, unready: impl Iterator<Item = &'a String>, now: Instant) {
        let mut since = self.unready_since.lock();
        *since = unready
            .map(|pod| (pod.clone(), since.get(pod).copied().unwrap_or(now)))
            .collect();
    }

    pub(super) fn unready(&self, now: Instant) -> Vec<String> {
        let pods = self.unready_since.lock();
        pods.iter()
            .filter(|(_, since)| now.saturating_duration_since(**since) >= REPORT_AFTER)
            .map(|(pod, _)| pod.clone())
            .collect()
    }
}

fn unready_pods(slice: &EndpointSlice) -> Vec<String> {
    let pods = slice.endpoints.iter().flatten().filter_map(|endpoint| {
        let conditions = endpoint.conditions.as_ref()?;
        let pod = endpoint.target_ref.as_ref()?.name.clone()?;
        (conditions.ready == Some(false) && conditions.terminating != Some(true)).then_some(pod)
    });
    pods.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_gateway_that_stays_unready_is_named_unless_it_terminates() {
        let endpoint = |name, conditions| json!({ "addresses": [], "targetRef": { "name": name }, "conditions": conditions });
        let slice = json!({
            "addressType": "IPv4",
            "metadata": {},
            "endpoints": [
                endpoint("a", json!({ "ready": true })),
                endpoint("b", json!({ "ready": false })),
                endpoint("c", json!({ "ready": false, "terminating": true })),
            ],
        });
        let pods = unready_pods(&serde_json::from_value(slice).expect("a valid slice"));
        let readiness = GatewayReadiness::default();
        let start = Instant::now();
        readiness.note(pods.iter(), start);
        assert_eq!(readiness.unready(start).len(), 0);

        let later = start + REPORT_AFTER;
        readiness.note(pods.iter(), later);
        assert_eq!(readiness.unready(later), ["b"]);
        readiness.note([].iter(), later);
        assert_eq!(readiness.unready(later).len(), 0);
    }
}
