//! Connection pool for one endpoint. HTTP/1.1 uses one connection per concurrent call, HTTP/2 one for all calls.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use std::{io, iter};

use anabranch_domain::with_causes;
use anabranch_transfer::Upload;
use anabranch_user_files::tls::client_trusting;
use bytes::Bytes;
use http::{Request, Response, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::{ClientConfig, RootCertStore};

use crate::connector::{Connector, ProxyUse};
use crate::link_local::LinkLocalError;
use crate::{Endpoint, Route, trust};

/// The names of the protocols in ALPN.
const HTTP1: &[u8] = b"http/1.1";
const HTTP2: &[u8] = b"h2";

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
const LOCAL_SOCKET_BYTES: usize = 128 << 10;

type RequestBody = Upload<Full<Bytes>>;
type Pool = Client<HttpsConnector<Connector>, RequestBody>;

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

/// The connections of one client.
#[derive(Debug)]
pub struct Connections {
    endpoint: Endpoint,
    tls: Option<Arc<ClientConfig>>,
    protocol: Protocol,
    route: Route,
    proxy: Option<ProxyUse>,
    pooled: Pool,
    dedicated: Pool,
}

/// Why a request got no response.
#[derive(Debug)]
pub enum SendError {
    Connect(io::Error),
    Broken(Box<dyn Error + Send + Sync>),
}

impl Connections {
    /// `tls` is for an endpoint with `https`.
    pub fn new(
        endpoint: Endpoint,
        tls: Option<Arc<ClientConfig>>,
        protocol: Protocol,
        route: Route,
    ) -> Self {
        let url = endpoint
            .to_string()
            .parse()
            .ok()
            .filter(|_| matches!(route, Route::Proxied | Route::Guarded));
        let proxy = url
            .and_then(|url| Matcher::from_env().intercept(&url))
            .map(|proxy| ProxyUse {
                proxy,
                tls: offering(
                    tls.clone()
                        .or_else(|| trust::tls_config(None).ok())
                        .as_deref(),
                    &[HTTP1],
                ),
                // Many proxies open tunnels only to the port of HTTPS.
                forwards: tls.is_none() && protocol == Protocol::Http1,
            });
        let pool = |sharing| {
            let connector = Connector {
                endpoint: endpoint.clone(),
                proxy: proxy.clone(),
                is_guarded: route == Route::Guarded,
                receive_bytes: (route == Route::Local && sharing == Sharing::Dedicated)
                    .then_some(LOCAL_SOCKET_BYTES),
            };
            let protocols: &[&[u8]] = match (protocol, sharing) {
                (Protocol::Http2, _) => &[HTTP2],
                // AWS documents `SubscribeToShard` only for HTTP/2. Other servers may lack it.
                (Protocol::Http1, Sharing::Dedicated) if route != Route::Local => &[HTTP2, HTTP1],
                (Protocol::Http1, _) => &[HTTP1],
            };
            new_pool(
                (connector, offering(tls.as_deref(), protocols)).into(),
                protocol,
                sharing,
            )
        };
        Self {
            pooled: pool(Sharing::Pooled),
            dedicated: pool(Sharing::Dedicated),
            endpoint,
            tls,
            protocol,
            route,
            proxy,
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

    /// Sends one request, whose URL is only a path.
    pub async fn send(
        &self,
        mut request: Request<RequestBody>,
        sharing: Sharing,
    ) -> Result<Response<Incoming>, SendError> {
        let url = format!("{}{}", self.endpoint, request.uri());
        *request.uri_mut() = url.parse().expect("an endpoint forms a valid URL");
        // The pool adds the header again unless it uses HTTP/2.
        request.headers_mut().remove(header::HOST);
        let forwarding = self.proxy.as_ref().filter(|it| it.forwards);
        if let Some(password) = forwarding.and_then(|it| it.proxy.basic_auth()) {
            request
                .headers_mut()
                .insert(header::PROXY_AUTHORIZATION, password.clone());
        }
        let pool = match (sharing, self.protocol) {
            (Sharing::Dedicated, Protocol::Http1) => &self.dedicated,
            _ => &self.pooled,
        };
        let response = pool.request(request).await.map_err(|error| {
            if error.is_connect() {
                SendError::Connect(self.reason(&error))
            } else {
                SendError::Broken(with_causes(error.source().unwrap_or(&error)).into())
            }
        })?;
        // Kinesis uses neither status, and some proxies answer a wrong password with 401.
        match (forwarding, response.status()) {
            (Some(ProxyUse { proxy, .. }), status) if matches!(status.as_u16(), 401 | 407) => {
                let reason = format!(
                    "proxy {}: {status}: check its user and password",
                    proxy.uri()
                );
                Err(SendError::Connect(io::Error::other(reason)))
            }
            _ => Ok(response),
        }
    }

    /// The innermost cause of a failure to connect. Callers look for the two types that it keeps.
    fn reason(&self, error: &(dyn Error + 'static)) -> io::Error {
        // The source of an `io::Error` is that of the error within it, which would be skipped.
        let causes = iter::successors(Some(error), |&error| {
            match error.downcast_ref::<io::Error>() {
                Some(wrapper) => wrapper.get_ref().map(|inner| inner as _),
                None => error.source(),
            }
        });
        let cause = causes.last().unwrap_or(error);
        if let Some(tls) = cause.downcast_ref::<rustls::Error>() {
            io::Error::other(tls.clone())
        } else if let Some(address) = cause.downcast_ref::<LinkLocalError>() {
            io::Error::other(*address)
        } else if let Some(ProxyUse { proxy, .. }) = &self.proxy {
            // This URL has no password.
            io::Error::other(format!("proxy {}: {cause}", proxy.uri()))
        } else {
            io::Error::other(cause.to_string())
        }
    }
}

/// Without `tls`, no server is trusted.
fn offering(tls: Option<&ClientConfig>, protocols: &[&[u8]]) -> Arc<ClientConfig> {
    let mut config = tls
        .cloned()
        .unwrap_or_else(|| client_trusting(RootCertStore::empty()));
    config.alpn_protocols = protocols.iter().copied().map(Vec::from).collect();
    Arc::new(config)
}

fn new_pool(connector: HttpsConnector<Connector>, protocol: Protocol, sharing: Sharing) -> Pool {
    let mut builder = Client::builder(TokioExecutor::new());
    let (idle_max, window_bytes) = match sharing {
        Sharing::Pooled => (IDLE_MAX, HTTP2_WINDOW_BYTES),
        Sharing::Dedicated => {
            builder.http1_max_buf_size(DEDICATED_BUFFER_BYTES);
            (0, DEDICATED_WINDOW_BYTES)
        }
    };
    builder
        .timer(TokioTimer::new())
        .pool_timer(TokioTimer::new())
        .pool_max_idle_per_host(idle_max)
        .pool_idle_timeout((protocol == Protocol::Http1).then_some(SILENCE_MAX))
        .http2_only(protocol == Protocol::Http2)
        .http2_initial_stream_window_size(window_bytes)
        .http2_initial_connection_window_size(window_bytes)
        .http2_keep_alive_interval(SILENCE_MAX)
        .http2_keep_alive_timeout(PING_TIMEOUT)
        .http2_keep_alive_while_idle(true)
        .build(connector)
}
