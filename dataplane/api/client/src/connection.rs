//! Connection pool for one endpoint. HTTP/1.1 uses one connection per concurrent call, HTTP/2 one for all calls.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

use super::{Endpoint, Scheme};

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

/// With [`Buffers::Small`], the HTTP library reads at most this much before the caller asks for it.
const SMALL_BUFFER_BYTES: usize = 32 << 10;
/// With [`Buffers::Small`], the receive buffer of the socket has this size. Linux doubles it.
const SMALL_SOCKET_BYTES: u32 = 128 << 10;

/// How much of a response a connection takes while the caller does not read it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Buffers {
    /// Several MiB.
    Large,
    /// Small enough for hundreds of subscriptions at a time. This has no effect with HTTP/2, where they share one connection.
    Small,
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
            Sender::Http1(sender) => !sender.is_closed() && self.since.elapsed() < SILENCE_MAX,
            Sender::Http2(sender) => !sender.is_closed(),
        }
    }
}

/// One open connection.
#[derive(Debug)]
pub enum Sender {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
}

/// Why a request got no response.
#[derive(Debug)]
pub enum SendError {
    Connect(std::io::Error),
    Broken(hyper::Error),
}

/// A request that has failed on one connection.
struct FailedSend {
    error: hyper::Error,
    /// The request, if none of it was sent.
    unsent: Option<Request<Full<Bytes>>>,
}

impl Connections {
    pub fn new(
        endpoint: Endpoint,
        tls: Option<Arc<rustls::ClientConfig>>,
        protocol: Protocol,
    ) -> Self {
        Self {
            endpoint,
            tls,
            protocol,
            idle: Mutex::default(),
        }
    }

    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Sends one request and returns the response with its connection. After reading the body, the caller returns the
    /// connection with [`Connections::release`], or drops it.
    pub async fn send(
        &self,
        mut request: Request<Full<Bytes>>,
        buffers: Buffers,
    ) -> Result<(Response<Incoming>, Sender), SendError> {
        let is_pooled = buffers == Buffers::Large || self.protocol == Protocol::Http2;
        while is_pooled && let Some(mut sender) = self.take_idle() {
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
        let buffers = if is_pooled { Buffers::Large } else { buffers };
        let mut sender = self.connect(buffers).await?;
        match sender.send(request).await {
            Ok(response) => Ok((response, sender)),
            Err(failed) => Err(SendError::Broken(failed.error)),
        }
    }

    /// Returns a connection to the pool. Its response must have been read to the end.
    pub fn release(&self, sender: Sender) {
        let mut idle = self.idle.lock();
        // An HTTP/2 connection stays in the pool while it is in use, because all calls share it.
        if matches!(sender, Sender::Http1(_)) && idle.len() < IDLE_MAX {
            idle.push(Idle::new(sender));
        }
    }

    fn take_idle(&self) -> Option<Sender> {
        let mut idle = self.idle.lock();
        while !idle.last()?.is_usable() {
            idle.pop();
        }
        match &idle.last()?.sender {
            Sender::Http1(_) => idle.pop().map(|it| it.sender),
            Sender::Http2(sender) => Some(Sender::Http2(sender.clone())),
        }
    }

    async fn connect(&self, buffers: Buffers) -> Result<Sender, SendError> {
        let host = self.endpoint.host();
        let port = self.endpoint.port();
        let connected = match buffers {
            Buffers::Large => TcpStream::connect((host, port)).await,
            Buffers::Small => connect_small(host, port).await,
        };
        let stream = connected.map_err(SendError::Connect)?;
        stream.set_nodelay(true).map_err(SendError::Connect)?;
        match (&self.tls, self.endpoint.scheme()) {
            (Some(config), Scheme::Https) => {
                let name = ServerName::try_from(self.endpoint.host().to_owned())
                    .map_err(|error| SendError::Connect(std::io::Error::other(error)))?;
                let stream = TlsConnector::from(self.alpn(config))
                    .connect(name, stream)
                    .await
                    .map_err(SendError::Connect)?;
                self.handshake(stream, buffers).await
            }
            _ => self.handshake(stream, buffers).await,
        }
    }

    fn alpn(&self, config: &Arc<rustls::ClientConfig>) -> Arc<rustls::ClientConfig> {
        let mut config = rustls::ClientConfig::clone(config);
        config.alpn_protocols = match self.protocol {
            Protocol::Http1 => vec![b"http/1.1".to_vec()],
            Protocol::Http2 => vec![b"h2".to_vec()],
        };
        Arc::new(config)
    }

    async fn handshake<S>(&self, stream: S, buffers: Buffers) -> Result<Sender, SendError>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let stream = TokioIo::new(stream);
        match self.protocol {
            Protocol::Http1 => {
                let mut builder = http1::Builder::new();
                if buffers == Buffers::Small {
                    builder.max_buf_size(SMALL_BUFFER_BYTES);
                }
                let (sender, connection) =
                    builder.handshake(stream).await.map_err(SendError::Broken)?;
                // Errors of this task also reach the request that waits for the response.
                tokio::spawn(connection);
                Ok(Sender::Http1(sender))
            }
            Protocol::Http2 => {
                let mut builder = http2::Builder::new(TokioExecutor::new());
                builder.initial_stream_window_size(HTTP2_WINDOW_BYTES);
                builder.initial_connection_window_size(HTTP2_WINDOW_BYTES);
                builder
                    .timer(TokioTimer::new())
                    .keep_alive_interval(SILENCE_MAX)
                    .keep_alive_timeout(PING_TIMEOUT)
                    .keep_alive_while_idle(true);
                let (sender, connection) =
                    builder.handshake(stream).await.map_err(SendError::Broken)?;
                tokio::spawn(connection);
                let mut idle = self.idle.lock();
                idle.push(Idle::new(Sender::Http2(sender.clone())));
                Ok(Sender::Http2(sender))
            }
        }
    }
}

/// Connects with a small receive buffer. Tries each address of the host, as [`TcpStream::connect`] does.
async fn connect_small(host: &str, port: u16) -> std::io::Result<TcpStream> {
    let mut result = Err(std::io::Error::other("the host has no address"));
    for address in lookup_host((host, port)).await? {
        let connecting = async {
            let socket = if address.is_ipv4() {
                TcpSocket::new_v4()?
            } else {
                TcpSocket::new_v6()?
            };
            socket.set_recv_buffer_size(SMALL_SOCKET_BYTES)?;
            socket.connect(address).await
        };
        result = connecting.await;
        if result.is_ok() {
            break;
        }
    }
    result
}

impl Sender {
    async fn send(
        &mut self,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, FailedSend> {
        let response = match self {
            Self::Http1(sender) => match sender.ready().await {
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
            let pool = Connections::new(endpoint, None, protocol);
            let (socket, _server) = tokio::io::duplex(4096);
            pool.release(pool.handshake(socket, Buffers::Large).await.expect("open"));

            tokio::time::sleep(Duration::from_secs(5)).await;
            pool.release(pool.take_idle().expect("a recent connection"));
            tokio::time::sleep(Duration::from_secs(40)).await;
            assert!(pool.take_idle().is_none(), "{protocol:?}");
        }
    }
}
