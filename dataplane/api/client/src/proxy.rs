//! Connects through the HTTP proxy of the environment. The variables mean the same as for `reqwest`, which uses the same matcher.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Request, Uri, header};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;

use crate::socket::{self, HTTP1, Socket};
use crate::{Endpoint, Scheme, trust};

#[derive(Debug)]
pub(crate) struct Proxy(Intercept);

impl Proxy {
    /// The proxy that the environment names for `server`, if any.
    pub(crate) fn of(server: &Endpoint) -> Option<Self> {
        let url: Uri = server.to_string().parse().ok()?;
        Matcher::from_env().intercept(&url).map(Self)
    }

    /// Adds the user and the password of the proxy's URL, if it has them.
    pub(crate) fn authorize(&self, headers: &mut HeaderMap) {
        if let Some(value) = self.0.basic_auth() {
            headers.insert(header::PROXY_AUTHORIZATION, value.clone());
        }
    }

    /// Names the proxy in one of its errors. The URL has no password.
    pub(crate) fn failure(&self, error: &io::Error) -> io::Error {
        io::Error::other(format!("proxy {}: {error}", self.0.uri()))
    }

    /// Connects to the proxy. If its URL has `https`, it is checked with `tls`, or else with the system's authorities.
    pub(crate) async fn connect(&self, tls: Option<&Arc<ClientConfig>>) -> io::Result<Socket> {
        let url = self.0.uri().to_string();
        let endpoint = url.parse::<Endpoint>().map_err(io::Error::other)?;
        let addresses = socket::addresses(&endpoint).await?;
        let plain = socket::connect(&addresses, None).await?;
        if endpoint.scheme() == Scheme::Http {
            return Ok(plain);
        }
        let config = match tls {
            Some(config) => Arc::clone(config),
            None => trust::tls_config(None).map_err(io::Error::other)?,
        };
        let secured = socket::secure(plain, &endpoint, &config, &[HTTP1]).await?;
        Ok(Box::new(secured))
    }

    /// Turns a connection to the proxy into one to `server`.
    pub(crate) async fn tunnel(&self, to_proxy: Socket, server: &Endpoint) -> io::Result<Socket> {
        let authority = server.host_and_port();
        let mut request = Request::connect(&authority)
            .header(header::HOST, &authority)
            .body(Empty::<Bytes>::new())
            .map_err(io::Error::other)?;
        self.authorize(request.headers_mut());

        let handshake = http1::handshake(TokioIo::new(to_proxy)).await;
        let (mut sender, connection) = handshake.map_err(io::Error::other)?;
        tokio::spawn(connection.with_upgrades());
        let response = sender.send_request(request).await;
        let response = response.map_err(io::Error::other)?;
        let status = response.status();
        if !status.is_success() {
            return Err(io::Error::other(format!("CONNECT is refused: {status}")));
        }
        let tunnel = hyper::upgrade::on(response).await;
        Ok(Box::new(TokioIo::new(tunnel.map_err(io::Error::other)?)))
    }
}
