//! Runs the real client and relay over HTTP/2, on links in memory that can fail, with a paused clock.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use anabranch_domain::PodName;
use anabranch_net::{Connector, grpc};
use futures_util::stream;
use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use tower::ServiceExt as _;

use crate::pods::channel::{RELAY_SERVICE, RELAYED_HEADER};
use crate::pods::responses::{was_not_sent, within};
use crate::proto::ProbeMessage;
use crate::proto::path_service_client::PathServiceClient;
use crate::{PodAddresses, Relay, ShardPods};

const GATEWAY: &str = "gateway";
const TARGET: &str = "p-0";
/// That of a put to a replicated shard.
const CALL_TIMEOUT: Duration = Duration::from_millis(1_500);
const BUFFER_BYTES: usize = 1 << 20;

/// Of the bytes in one direction.
#[derive(Debug, Clone, Copy)]
enum Fault {
    DropsAll,
    DropsLarge,
    Delays(Duration),
    /// Affects only the first connection of the test.
    DropsFirstConnection,
}

#[derive(Default)]
struct Wires {
    listeners: Mutex<HashMap<String, mpsc::UnboundedSender<io::Result<DuplexStream>>>>,
    faults: Mutex<HashMap<[String; 2], Fault>>,
    connections: AtomicUsize,
    /// The directions of connections that their sender has not closed.
    open_ends: AtomicUsize,
    bytes: AtomicUsize,
    is_permissive: AtomicBool,
}

impl Wires {
    fn with_pods(count: usize) -> Arc<Self> {
        let wires = Arc::new(Self::default());
        for ordinal in 0..count {
            let name = format!("p-{ordinal}");
            let relay = Relay::new(
                wires.host(&name),
                addresses(count),
                CancellationToken::new(),
                |_| {},
            );
            wires.serve(&name, relay);
        }
        wires
    }

    fn serve(&self, name: &str, relay: Relay) {
        let (listener, mut accepted) = mpsc::unbounded_channel();
        self.listeners.lock().insert(name.to_owned(), listener);
        let services = relay.add_to(Routes::default());
        let incoming = stream::poll_fn(move |context| accepted.poll_recv(context));
        tokio::spawn(
            grpc::server()
                .add_routes(services)
                .serve_with_incoming(incoming),
        );
    }

    fn host(self: &Arc<Self>, name: &str) -> Arc<dyn Connector> {
        Arc::new(Host {
            wires: Arc::clone(self),
            name: name.to_owned(),
        })
    }

    fn gateway(self: &Arc<Self>) -> Arc<ShardPods> {
        ShardPods::relaying(self.host(GATEWAY), addresses(self.listeners.lock().len()))
    }

    fn set(&self, from: &str, to: &str, fault: Fault) {
        self.faults
            .lock()
            .insert([from, to].map(str::to_owned), fault);
    }

    fn connect(self: &Arc<Self>, from: &str, to: &str) -> io::Result<DuplexStream> {
        let listener = self.listeners.lock().get(to).cloned();
        let listener = listener.ok_or(io::ErrorKind::ConnectionRefused)?;
        let number = self.connections.fetch_add(1, Relaxed);
        let (client, near) = tokio::io::duplex(BUFFER_BYTES);
        let (server, far) = tokio::io::duplex(BUFFER_BYTES);
        let (from_client, to_client) = tokio::io::split(near);
        let (from_server, to_server) = tokio::io::split(far);
        for (ends, source, sink) in [
            ([from, to], from_client, to_server),
            ([to, from], from_server, to_client),
        ] {
            tokio::spawn(Arc::clone(self).carry(ends.map(str::to_owned), number, source, sink));
        }
        listener.send(Ok(server)).unwrap();
        Ok(client)
    }

    /// As in TCP, nothing passes bytes that were lost, not even the end of the connection.
    async fn carry(
        self: Arc<Self>,
        ends: [String; 2],
        number: usize,
        mut source: ReadHalf<DuplexStream>,
        mut sink: WriteHalf<DuplexStream>,
    ) {
        self.open_ends.fetch_add(1, Relaxed);
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut has_lost = false;
        while let Ok(length @ 1..) = source.read(&mut buffer).await {
            self.bytes.fetch_add(length, Relaxed);
            let fault = self.faults.lock().get(&ends).copied();
            match fault {
                Some(Fault::DropsAll) => has_lost = true,
                Some(Fault::DropsLarge) => has_lost |= length > 9_000,
                Some(Fault::DropsFirstConnection) => has_lost |= number == 0,
                Some(Fault::Delays(delay)) => sleep(delay).await,
                None => {}
            }
            if !has_lost {
                let _ = sink.write_all(&buffer[..length]).await;
            }
        }
        self.open_ends.fetch_sub(1, Relaxed);
        if !has_lost {
            let _ = sink.shutdown().await;
        }
    }
}

#[derive(Clone)]
struct Host {
    wires: Arc<Wires>,
    name: String,
}

impl Connector for Host {
    fn connect_lazy(&self, endpoint: Endpoint) -> Channel {
        let host = self.clone();
        endpoint.connect_with_connector_lazy(tower::service_fn(move |to: Uri| {
            let connected = host.wires.connect(&host.name, to.host().unwrap());
            std::future::ready(connected.map(TokioIo::new))
        }))
    }

    fn is_permissive(&self) -> bool {
        self.wires.is_permissive.load(Relaxed)
    }
}

fn pod(name: &str) -> PodName {
    name.parse().unwrap()
}

fn addresses(count: usize) -> PodAddresses {
    let names = (0..count).map(|ordinal| format!("p-{ordinal}"));
    PodAddresses::Listed(names.map(|name| (pod(&name), name)).collect())
}

/// Sends a large message to the target, and gets it back.
async fn call(pods: &ShardPods) -> Result<(), Status> {
    let mut client = PathServiceClient::new(pods.connection(&pod(TARGET))?.channel.clone());
    let message = ProbeMessage {
        padding: vec![7; 50_000].into(),
    };
    let response = within(CALL_TIMEOUT, client.probe(message.clone())).await?;
    assert_eq!(response, message);
    Ok(())
}

/// Makes three attempts, one for each [`CALL_TIMEOUT`]. The last one must succeed.
async fn recovers(pods: &ShardPods) {
    for _ in 0..2 {
        let _ = tokio::join!(call(pods), sleep(CALL_TIMEOUT));
    }
    call(pods).await.expect("a path is found");
}

#[tokio::test(start_paused = true)]
async fn calls_take_a_relay_for_as_long_as_the_direct_link_is_broken() {
    for fault in [Fault::DropsAll, Fault::DropsLarge] {
        for [from, to] in [[GATEWAY, TARGET], [TARGET, GATEWAY]] {
            let wires = Wires::with_pods(3);
            let pods = wires.gateway();
            call(&pods).await.unwrap();
            wires.set(from, to, fault);
            recovers(&pods).await;
            for _ in 0..20 {
                sleep(Duration::from_secs(1)).await;
                assert_eq!(pods.relayed_pods(), [pod(TARGET)], "{fault:?} from {from}");
            }
            wires.faults.lock().clear();
            sleep(Duration::from_secs(10)).await;
            assert_eq!(pods.relayed_pods(), []);
            call(&pods).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_relay_that_loses_either_of_its_links_is_replaced() {
    let wires = Wires::with_pods(4);
    let pods = wires.gateway();
    for [from, to] in [[GATEWAY, TARGET], [GATEWAY, "p-1"], ["p-2", TARGET]] {
        wires.set(from, to, Fault::DropsAll);
        recovers(&pods).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_replica_that_names_the_leader_is_found_among_many_pods() {
    let wires = Wires::with_pods(12);
    for ordinal in 0..11 {
        wires.set(GATEWAY, &format!("p-{ordinal}"), Fault::DropsAll);
    }
    let pods = wires.gateway();
    call(&pods).await.unwrap_err();
    let shard = crate::pods::leaders::tests::shard();
    pods.note_leader(&shard, &pod("p-11"), Some(pod(TARGET)));
    recovers(&pods).await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_with_a_stale_or_missing_address_is_reached_by_its_name() {
    for stale in [Some((pod(TARGET), "gone".to_owned())), None] {
        let wires = Wires::with_pods(2);
        let known = stale.into_iter().chain([(pod("p-1"), "p-1".to_owned())]);
        let pods = ShardPods::relaying(wires.host(GATEWAY), PodAddresses::Listed(known.collect()));
        recovers(&pods).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_connection_on_a_working_link_is_replaced_without_a_relay() {
    let wires = Wires::with_pods(3);
    let pods = wires.gateway();
    call(&pods).await.unwrap();
    wires.set(GATEWAY, TARGET, Fault::DropsFirstConnection);
    recovers(&pods).await;
    assert_eq!(pods.relayed_pods(), []);
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_is_dead_or_slow_for_everyone_gets_no_relay() {
    let delays = [300, 900, 2_000].map(|millis| Fault::Delays(Duration::from_millis(millis)));
    for fault in delays.into_iter().chain([Fault::DropsAll]) {
        let wires = Wires::with_pods(3);
        for to in [GATEWAY, "p-1", "p-2"] {
            wires.set(TARGET, to, fault);
        }
        let pods = wires.gateway();
        for _ in 0..20 {
            let _ = call(&pods).await;
            assert_eq!(pods.relayed_pods(), [], "{fault:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_healthy_path_is_not_probed() {
    let wires = Wires::with_pods(3);
    let pods = wires.gateway();
    call(&pods).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    assert_eq!(wires.connections.load(Relaxed), 1);
    assert!(wires.bytes.load(Relaxed) < 105_000, "the call and pings");
}

#[tokio::test(start_paused = true)]
async fn both_ends_close_an_idle_connection_that_is_dead() {
    let wires = Wires::with_pods(1);
    let pods = wires.gateway();
    call(&pods).await.unwrap();
    wires.set(GATEWAY, TARGET, Fault::DropsAll);
    wires.set(TARGET, GATEWAY, Fault::DropsAll);
    assert_eq!(wires.open_ends.load(Relaxed), 2);
    sleep(Duration::from_secs(45)).await;
    assert_eq!(wires.open_ends.load(Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_accepts_callers_without_a_certificate_relays_nothing() {
    let wires = Wires::with_pods(2);
    wires.set(GATEWAY, TARGET, Fault::DropsAll);
    let pods = wires.gateway();
    recovers(&pods).await;
    wires.is_permissive.store(true, Relaxed);
    let refused = call(&pods).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    assert!(was_not_sent(&refused), "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn a_relay_makes_one_hop_to_a_known_pod_and_service() {
    let wires = Wires::with_pods(3);
    let relay = Relay::new(
        wires.host("p-1"),
        addresses(2),
        CancellationToken::new(),
        |_| {},
    );
    let probe = "anabranch.shard.v1.PathService/Probe";
    for (path, is_relayed) in [
        (format!("p-2/{probe}"), false),
        (format!("p-0:80/{probe}"), false),
        (format!("p-0/{RELAY_SERVICE}/p-1/{probe}"), false),
        (
            "p-0/anabranch.raft.v1.RaftService/Exchange".to_owned(),
            false,
        ),
        (format!("p-0/{probe}"), true),
    ] {
        let request = http::Request::post(format!("/{RELAY_SERVICE}/{path}")).body(Body::empty());
        let response = relay.clone().oneshot(request.unwrap()).await.unwrap();
        assert_eq!(
            response.headers().contains_key(RELAYED_HEADER),
            is_relayed,
            "{path}"
        );
        assert_eq!(wires.connections.load(Relaxed), usize::from(is_relayed));
    }
}
