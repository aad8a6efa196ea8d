//! Connection pool for one endpoint. HTTP/1.1 uses one connection per concurrent call, HTTP/2 one for all calls.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use anabranch_transfer::Upload;
use bytes::Bytes;
use http::uri::PathAndQuery;
use http::{Request, Response, Uri, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Endpoint, Route};
use crate::link_local;
use crate::proxy::Proxy;
use crate::socket::{self, HTTP1, HTTP2, Socket};

/// Idle HTTP/1.1 connections that the pool keeps. Further ones are closed after their response.
const IDLE_MAX: usize = 64;
/// After this silence, an HTTP/1.1 connection is not used again, and an HTTP/2 connection gets a ping. It is shorter than the timeout of a
/// call, so that a server that vanishes costs one timeout, and not one for each connection of the pool.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// As long as the timeout of a call, because on a slow link a ping waits behind the requests.
const PING_TIMEOUT: Duration = Duration::from_secs(30);

/// HTTP/2 flow-control window of each stream and of the connection. A whole `GetRecords` response fits, so the server
/// never waits for a window update.
const HTTP2_WINDOW_BYTES: u32 = 16 << 20;

/// The same for a dedicated connection. It carries the 2 MiB/s of a subscription, in base64, at a round trip of 400 ms.
const DEDICATED_WINDOW_BYTES: u32 = 2 << 20;
/// On a dedicated HTTP/1.1 connection, the HTTP library reads at most this much before the caller asks for it.
const DEDICATED_BUFFER_BYTES: usize = 32 << 10;
/// The receive buffer of a dedicated socket on a [`Route::Local`], small enough for hundreds of them. Linux doubles it. A connection
/// carries at most this much in one round trip, so all other sockets leave the size to the kernel.
const LOCAL_SOCKET_BYTES: u32 = 128 << 10;

type RequestBody = Upload<Full<Bytes>>;

/// Which connection a request gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sharing {
    /// One of the pool, which takes several MiB of a response while the caller does not read it.
    Pooled,
    /// A new one that takes less, for a subscription. With [`Protocol::Http2`], all requests share one connection anyway.
    Dedicated,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    Http1,
    /// Negotiated by ALPN over TLS. Plain text uses prior knowledge.
    Http2,
}

/// The connection pool of one client.
#[derive(Debug)]
pub struct Connections {
    endpoint: Endpoint,
    tls: Option<Arc<rustls::ClientConfig>>,
    protocol: Protocol,
    route: Route,
    proxy: Option<Proxy>,
    idle: Mutex<Vec<Idle>>,
}

#[derive(Debug)]
struct Idle {
    sender: Sender,
    since: Instant,
}

impl Idle {
    fn new(sender: Sender) -> Self {
        let since = Instant::now();
        Self { sender, since }
    }

    fn is_usable(&self) -> bool {
        match &self.sender {
            Sender::Http1(sender) | Sender::Forwarded(sender) => {
                !sender.is_closed() && self.since.elapsed() < SILENCE_MAX
            }
            Sender::Http2(sender) => !sender.is_closed(),
        }
    }
}

/// One open connection.
#[derive(Debug)]
pub enum Sender {
    Http1(http1::SendRequest<RequestBody>),
    /// HTTP/1.1 to a proxy, which passes each request on.
    Forwarded(http1::SendRequest<RequestBody>),
    Http2(http2::SendRequest<RequestBody>),
}

/// Why a request got no response.
#[derive(Debug)]
pub enum SendError {
    Connect(io::Error),
    Broken(hyper::Error),
}

/// A request that has failed on one connection.
struct FailedSend {
    error: hyper::Error,
    /// The request, if none of it was sent.
    unsent: Option<Request<RequestBody>>,
}

impl Connections {
    /// `tls` is for an endpoint with `https`.
    pub fn new(
        endpoint: Endpoint,
        tls: Option<Arc<rustls::ClientConfig>>,
        protocol: Protocol,
        route: Route,
    ) -> Self {
        let proxy = match route {
            Route::Local | Route::Direct => None,
            Route::Proxied | Route::Guarded => Proxy::of(&endpoint),
        };
        Self {
            endpoint,
            tls,
            protocol,
            route,
            proxy,
            idle: Mutex::default(),
        }
    }

    /// An empty pool for the same endpoint.
    #[must_use]
    pub fn with_route(self, route: Route) -> Self {
        Self::new(self.endpoint, self.tls, self.protocol, route)
    }

    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    pub fn route(&self) -> Route {
        self.route
    }

    /// Sends one request, which has a path and the header `Host`, and returns the response with its connection. After reading the body,
    /// the caller returns the connection with [`Connections::release`], or drops it.
    pub async fn send(
        &self,
        mut request: Request<RequestBody>,
        mut sharing: Sharing,
    ) -> Result<(Response<Incoming>, Sender), SendError> {
        if self.protocol == Protocol::Http2 {
            sharing = Sharing::Pooled;
        }
        while sharing == Sharing::Pooled
            && let Some(mut sender) = self.take_idle()
        {
            self.address(&mut request, &sender);
            match sender.send(request).await {
                Ok(response) => return Ok((response, sender)),
                // The server closed the idle connection. The request was not sent, so another connection can send it.
                Err(FailedSend {
                    unsent: Some(unsent),
                    ..
                }) => request = unsent,
                Err(failed) => return Err(SendError::Broken(failed.error)),
            }
        }
        let mut sender = Box::pin(self.connect(sharing)).await?;
        self.address(&mut request, &sender);
        match sender.send(request).await {
            Ok(response) => Ok((response, sender)),
            Err(failed) => Err(SendError::Broken(failed.error)),
        }
    }

    /// Returns a connection to the pool. Its response must have been read to the end.
    pub fn release(&self, sender: Sender) {
        // An HTTP/2 connection has stayed in the pool, because all calls share it.
        if matches!(sender, Sender::Http2(_)) {
            return;
        }
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_MAX {
            idle.push(Idle::new(sender));
        }
    }

    fn take_idle(&self) -> Option<Sender> {
        let mut idle = self.idle.lock();
        while !idle.last()?.is_usable() {
            idle.pop();
        }
        match &idle.last()?.sender {
            Sender::Http1(_) | Sender::Forwarded(_) => idle.pop().map(|it| it.sender),
            Sender::Http2(sender) => Some(Sender::Http2(sender.clone())),
        }
    }

    /// Names the server in `request` in the way that `sender` needs.
    fn address(&self, request: &mut Request<RequestBody>, sender: &Sender) {
        let path = request.uri().path_and_query().cloned();
        let path = path.unwrap_or_else(|| PathAndQuery::from_static("/"));
        *request.uri_mut() = match sender {
            Sender::Http1(_) => Uri::from(path),
            Sender::Forwarded(_) | Sender::Http2(_) => format!("{}{path}", self.endpoint)
                .parse()
                .expect("an endpoint forms a valid URL"),
        };
        let headers = request.headers_mut();
        match (sender, &self.proxy) {
            (Sender::Forwarded(_), Some(proxy)) => proxy.authorize(headers),
            (Sender::Http2(_), _) => drop(headers.remove(header::HOST)),
            _ => {}
        }
    }

    async fn connect(&self, sharing: Sharing) -> Result<Sender, SendError> {
        let Some(proxy) = &self.proxy else {
            let connected = self.connect_directly(sharing).await;
            return self
                .start(connected.map_err(SendError::Connect)?, sharing)
                .await;
        };

        if self.route == Route::Guarded {
            let checked = link_local::check_host(self.endpoint.host());
            checked.map_err(|error| SendError::Connect(io::Error::other(error)))?;
        }
        let failed = |error: io::Error| SendError::Connect(proxy.failure(&error));
        let to_proxy = proxy.connect(self.tls.as_ref()).await.map_err(failed)?;
        // Many proxies open tunnels only to the port of HTTPS.
        if self.tls.is_none() && self.protocol == Protocol::Http1 {
            return start_http1(to_proxy, sharing).await.map(Sender::Forwarded);
        }
        let tunnel = proxy.tunnel(to_proxy, &self.endpoint).await;
        self.start(tunnel.map_err(failed)?, sharing).await
    }

    async fn connect_directly(&self, sharing: Sharing) -> io::Result<Socket> {
        let is_small = self.route == Route::Local && sharing == Sharing::Dedicated;
        let addresses = match self.route {
            Route::Guarded => {
                link_local::resolve(self.endpoint.host(), self.endpoint.port()).await?
            }
            _ => socket::addresses(&self.endpoint).await?,
        };
        socket::connect(&addresses, is_small.then_some(LOCAL_SOCKET_BYTES)).await
    }

    /// Starts TLS and HTTP on a connection to the server.
    async fn start(&self, mut connected: Socket, sharing: Sharing) -> Result<Sender, SendError> {
        let mut protocol = self.protocol;
        if let Some(config) = &self.tls {
            let offered: &[&[u8]] = match (protocol, sharing) {
                (Protocol::Http2, _) => &[HTTP2],
                // AWS documents `SubscribeToShard` only for HTTP/2. Other servers may lack it.
                (Protocol::Http1, Sharing::Dedicated) if self.route != Route::Local => {
                    &[HTTP2, HTTP1]
                }
                (Protocol::Http1, _) => &[HTTP1],
            };
            let secured = socket::secure(connected, &self.endpoint, config, offered).await;
            let secured = secured.map_err(SendError::Connect)?;
            if secured.get_ref().1.alpn_protocol() == Some(HTTP2) {
                protocol = Protocol::Http2;
            }
            connected = Box::new(secured);
        }
        if protocol == Protocol::Http1 {
            return start_http1(connected, sharing).await.map(Sender::Http1);
        }
        let sender = start_http2(connected, sharing).await?;
        if sharing == Sharing::Pooled {
            let shared = Idle::new(Sender::Http2(sender.clone()));
            self.idle.lock().push(shared);
        }
        Ok(Sender::Http2(sender))
    }
}

async fn start_http1(
    connected: Socket,
    sharing: Sharing,
) -> Result<http1::SendRequest<RequestBody>, SendError> {
    let mut builder = http1::Builder::new();
    if sharing == Sharing::Dedicated {
        builder.max_buf_size(DEDICATED_BUFFER_BYTES);
    }
    let handshake = builder.handshake(TokioIo::new(connected)).await;
    let (sender, connection) = handshake.map_err(SendError::Broken)?;
    // Errors of this task also reach the request that waits for the response.
    tokio::spawn(connection);
    Ok(sender)
}

async fn start_http2(
    connected: Socket,
    sharing: Sharing,
) -> Result<http2::SendRequest<RequestBody>, SendError> {
    let window_bytes = match sharing {
        Sharing::Pooled => HTTP2_WINDOW_BYTES,
        Sharing::Dedicated => DEDICATED_WINDOW_BYTES,
    };
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .initial_stream_window_size(window_bytes)
        .initial_connection_window_size(window_bytes)
        .timer(TokioTimer::new())
        .keep_alive_interval(SILENCE_MAX)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true);
    let handshake = builder.handshake(TokioIo::new(connected)).await;
    let (sender, connection) = handshake.map_err(SendError::Broken)?;
    tokio::spawn(connection);
    Ok(sender)
}

impl Sender {
    async fn send(
        &mut self,
        request: Request<RequestBody>,
    ) -> Result<Response<Incoming>, FailedSend> {
        let response = match self {
            Self::Http1(sender) | Self::Forwarded(sender) => match sender.ready().await {
                Ok(()) => sender.try_send_request(request).await,
                Err(error) => {
                    return Err(FailedSend {
                        error,
                        unsent: Some(request),
                    });
                }
            },
            Self::Http2(sender) => match sender.ready().await {
                Ok(()) => sender.try_send_request(request).await,
                Err(error) => {
                    return Err(FailedSend {
                        error,
                        unsent: Some(request),
                    });
                }
            },
        };
        response.map_err(|mut error| {
            let unsent = error.take_message();
            FailedSend {
                error: error.into_error(),
                unsent,
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_connections_to_a_silent_server_leave_the_pool_within_45_seconds() {
        for protocol in [Protocol::Http1, Protocol::Http2] {
            let endpoint = "http://127.0.0.1:1".parse().expect("an endpoint");
            let pool = Connections::new(endpoint, None, protocol, Route::Direct);
            let (socket, _server) = tokio::io::duplex(4096);
            let sender = pool.start(Box::new(socket), Sharing::Pooled).await;
            pool.release(sender.expect("open"));

            tokio::time::sleep(Duration::from_secs(5)).await;
            pool.release(pool.take_idle().expect("a recent connection"));
            tokio::time::sleep(Duration::from_secs(40)).await;
            assert!(pool.take_idle().is_none(), "{protocol:?}");
        }
    }
}
