//! The server side: accepts connections from other pods and verifies their certificates.
//!
//! Handshakes run concurrently, so a slow client does not delay others. Their number and duration are bounded.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tracing::warn;

use super::{InternalTls, Io, buffered};
use crate::connection_metrics::ConnectionMetrics;
use crate::internal_tls::certificates::has_name;
use crate::listener::{TLS_HANDSHAKE, accept};
use crate::log_limit::LogLimit;

/// Time limit for a TLS handshake between pods.
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);
/// Concurrent handshakes: enough for all gateways and pods of a large cluster. Further connections wait in the backlog.
const HANDSHAKES_MAX: usize = 512;
/// Interval between log lines about refused connections. A refused client retries ten times a second.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// A connection that may be served.
struct Accepted {
    connection: Box<dyn Io>,
    protocol: Protocol,
}

/// A handshake that has ended.
struct Handshake {
    peer: Option<SocketAddr>,
    result: io::Result<Accepted>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Plain,
    Tls,
}

/// Connections to serve. With `tls`, only those with a valid certificate, except in permissive mode.
pub fn incoming(
    listener: TcpListener,
    tls: Option<InternalTls>,
    metrics: ConnectionMetrics,
) -> BoxStream<'static, io::Result<Box<dyn Io>>> {
    let acceptor = PodAcceptor {
        listener,
        tls,
        metrics,
        handshakes: JoinSet::new(),
        refusals: LogLimit::every(REFUSAL_LOG_INTERVAL),
    };
    Box::pin(stream::unfold(acceptor, |mut acceptor| async move {
        let connection = acceptor.next().await;
        Some((Ok(connection), acceptor))
    }))
}

struct PodAcceptor {
    listener: TcpListener,
    tls: Option<InternalTls>,
    metrics: ConnectionMetrics,
    handshakes: JoinSet<Handshake>,
    refusals: LogLimit,
}

impl PodAcceptor {
    async fn next(&mut self) -> Box<dyn Io> {
        loop {
            tokio::select! {
                Some(finished) = self.handshakes.join_next() => {
                    // A handshake that panicked yields no connection.
                    let Ok(Handshake { peer, result }) = finished else { continue };
                    match result {
                        Ok(Accepted { connection, protocol }) => {
                            self.count(protocol);
                            return connection;
                        }
                        Err(error) => self.refuse(peer, &error),
                    }
                }
                socket = accept(&self.listener), if self.handshakes.len() < HANDSHAKES_MAX => {
                    let Some(tls) = self.tls.clone() else {
                        self.count(Protocol::Plain);
                        return Box::new(socket);
                    };
                    let peer = socket.peer_addr().ok();
                    self.handshakes.spawn(async move {
                        let result = tls.accept(socket).await;
                        Handshake { peer, result }
                    });
                }
            }
        }
    }

    fn count(&self, protocol: Protocol) {
        match protocol {
            Protocol::Plain => self.metrics.plain.inc(),
            Protocol::Tls => self.metrics.tls.inc(),
        }
    }

    fn refuse(&self, peer: Option<SocketAddr>, error: &io::Error) {
        self.metrics.refused.inc();
        let Some(refused_before) = self.refusals.count() else {
            return;
        };
        let peer = peer.map(|peer| peer.ip()).map(tracing::field::display);
        warn!(peer, %error, refused_before, "refused a connection from another pod: TLS handshake failed");
    }
}

impl InternalTls {
    async fn accept(self, socket: TcpStream) -> io::Result<Accepted> {
        let handshake = timeout(HANDSHAKE_MAX, self.handshake(socket)).await;
        handshake.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
    }

    async fn handshake(&self, socket: TcpStream) -> io::Result<Accepted> {
        if self.plain_text.is_allowed() {
            let mut first = [0];
            if socket.peek(&mut first).await? == 1 && first[0] != TLS_HANDSHAKE {
                return Ok(Accepted {
                    connection: self.plain(socket),
                    protocol: Protocol::Plain,
                });
            }
        }
        let acceptor = TlsAcceptor::from(self.certificates.current().server.clone());
        let stream = acceptor.accept(buffered(socket)).await?;
        let (_, session) = stream.get_ref();
        has_name(session.peer_certificates(), &self.name).map_err(io::Error::other)?;
        Ok(Accepted {
            connection: Box::new(stream),
            protocol: Protocol::Tls,
        })
    }
}
