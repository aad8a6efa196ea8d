//! Accepts connections and serves HTTP/1.1 and HTTP/2 on one port.
//!
//! Limits the number of connections and closes idle ones. Without TLS, the first bytes select the protocol: HTTP/2 with
//! prior knowledge or HTTP/1.1 (AWS's SDKs never use Upgrade). With TLS, ALPN selects it. Knows nothing of Kinesis: the
//! caller provides the request handler. Invariant: at most `connections_max` connections are open. Further ones wait in
//! the backlog.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

use crate::handler::RequestHandler;
use crate::hangup::Hangup;
use crate::head_timeout::HeadTimer;
use crate::idle_timeout::IdleTimeout;
use crate::internal_tls::Io;
use crate::tls::TlsFiles;
use crate::watched_file::WatchedFile;

/// First byte of a TLS handshake. HTTP without TLS starts with a letter.
pub(crate) const TLS_HANDSHAKE: u8 = 22;

/// Time limit for a client's TLS handshake.
const TLS_HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// Concurrent HTTP/2 streams of a connection. The Java SDK needs up to its `maxConcurrency` (50 by default), KCL one
/// for each shard.
const HTTP2_STREAMS_MAX: u32 = 1024;

/// HTTP/2 flow-control window, in bytes: a whole `PutRecords` body without a stall.
const HTTP2_WINDOW_BYTES: u32 = 2 * 1024 * 1024;

/// Each connection keeps its read buffer, and hyper's default grows to 400 KiB. It also limits the head of a request.
const HTTP1_BUFFER_BYTES_MAX: usize = 64 << 10;

/// Pause after `accept` failed, for example without free file descriptors. An immediate retry would spin.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// Time limits for clients.
#[derive(Debug, Clone, Copy)]
pub struct ClientTimeouts {
    /// Until a request head is complete, from its first byte (HTTP/1.1).
    pub request_head_max: Duration,
    /// Without a byte in either direction.
    pub idle_max: Duration,
}

/// Whether a port speaks TLS, and what handles its requests.
#[derive(Clone)]
pub enum Protocols {
    Plain(RequestHandler),
    Tls(RequestHandler, Arc<WatchedFile<TlsFiles>>),
    /// The first byte of a connection selects the handler.
    Both {
        plain: RequestHandler,
        secure: RequestHandler,
        certificate: Arc<WatchedFile<TlsFiles>>,
    },
}

impl Protocols {
    /// TLS if there is a certificate, and otherwise plain text.
    pub fn only(handler: RequestHandler, certificate: Option<Arc<WatchedFile<TlsFiles>>>) -> Self {
        match certificate {
            Some(certificate) => Self::Tls(handler, certificate),
            None => Self::Plain(handler),
        }
    }

    async fn serve(self, socket: TcpStream, connections: &Connections) {
        let (handler, certificate) = match self {
            Self::Plain(handler) => (handler, None),
            Self::Tls(handler, certificate) => (handler, Some(certificate)),
            Self::Both {
                plain,
                secure,
                certificate,
            } => {
                let mut first = [0];
                match timeout(TLS_HANDSHAKE_MAX, socket.peek(&mut first)).await {
                    Ok(Ok(1)) if first[0] == TLS_HANDSHAKE => (secure, Some(certificate)),
                    _ => (plain, None),
                }
            }
        };
        match certificate {
            None => serve_connection(Box::new(socket), handler, connections).await,
            Some(tls) => serve_tls(socket, handler, &tls, connections).await,
        }
    }
}

/// Connections of several listeners that share one limit.
#[derive(Debug, Clone)]
pub struct Connections {
    timeouts: ClientTimeouts,
    slots: Arc<Semaphore>,
    /// The number of accepted connections that wait for a slot.
    waiting: watch::Sender<usize>,
    tasks: TaskTracker,
    stop: CancellationToken,
    /// A child of `stop` that ends the connections that are open now.
    closing: Arc<Mutex<CancellationToken>>,
}

impl Connections {
    /// Allows `connections_max` connections. When `stop` is cancelled, they finish their current requests.
    pub fn new(connections_max: usize, timeouts: ClientTimeouts, stop: CancellationToken) -> Self {
        Self {
            timeouts,
            slots: Arc::new(Semaphore::new(connections_max)),
            waiting: watch::Sender::new(0),
            tasks: TaskTracker::new(),
            closing: Arc::new(Mutex::new(stop.child_token())),
            stop,
        }
    }

    /// Serves connections from `listener` until stopped.
    pub fn serve(
        self,
        listener: TcpListener,
        handler: RequestHandler,
        tls: Option<Arc<WatchedFile<TlsFiles>>>,
    ) -> BoxFuture<'static, ()> {
        self.serve_protocols(listener, Protocols::only(handler, tls))
    }

    /// Like [`Self::serve`], for a port that may speak both plain text and TLS.
    pub fn serve_protocols(
        self,
        listener: TcpListener,
        protocols: Protocols,
    ) -> BoxFuture<'static, ()> {
        Box::pin(self.accept_until_stop(listener, protocols))
    }

    async fn accept_until_stop(self, listener: TcpListener, protocols: Protocols) {
        while let Some(socket) = self.accept(&listener).await {
            let Some(slot) = self.slot().await else {
                return;
            };
            let connections = self.clone();
            let protocols = protocols.clone();
            self.tasks.spawn(async move {
                let _slot = slot;
                protocols.serve(socket, &connections).await;
            });
        }
    }

    /// Closes the open connections after their current requests. New connections are still served.
    pub fn close_open(&self) {
        std::mem::replace(&mut *self.closing.lock(), self.stop.child_token()).cancel();
    }

    /// Waits until every connection has ended, for at most `grace`.
    pub async fn drain(&self, grace: Duration) {
        self.tasks.close();
        if timeout(grace, self.tasks.wait()).await.is_err() {
            warn!(
                open = self.tasks.len(),
                "connections still open at the end of the grace period"
            );
        }
    }

    /// Waits for a free connection slot. Meanwhile, idle HTTP/1.1 connections close to make room.
    async fn slot(&self) -> Option<OwnedSemaphorePermit> {
        if let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() {
            return Some(slot);
        }
        self.waiting.send_modify(|count| *count += 1);
        let slot = Arc::clone(&self.slots).acquire_owned().await;
        self.waiting.send_modify(|count| *count -= 1);
        slot.ok()
    }

    async fn accept(&self, listener: &TcpListener) -> Option<TcpStream> {
        tokio::select! {
            () = self.stop.cancelled() => None,
            accepted = accept(listener) => Some(accepted),
        }
    }
}

/// Accepts a connection. Cancel-safe.
pub(crate) async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        let accepted = listener.accept().await;
        match accepted.and_then(|(socket, _)| socket.set_nodelay(true).map(|()| socket)) {
            Ok(socket) => return socket,
            Err(error) if is_of_one_connection(&error) => {}
            Err(error) => {
                warn!(%error, "cannot accept connections");
                tokio::time::sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

/// Whether the error concerns only one connection and not the listener.
fn is_of_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionRefused
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::InvalidInput
    )
}

async fn serve_tls(
    socket: TcpStream,
    handler: RequestHandler,
    tls: &WatchedFile<TlsFiles>,
    connections: &Connections,
) {
    let acceptor = TlsAcceptor::from(tls.current());
    match timeout(TLS_HANDSHAKE_MAX, acceptor.accept(socket)).await {
        Ok(Ok(stream)) => serve_connection(Box::new(stream), handler, connections).await,
        Ok(Err(error)) => debug!(%error, "TLS handshake failed"),
        Err(_) => debug!("TLS handshake timed out"),
    }
}

async fn serve_connection(stream: Box<dyn Io>, handler: RequestHandler, connections: &Connections) {
    let stream = IdleTimeout::new(stream, connections.timeouts.idle_max);
    let head_timer = HeadTimer::new(stream.reads(), connections.waiting.subscribe());
    let hangup = Hangup::of_connection();
    let builder = connection_builder(hangup.clone(), head_timer, connections.timeouts);
    let connection = builder.serve_connection(TokioIo::new(stream), handler);
    tokio::pin!(connection);
    let closing = connections.closing.lock().clone();
    let serving = async {
        tokio::select! {
            ended = connection.as_mut() => ended,
            () = closing.cancelled() => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        }
    };
    if let Some(Err(error)) = hangup.run(serving).await {
        debug!(error, "connection ended");
    }
}

fn connection_builder(
    hangup: Hangup,
    head_timer: HeadTimer,
    timeouts: ClientTimeouts,
) -> auto::Builder<Hangup> {
    let mut builder = auto::Builder::new(hangup);
    builder
        .http1()
        .timer(head_timer)
        .header_read_timeout(timeouts.request_head_max)
        .max_buf_size(HTTP1_BUFFER_BYTES_MAX)
        .half_close(false);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(HTTP2_STREAMS_MAX)
        .initial_stream_window_size(HTTP2_WINDOW_BYTES)
        .initial_connection_window_size(4 * HTTP2_WINDOW_BYTES)
        .keep_alive_interval(Duration::from_secs(20))
        .keep_alive_timeout(Duration::from_secs(20));
    builder
}

#[cfg(test)]
mod tests {
    use axum::response::Response;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
    use tokio::time::{Instant, sleep};

    use super::*;

    const TIMEOUTS: ClientTimeouts = ClientTimeouts {
        request_head_max: Duration::from_secs(10),
        idle_max: Duration::from_mins(10),
    };

    fn one_slot() -> Connections {
        Connections::new(1, TIMEOUTS, CancellationToken::new())
    }

    async fn connect(connections: &Connections) -> DuplexStream {
        let (client, server) = tokio::io::duplex(4096);
        let slot = connections.slot().await;
        let connections = connections.clone();
        let handler = RequestHandler::new(|_| Box::pin(async { Ok(Response::default()) }));
        tokio::spawn(async move {
            let _slot = slot;
            serve_connection(Box::new(server), handler, &connections).await;
        });
        client
    }

    async fn request(client: &mut DuplexStream) {
        let head = b"GET / HTTP/1.1\r\nHost: x\r\n\r\n";
        client.write_all(head).await.expect("open");
        let mut response = Vec::with_capacity(4096);
        client.read_buf(&mut response).await.expect("a response");
        assert!(response.starts_with(b"HTTP/1.1 200"));
    }

    /// In seconds of the paused clock.
    async fn time_until_closed(client: &mut DuplexStream) -> u64 {
        let began = Instant::now();
        client.read_to_end(&mut Vec::new()).await.expect("closed");
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_stays_between_requests_until_it_is_idle() {
        let mut client = connect(&one_slot()).await;
        request(&mut client).await;
        sleep(Duration::from_mins(9)).await;
        request(&mut client).await;
        assert_eq!(time_until_closed(&mut client).await, 600);
    }

    #[tokio::test(start_paused = true)]
    async fn closing_the_open_connections_does_not_affect_later_ones() {
        let connections = one_slot();
        let mut earlier = connect(&connections).await;
        request(&mut earlier).await;
        connections.close_open();
        assert_eq!(time_until_closed(&mut earlier).await, 0);

        let mut later = connect(&connections).await;
        request(&mut later).await;
        assert_eq!(time_until_closed(&mut later).await, 600);
    }

    #[tokio::test(start_paused = true)]
    async fn the_limit_of_each_head_starts_with_its_first_byte() {
        for earlier_requests in [0, 1, 2] {
            let mut client = connect(&one_slot()).await;
            for _ in 0..earlier_requests {
                request(&mut client).await;
            }
            sleep(Duration::from_secs(8)).await;
            client.write_all(b"GET / ").await.expect("open");
            sleep(Duration::from_secs(6)).await;
            client.write_all(b"HTTP").await.expect("open");
            assert_eq!(time_until_closed(&mut client).await, 4);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_makes_room_for_a_new_one() {
        let connections = one_slot();
        let mut idle = connect(&connections).await;
        request(&mut idle).await;
        let began = Instant::now();
        request(&mut connect(&connections).await).await;
        assert_eq!(began.elapsed().as_secs(), 10);
        assert_eq!(time_until_closed(&mut idle).await, 0);
    }
}
