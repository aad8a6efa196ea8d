//! Finds out whether this gateway reaches the shard pods, and takes it out of the Service if another gateway may do better.
//!
//! Only pods that Kubernetes lists as ready count, so a pool that is down or not yet created cuts no gateway off. Without the
//! Kubernetes API, the last list holds.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anabranch_catalog_kube::ReadyPods;
use anabranch_domain::PodName;
use anabranch_net::{Connections, is_handshake_lost};
use anabranch_process::{Admin, AdminPages};
use anabranch_shard_api::ShardPods;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::plan::{Answer, Departure, HANDSHAKES, OtherGateway, is_own_link_lossy};

/// The page of the admin port at which gateways ask each other.
const PAGE: &str = "/reachz";
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
const DECISION_INTERVAL: Duration = Duration::from_secs(1);
/// How long the gateway waits for one shard pod, or for another gateway.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Long enough to find relays.
const ALL_PODS_TIMEOUT: Duration = Duration::from_secs(5);
const CUT_OFF_AFTER: Duration = Duration::from_secs(9);
/// Shorter than [`CUT_OFF_AFTER`], so that gateways with the same fault have said so before the first of them decides.
const REPORTED_AFTER: Duration = Duration::from_secs(5);
/// The other gateways that get handshakes in one test for packet loss.
const LOSS_TEST_GATEWAYS_MAX: usize = 8;
/// A lossy link passes single tests by chance, and each departure from the Service closes the connections of all clients.
const LOSS_TESTS_TO_RETURN: usize = 10;

pub(super) struct Reach {
    ready: Mutex<ReadyPods>,
    /// When the shard pods last answered.
    reached_at: Mutex<Instant>,
    has_left: AtomicBool,
}

impl Reach {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            ready: Mutex::default(),
            reached_at: Mutex::new(Instant::now()),
            has_left: AtomicBool::new(false),
        })
    }

    /// Returns the previous list.
    pub(super) fn note_ready(&self, pods: ReadyPods) -> ReadyPods {
        std::mem::replace(&mut *self.ready.lock(), pods)
    }

    /// Whether the readiness probe is to fail.
    pub(super) fn has_left(&self) -> bool {
        self.has_left.load(Relaxed)
    }

    pub(super) fn page(self: Arc<Self>) -> AdminPages {
        Admin::condition_page(PAGE, move || self.silence() < REPORTED_AFTER)
    }

    fn silence(&self) -> Duration {
        self.reached_at.lock().elapsed()
    }

    /// Probes one pod after the other. If one is late or packets are lost, probes all until half of them answer over a link that
    /// loses none. Never returns.
    pub(super) async fn probe(
        self: Arc<Self>,
        pods: Arc<ShardPods>,
        own_name: String,
        admin_port: u16,
    ) {
        for turn in 0_usize.. {
            let ready = self.ready_shard_pods();
            let is_late = match turn.checked_rem(ready.len()) {
                Some(index) => timeout(ANSWER_TIMEOUT, pods.until_reached(&ready[index]))
                    .await
                    .is_err(),
                None => false,
            };
            if is_late
                || (self.loses_handshake(turn, &own_name, admin_port).await
                    && self.loses_packets(&own_name, admin_port).await)
            {
                self.until_link_works(&pods, &own_name, admin_port).await;
            }
            *self.reached_at.lock() = Instant::now();
            sleep(PROBE_INTERVAL).await;
        }
    }

    async fn until_link_works(&self, pods: &ShardPods, own_name: &str, admin_port: u16) {
        let mut tests_to_pass = 1;
        while tests_to_pass > 0 {
            if !self.reaches_half(pods).await {
                continue;
            }
            if !self.loses_packets(own_name, admin_port).await {
                tests_to_pass -= 1;
            } else if self.has_left() {
                tests_to_pass = LOSS_TESTS_TO_RETURN;
            }
        }
    }

    fn ready_shard_pods(&self) -> Vec<PodName> {
        self.ready.lock().shard_pods.iter().cloned().collect()
    }

    async fn reaches_half(&self, pods: &ShardPods) -> bool {
        let ready = self.ready_shard_pods();
        let answers = FuturesUnordered::new();
        for pod in &ready {
            answers.push(pods.until_reached(pod));
        }
        let half = answers.take(ready.len().div_ceil(2)).count();
        timeout(ALL_PODS_TIMEOUT, half).await.is_ok()
    }

    /// Tries one other gateway in each turn. TCP repairs the losses of most probes before they are late.
    async fn loses_handshake(&self, turn: usize, own_name: &str, admin_port: u16) -> bool {
        let others: Vec<_> = self.other_gateways(own_name).into_values().collect();
        match turn.checked_rem(others.len()) {
            Some(index) => is_handshake_lost(SocketAddr::new(others[index], admin_port)).await,
            None => false,
        }
    }

    /// A late answer may be due to distance or load, so this counts lost handshakes with other gateways instead.
    async fn loses_packets(&self, own_name: &str, admin_port: u16) -> bool {
        let others = self.other_gateways(own_name).into_values();
        let tests = others
            .take(LOSS_TEST_GATEWAYS_MAX)
            .map(|address| async move {
                let gateway = SocketAddr::new(address, admin_port);
                let handshakes =
                    join_all((0..HANDSHAKES).map(|_| is_handshake_lost(gateway))).await;
                handshakes.into_iter().filter(|is_lost| *is_lost).count()
            });
        is_own_link_lossy(&join_all(tests).await)
    }

    fn other_gateways(&self, own_name: &str) -> BTreeMap<String, IpAddr> {
        let mut gateways = self.ready.lock().gateways.clone();
        gateways.remove(own_name);
        gateways
    }

    /// Keeps [`Self::has_left`] current. All gateways have the same `admin_port`. Never returns.
    pub(super) async fn decide(
        self: Arc<Self>,
        own_name: String,
        admin_port: u16,
        clients: Connections,
    ) {
        let mut departure = Departure::default();
        loop {
            sleep(DECISION_INTERVAL).await;
            let leaves = if self.silence() < CUT_OFF_AFTER {
                departure = Departure::default();
                false
            } else {
                let others = self.ask_others(&own_name, admin_port).await;
                departure.decide(&own_name, &others, Instant::now())
            };
            match (self.has_left.swap(leaves, Relaxed), leaves) {
                (false, true) => warn!(
                    "most shard pods are unreachable or packets are lost, leaving the Service"
                ),
                // A Service moves no established connection, so its client would keep failing here.
                (true, true) => clients.close_open(),
                (true, false) => info!("returning to the Service"),
                (false, false) => {}
            }
        }
    }

    async fn ask_others(&self, own_name: &str, admin_port: u16) -> Vec<OtherGateway> {
        let gateways = self.other_gateways(own_name);
        let questions = gateways.into_iter().map(|(name, address)| async move {
            let question = ask(SocketAddr::new(address, admin_port));
            let answer = match timeout(ANSWER_TIMEOUT, question).await {
                Ok(Ok(answer)) => answer,
                Ok(Err(_)) | Err(_) => Answer::Unknown,
            };
            OtherGateway { name, answer }
        });
        join_all(questions).await
    }
}

/// The request and the response are small, so they pass a link that drops large packets.
async fn ask(gateway: SocketAddr) -> io::Result<Answer> {
    let mut socket = TcpStream::connect(gateway).await?;
    let request = format!("GET {PAGE} HTTP/1.1\r\nHost: {gateway}\r\nConnection: close\r\n\r\n");
    socket.write_all(request.as_bytes()).await?;
    let mut status = [0; "HTTP/1.1 204".len()];
    socket.read_exact(&mut status).await?;
    Ok(match &status {
        b"HTTP/1.1 204" => Answer::Reaches,
        b"HTTP/1.1 503" => Answer::CutOff,
        _ => Answer::Unknown,
    })
}

#[cfg(test)]
mod tests {
    use anabranch_net::Tcp;
    use anabranch_shard_api::PodAddresses;
    use tokio::net::TcpListener;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::listeners::{ADMIN_TIMEOUTS, admin_connections};

    async fn answer_of(pages: AdminPages) -> Answer {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let admin = Admin {
            registry: prometheus::Registry::new(),
            readiness: Arc::new(|| Ok(())),
            before_scrape: Arc::new(|| {}),
        };
        let connections = admin_connections(ADMIN_TIMEOUTS, CancellationToken::new());
        tokio::spawn(connections.serve(listener, admin.service_with(pages).into(), None));
        ask(address).await.unwrap()
    }

    #[tokio::test]
    async fn a_gateway_tells_the_others_whether_it_reaches_the_pods() {
        let reach = Reach::new();
        *reach.reached_at.lock() += Duration::from_hours(1);
        assert_eq!(answer_of(Arc::clone(&reach).page()).await, Answer::Reaches);
        *reach.reached_at.lock() = Instant::now() - REPORTED_AFTER;
        assert_eq!(answer_of(reach.page()).await, Answer::CutOff);
        assert_eq!(answer_of(AdminPages::new()).await, Answer::Unknown);
    }

    #[tokio::test(start_paused = true)]
    async fn only_pods_that_are_ready_can_cut_a_gateway_off() {
        let reach = Reach::new();
        let pods = ShardPods::relaying(Arc::new(Tcp), PodAddresses::Listed(Vec::new()));
        tokio::spawn(Arc::clone(&reach).probe(pods, "gateway".to_owned(), 0));
        let mut one = ReadyPods::default();
        one.shard_pods.insert("pool-0".parse().unwrap());
        for ready in [ReadyPods::default(), one, ReadyPods::default()] {
            reach.note_ready(ready.clone());
            sleep(2 * CUT_OFF_AFTER).await;
            assert_eq!(reach.silence() < CUT_OFF_AFTER, ready.shard_pods.is_empty());
        }
    }
}
