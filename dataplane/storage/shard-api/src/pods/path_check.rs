//! Moves the calls to a pod onto a path that works.
//!
//! A call that is late or fails starts a check, and no call waits for one. The check is a race of probes: over the current
//! connection, over a new direct connection, and through other pods. The current connection wins with one answer. A relay
//! needs several answers in a row, before the first direct one.
//!
//! Invariant: a timeout never selects a relay. A pod that is dead or overloaded is so on every path, and keeps its connection.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::{Backoff, PodName};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::channel::PodChannel;
use super::link::Link;
use crate::proto::ProbeMessage;
use crate::proto::path_service_client::PathServiceClient;

/// Larger than a jumbo frame, so that a probe fails on a link that drops only large packets.
static PADDING: [u8; 16 << 10] = [0; 16 << 10];
/// Also the timeout of one probe.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// The least time between two checks.
const CHECK_PAUSE: Duration = Duration::from_millis(500);
/// The time between two checks while a relay is in use, and between two probes of the broken direct link.
const RELAYED_INTERVAL: Duration = Duration::from_secs(1);
/// How long only the current connection is probed. Most checks end within it, and open no other connection.
const HEAD_START: Duration = Duration::from_millis(250);
/// How long a connection may stay silent after a new one has answered. Its probe may only be queued behind large messages.
const BACKLOG_MAX: Duration = Duration::from_millis(1_500);
/// The time between two probes of a path in a check, and between the first probes of two relays.
const PROBE_PAUSE: Duration = Duration::from_millis(100);
/// The answers in a row with which a path shows that it works.
const ANSWERS_NEEDED: usize = 4;
/// The relays that one check tries, besides replicas that name the pod as their leader.
const GUESSED_RELAYS_MAX: usize = 6;

/// Never returns.
pub(super) async fn maintain(link: Arc<Link>) {
    loop {
        if link.relay().is_none() {
            link.checks.notified().await;
            check(&link).await;
            continue;
        }
        let checks = async {
            while link.relay().is_some() {
                let _ = timeout(RELAYED_INTERVAL, link.checks.notified()).await;
                check(&link).await;
            }
        };
        tokio::select! {
            biased;
            direct = until_direct_is_steady(&link) => switch(&link, direct),
            () = checks => {}
        }
    }
}

async fn check(link: &Link) {
    let race = async {
        let _late = Late::begin(link);
        tokio::select! {
            biased;
            _ = until_answer(link.channel()) => {}
            other = other_path(link) => switch(link, other),
        }
        link.reached.notify_waiters();
    };
    if timeout(CHECK_TIMEOUT, race).await.is_ok() {
        sleep(CHECK_PAUSE).await;
    } else if link.relay().is_some() {
        // Nothing shows any longer that the link is at fault, and not the pod.
        info!(pod = %link.pod, "pod is unreachable through other pods too");
        link.switch_to(link.open(None));
    }
}

/// Counts a pod as late for as long as this value exists.
struct Late<'a>(&'a Link);

impl<'a> Late<'a> {
    fn begin(link: &'a Link) -> Self {
        link.network.late.lock().insert(link.pod.clone());
        Self(link)
    }
}

impl Drop for Late<'_> {
    fn drop(&mut self) {
        self.0.network.late.lock().remove(&self.0.pod);
    }
}

fn switch(link: &Link, channel: PodChannel) {
    let pod = &link.pod;
    match (&channel.relay, link.relay()) {
        (Some(relay), None) => {
            warn!(%pod, %relay, "direct link to pod is broken, calls go through another pod");
        }
        (Some(relay), Some(_)) => info!(%pod, %relay, "calls to pod go through a new relay"),
        (None, Some(_)) => info!(%pod, "direct link to pod works again"),
        (None, None) => info!(%pod, "replaced a silent connection to pod"),
    }
    link.switch_to(Some(channel));
}

async fn other_path(link: &Link) -> PodChannel {
    sleep(HEAD_START).await;
    tokio::select! {
        biased;
        direct = until_answer(link.open(None)) => {
            sleep(BACKLOG_MAX).await;
            direct
        }
        relayed = until_relay_works(link) => relayed,
    }
}

async fn until_relay_works(link: &Link) -> PodChannel {
    let guesses = guess_relays(&link.pod, link.network.addresses.pods());
    let mut tried = Vec::new();
    let mut trials = FuturesUnordered::new();
    loop {
        let is_promising =
            |relay: &PodName| !tried.contains(relay) && !link.network.late.lock().contains(relay);
        let named_by = link.named_by.lock().clone();
        let mut candidates = named_by.into_iter().chain(guesses.iter().cloned());
        if let Some(relay) = candidates.find(is_promising) {
            tried.push(relay.clone());
            trials.push(if_steady(link.open(Some(relay)), PROBE_PAUSE));
        }
        tokio::select! {
            biased;
            Some(Some(channel)) = trials.next() => return channel,
            () = sleep(PROBE_PAUSE) => {}
        }
    }
}

/// The pods that follow `target` in its pool, and then those of other pools. So each target has other relays.
fn guess_relays(target: &PodName, mut pods: Vec<PodName>) -> Vec<PodName> {
    pods.retain(|pod| pod != target);
    pods.sort_by_cached_key(|pod| {
        let is_of_other_pool = pod.stateful_set() != target.stateful_set();
        let distance = pod.ordinal().wrapping_sub(target.ordinal());
        (is_of_other_pool, distance)
    });
    pods.truncate(GUESSED_RELAYS_MAX);
    pods
}

/// Takes some seconds, so that a link that comes and goes does not get the calls back.
async fn until_direct_is_steady(link: &Link) -> PodChannel {
    loop {
        if let Some(direct) = if_steady(link.open(None), RELAYED_INTERVAL).await {
            return direct;
        }
        sleep(RELAYED_INTERVAL).await;
    }
}

/// Returns `channel` if it answers [`ANSWERS_NEEDED`] probes in a row.
async fn if_steady(channel: Option<PodChannel>, pause: Duration) -> Option<PodChannel> {
    let channel = channel?;
    for answers in 0..ANSWERS_NEEDED {
        if answers > 0 {
            sleep(pause).await;
        }
        if !probe(&channel).await {
            return None;
        }
    }
    Some(channel)
}

async fn until_answer(channel: Option<PodChannel>) -> PodChannel {
    let Some(channel) = channel else {
        return pending().await;
    };
    let mut backoff = Backoff::new(PROBE_PAUSE, CHECK_PAUSE);
    while !probe(&channel).await {
        sleep(backoff.next_delay()).await;
    }
    channel
}

/// Whether the pod answers.
async fn probe(channel: &PodChannel) -> bool {
    let mut client = PathServiceClient::new(PodChannel {
        watch: channel.watch.without_checks(),
        ..channel.clone()
    });
    let padding = Bytes::from_static(&PADDING);
    let answer = timeout(CHECK_TIMEOUT, client.probe(ProbeMessage { padding })).await;
    matches!(answer, Ok(Ok(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_pods_of_the_same_pool_are_tried_first() {
        let pods = |names: &str| -> Vec<PodName> {
            names.split(' ').map(|it| it.parse().unwrap()).collect()
        };
        let all = pods("a-0 a-1 a-2 a-3 b-0 b-1 b-2 b-3");
        let guesses = guess_relays(&"b-2".parse().unwrap(), all);
        assert_eq!(guesses, pods("b-3 b-0 b-1 a-2 a-3 a-0"));
    }
}
