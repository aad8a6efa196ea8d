//! Deletes the gateways of a lost node, which takes them out of the Service long before Kubernetes notices the loss (ADR 47).
//!
//! A standby operator does this too, because the leader may be on the lost node. That needs no Lease: a gateway has no state, and the
//! name of its pod is never used again.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use anabranch_catalog_kube::{ReadyPods, follow_ready_pods, with_causes};
use anabranch_net::is_handshake_lost;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use k8s_openapi::api::core::v1::Pod;
use kube::Resource as _;
use kube::api::{Api, DeleteParams};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::events::{EventMessage, EventRecorder};

/// The chart gives every gateway this admin port.
const GATEWAY_PORT: u16 = 9567;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A gateway is silent if this many handshakes in a row are lost, which takes about two seconds.
const HANDSHAKES: u32 = 12;
const HANDSHAKE_INTERVAL: Duration = Duration::from_millis(100);
const DELETE_TIMEOUT: Duration = Duration::from_secs(5);

/// Never returns. `own_pod` is the source of the events.
pub(crate) async fn delete_lost_gateways(client: kube::Client, namespace: String, own_pod: String) {
    let (events, send_events) =
        EventRecorder::new(client.clone(), &own_pod, CancellationToken::new());
    let pods: Api<Pod> = Api::namespaced(client.clone(), &namespace);
    let latest = Mutex::new(ReadyPods::default());
    let note_ready = |ready| *latest.lock() = ready;
    let checks = async {
        let mut watched = WatchedGateways::default();
        loop {
            sleep(CHECK_INTERVAL).await;
            let ready = latest.lock().clone();
            let answering = answering_gateways(&ready).await;
            let silent = watched.silent(&ready, &answering);
            if silent.is_empty() {
                continue;
            }
            let steady = steady_gateways(&ready, &answering).await;
            let lost = lost_gateways(&ready, silent, &steady);
            join_all(
                lost.iter()
                    .map(|name| delete(&pods, &events, &namespace, name)),
            )
            .await;
        }
    };
    tokio::join!(
        follow_ready_pods(client, &namespace, &note_ready),
        checks,
        send_events
    );
}

async fn answering_gateways(ready: &ReadyPods) -> BTreeSet<String> {
    let mut checks = Vec::new();
    for (name, address) in &ready.gateways {
        let answer = answers(SocketAddr::new(*address, GATEWAY_PORT));
        checks.push(async move { answer.await.then(|| name.clone()) });
    }
    join_all(checks).await.into_iter().flatten().collect()
}

/// Ends at the first answer, so a healthy gateway in the same region gets one handshake.
async fn answers(gateway: SocketAddr) -> bool {
    let mut handshakes = FuturesUnordered::new();
    for earlier in 0..HANDSHAKES {
        handshakes.push(async move {
            sleep(HANDSHAKE_INTERVAL * earlier).await;
            is_handshake_lost(gateway).await
        });
    }
    while let Some(is_lost) = handshakes.next().await {
        if !is_lost {
            return true;
        }
    }
    false
}

/// Those of `answering` that lose none of many handshakes. An operator whose own node loses packets finds few.
async fn steady_gateways(ready: &ReadyPods, answering: &BTreeSet<String>) -> Vec<String> {
    let mut checks = Vec::new();
    for name in answering {
        let gateway = SocketAddr::new(ready.gateways[name], GATEWAY_PORT);
        let handshakes = join_all((0..HANDSHAKES).map(|_| is_handshake_lost(gateway)));
        checks.push(async move { (!handshakes.await.contains(&true)).then(|| name.clone()) });
    }
    join_all(checks).await.into_iter().flatten().collect()
}

/// Those of `silent` whose own node is at fault, and not this operator's node or a link between zones.
fn lost_gateways(ready: &ReadyPods, mut silent: Vec<String>, steady: &[String]) -> Vec<String> {
    let is_most_steady = 2 * steady.len() > ready.gateways.len();
    let steady_zones: BTreeSet<_> = steady.iter().map(|it| ready.zones.get(it)).collect();
    silent.retain(|name| is_most_steady && steady_zones.contains(&ready.zones.get(name)));
    silent
}

/// The next check repeats a deletion that has failed.
async fn delete(pods: &Api<Pod>, events: &EventRecorder, namespace: &str, pod: &str) {
    match timeout(DELETE_TIMEOUT, pods.delete(pod, &DeleteParams::default())).await {
        Ok(Ok(answer)) => {
            warn!(namespace, pod, "deleted a gateway whose node is silent");
            if let Some(deleted) = answer.left() {
                let text = format!(
                    "deleted the gateway {pod}, because its node does not answer the operator"
                );
                let message = EventMessage::warning("GatewayLost", "Delete", text);
                events.emit(&deleted.object_ref(&()), message);
            }
        }
        Ok(Err(failure)) => {
            let failure = with_causes(&failure);
            warn!(namespace, pod, %failure, "cannot delete a silent gateway");
        }
        Err(_) => warn!(namespace, pod, "deletion of a silent gateway timed out"),
    }
}

/// The ready gateways that have answered this operator at least once.
///
/// Only these can count as lost. Otherwise a firewall or a lasting fault would have each replacement deleted in turn.
#[derive(Default)]
struct WatchedGateways(BTreeSet<String>);

impl WatchedGateways {
    fn silent(&mut self, ready: &ReadyPods, answering: &BTreeSet<String>) -> Vec<String> {
        self.0.retain(|name| ready.gateways.contains_key(name));
        self.0.extend(answering.iter().cloned());
        self.0.difference(answering).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const SIX: &str = "a1 a2 b1 b2 c1 c2";

    fn names(gateways: &str) -> BTreeSet<String> {
        gateways.split_whitespace().map(str::to_owned).collect()
    }

    /// The name of each gateway begins with its zone. A name that begins with a digit has none.
    fn ready(gateways: &str) -> ReadyPods {
        let mut ready = ReadyPods::default();
        for name in names(gateways) {
            if name.starts_with(char::is_alphabetic) {
                ready.zones.insert(name.clone(), name[..1].to_owned());
            }
            ready.gateways.insert(name, Ipv4Addr::LOCALHOST.into());
        }
        ready
    }

    #[test]
    fn a_silent_gateway_is_lost_if_most_are_steady_and_one_of_its_zone() {
        let sorted = |gateways| Vec::from_iter(names(gateways));
        for (gateways, silent, steady, expected) in [
            (SIX, "a1", "a2 b1 b2 c1 c2", "a1"),
            (SIX, "a1 b1", "a2 b2 c1 c2", "a1 b1"),
            // Another gateway loses packets.
            (SIX, "a1", "a2 b2 c1 c2", "a1"),
            // This operator's node or zone loses packets.
            (SIX, "a1", "b1", ""),
            (SIX, "a1", "b1 b2", ""),
            (SIX, "a1 a2", "b1 b2 c1 c2", ""),
            (SIX, "a2 b2 c2", "a1 b1 c1", ""),
            ("a1 b1 c1", "a1", "b1 c1", ""),
            ("1 2 3", "1", "2 3", "1"),
            ("1 2", "1", "2", ""),
        ] {
            let lost = lost_gateways(&ready(gateways), sorted(silent), &sorted(steady));
            assert_eq!(lost.join(" "), expected, "{silent} beside {steady}");
        }
    }

    #[test]
    fn a_gateway_that_has_never_answered_stays() {
        let mut watched = WatchedGateways::default();
        let others = names("a2 b1 b2 c1 c2");
        assert!(watched.silent(&ready(SIX), &others).is_empty());
        assert!(watched.silent(&ready(SIX), &names(SIX)).is_empty());
        assert_eq!(watched.silent(&ready(SIX), &others), ["a1"]);
        let replaced = ready("a3 a2 b1 b2 c1 c2");
        assert!(watched.silent(&replaced, &others).is_empty());
    }
}
