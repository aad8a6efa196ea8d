//! The real client and its watches against an API server that dies. Connections are in memory, so that time can be paused.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::join_all;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::runtime::watcher::Config;
use parking_lot::Mutex;
use serde_json::json;
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream, ReadBuf,
};
use tokio::time::{Instant, sleep};

use crate::connect::client_over;
use crate::deadline::watch_duration;
use crate::watch::follow_with_health;
use crate::watch_health::{WatchHealth, register_watch_metrics};

const SECOND: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(100);

/// Serves one object without a spec, whatever the kind.
#[derive(Clone, Default)]
pub(crate) struct ApiServer(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    version: u64,
    /// A watch from an earlier version gets 410 Gone.
    compacted: u64,
    /// The time between the head and the body of a list.
    list_time: Duration,
    lists: usize,
    connections: usize,
    /// So many of the first connections stay open and send nothing.
    dead_connections: usize,
    refuses_connections: bool,
}

impl ApiServer {
    pub(crate) fn client(&self) -> kube::Client {
        let server = self.clone();
        let connector = tower::service_fn(move |_| std::future::ready(server.accept()));
        let config = kube::Config::new("http://127.0.0.1".parse().expect("a URL"));
        client_over(connector, &config).expect("a client")
    }

    /// Another server takes new connections.
    fn fail_over(&self) {
        let mut state = self.0.lock();
        state.dead_connections = state.connections;
    }

    pub(crate) fn lose_power(&self) {
        self.fail_over();
        self.0.lock().refuses_connections = true;
    }

    fn accept(&self) -> io::Result<TokioIo<Socket>> {
        let mut state = self.0.lock();
        if state.refuses_connections {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        state.connections += 1;
        let (client, socket) = tokio::io::duplex(4096);
        let session = Session {
            state: Arc::clone(&self.0),
            number: state.connections,
            socket,
        };
        tokio::spawn(session.serve());
        Ok(TokioIo::new(Socket(client)))
    }
}

/// The server's end of one connection.
struct Session {
    state: Arc<Mutex<State>>,
    number: usize,
    socket: DuplexStream,
}

impl Session {
    async fn serve(mut self) -> io::Result<()> {
        loop {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(self.socket.read_u8().await?.into());
            }
            let target = head.split(' ').nth(1).expect("a request line");
            self.send("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n")
                .await?;
            if let Some(duration) = watch_duration(&target.parse().expect("a URI")) {
                let from = target
                    .split('&')
                    .find_map(|pair| pair.strip_prefix("resourceVersion=")?.parse().ok());
                self.watch(from.expect("a version"), duration).await?;
            } else {
                self.list().await?;
            }
            self.send("0\r\n\r\n").await?;
        }
    }

    async fn list(&mut self) -> io::Result<()> {
        self.state.lock().lists += 1;
        let list_time = self.state.lock().list_time;
        sleep(list_time).await;
        let item = object(self.state.lock().version);
        self.send_line(json!({ "metadata": item["metadata"], "items": [item] }))
            .await
    }

    async fn watch(&mut self, mut sent: u64, duration: Duration) -> io::Result<()> {
        if sent < self.state.lock().compacted {
            return self
                .send_line(json!({ "type": "ERROR", "object": { "code": 410 } }))
                .await;
        }
        let end = Instant::now() + duration;
        while Instant::now() < end {
            if sent < self.state.lock().version {
                sent += 1;
                self.send_line(json!({ "type": "MODIFIED", "object": object(sent) }))
                    .await?;
            }
            sleep(TICK).await;
        }
        Ok(())
    }

    async fn send_line(&mut self, value: serde_json::Value) -> io::Result<()> {
        let line = format!("{value}\n");
        self.send(&format!("{:x}\r\n{line}\r\n", line.len())).await
    }

    async fn send(&mut self, text: &str) -> io::Result<()> {
        if self.number <= self.state.lock().dead_connections {
            std::future::pending::<()>().await;
        }
        self.socket.write_all(text.as_bytes()).await
    }
}

fn object(version: u64) -> serde_json::Value {
    json!({ "metadata": { "name": "key", "resourceVersion": version.to_string() } })
}

/// The client's end of one connection.
struct Socket(DuplexStream);

impl Connection for Socket {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// A running watch of the server's object.
struct Watching {
    server: ApiServer,
    api: kube::Api<Secret>,
    health: Arc<WatchHealth>,
    version: Arc<Mutex<String>>,
}

impl Watching {
    async fn start() -> Self {
        let server = ApiServer::default();
        let api = kube::Api::namespaced(server.client(), "streams");
        let health = WatchHealth::new("keys");
        let version = Arc::new(Mutex::new(String::new()));
        let seen = Arc::clone(&version);
        tokio::spawn(follow_with_health(
            api.clone(),
            Config::default(),
            Arc::clone(&health),
            Secret::name_any,
            |secret| secret.resource_version().expect("a version"),
            move |all| seen.lock().clone_from(&all["key"]),
        ));
        sleep(TICK).await;
        assert_eq!(*version.lock(), "0");
        Self {
            server,
            api,
            health,
            version,
        }
    }

    async fn request(&self) -> kube::Result<Secret> {
        self.api.get("key").await
    }

    async fn fill_pool(&self) {
        self.server.0.lock().list_time = TICK;
        let responses = join_all((0..8).map(|_| self.request())).await;
        assert!(responses.iter().all(Result::is_ok));
        assert!(self.server.0.lock().connections > 8);
    }
}

#[tokio::test(start_paused = true)]
async fn a_quiet_watch_never_fails_and_needs_no_new_list_or_connection() {
    let watching = Watching::start().await;
    let connections = watching.server.0.lock().connections;
    for _ in 0..600 {
        sleep(SECOND).await;
        assert_eq!(watching.health.failing_for(), None);
    }
    assert_eq!(watching.server.0.lock().lists, 1);
    assert_eq!(watching.server.0.lock().connections, connections);
}

#[tokio::test(start_paused = true)]
async fn a_change_arrives_within_45_seconds_whenever_the_connections_die() {
    for age in 0..35 {
        let watching = Watching::start().await;
        sleep(SECOND * age).await;
        watching.fill_pool().await;
        let lists = watching.server.0.lock().lists;
        watching.server.fail_over();
        watching.server.0.lock().version = 1;

        sleep(SECOND * 45).await;
        assert_eq!(*watching.version.lock(), "1", "after {age} s");
        assert_eq!(watching.health.failing_for(), None);
        assert_eq!(watching.server.0.lock().lists, lists);
    }
}

#[tokio::test(start_paused = true)]
async fn only_one_request_waits_on_the_dead_connections_of_the_pool() {
    let watching = Watching::start().await;
    watching.fill_pool().await;
    watching.server.fail_over();
    let error = watching.request().await.expect_err("no head").to_string();
    let expected = "not responded to GET /api/v1/namespaces/streams/secrets/key within 20s";
    assert!(error.contains(expected), "{error}");
    watching.request().await.expect("a new connection");
}

#[tokio::test(start_paused = true)]
async fn a_request_fails_if_the_body_of_its_response_is_late() {
    let watching = Watching::start().await;
    watching.server.0.lock().list_time = SECOND * 21;
    let error = watching.request().await.expect_err("no body").to_string();
    assert!(error.contains("has not responded"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_objects_count_as_old_until_the_watch_has_caught_up() {
    let registry = prometheus::Registry::new();
    register_watch_metrics(&registry).expect("registered");
    let watching = Watching::start().await;
    watching.server.lose_power();
    sleep(SECOND * 645).await;
    assert!(registry.gather()[0].get_metric()[0].get_gauge().get_value() >= 600.0);

    {
        let mut state = watching.server.0.lock();
        state.refuses_connections = false;
        state.version = 9;
        state.compacted = 9;
        state.list_time = SECOND * 15;
    }
    sleep(SECOND * 14).await;
    assert_eq!(*watching.version.lock(), "0");
    assert!(watching.health.failing_for() > Some(SECOND * 600));

    sleep(SECOND * 10).await;
    assert_eq!(*watching.version.lock(), "9");
    assert_eq!(watching.health.failing_for(), None);
}
