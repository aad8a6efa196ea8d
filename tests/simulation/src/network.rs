//! Connects the real gRPC code to turmoil's simulated TCP, in both directions, and applies the faults of the links.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use anabranch_domain::PodName;
use anabranch_net::{Connector, Io};
use anabranch_shard_api::PodAddresses;
use futures_util::stream::{self, BoxStream};
use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use tonic::transport::{Channel, Endpoint};
use turmoil::net::{TcpListener, TcpStream};

use crate::links::{Link, LinkFault, PACKET_BYTES};
use crate::trace;

/// Port of every pod.
pub(crate) const PORT: u16 = 9_000;

/// The time after which TCP sends a dropped packet again.
const RETRANSMISSION: Duration = Duration::from_millis(200);

pub(crate) fn addresses(pods: &[PodName]) -> PodAddresses {
    PodAddresses::Listed(listed(pods))
}

/// The addresses for a gateway that shares its zone with the pod `near`. Each other pod has a zone of its own.
pub(crate) fn addresses_beside(pods: &[PodName], near: &PodName) -> PodAddresses {
    PodAddresses::Zoned {
        pods: listed(pods),
        near: vec![near.clone()],
    }
}

fn listed(pods: &[PodName]) -> Vec<(PodName, String)> {
    pods.iter()
        .map(|pod| (pod.clone(), format!("{pod}:{PORT}")))
        .collect()
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct SimulatedNetwork;

impl Connector for SimulatedNetwork {
    fn connect_lazy(&self, endpoint: Endpoint) -> Channel {
        endpoint.connect_with_connector_lazy(tower::service_fn(|uri: Uri| async move {
            let host = uri.host().unwrap_or_default();
            let connection = Connection::open(host, uri.port_u16().unwrap_or(PORT)).await;
            connection.map(TokioIo::new)
        }))
    }
}

/// Accepts connections to this host.
pub(crate) async fn incoming() -> io::Result<BoxStream<'static, io::Result<Box<dyn Io>>>> {
    let listener = TcpListener::bind(("0.0.0.0", PORT)).await?;
    Ok(Box::pin(stream::unfold(listener, |listener| async move {
        let accepted = listener.accept().await;
        let connection = accepted.and_then(|(stream, _)| Connection::accepted(stream));
        Some((connection.map(|it| Box::new(it) as Box<dyn Io>), listener))
    })))
}

/// One end of a connection. It holds back what its link drops, and all that follows, until the link works again. The
/// sender notices nothing, as with a real socket whose buffer has room.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: TcpStream,
    /// From the other end to this one.
    inbound: Link,
    /// From the client to the server.
    opened: Link,
    opened_at: Duration,
    /// The next packet, which the link has not carried yet.
    packet: Vec<u8>,
    /// What the reader gets after `delay`.
    carried: Vec<u8>,
    delay: Option<Pin<Box<Sleep>>>,
}

impl Connection {
    async fn open(host: &str, port: u16) -> io::Result<Self> {
        let mut connection = Self::accepted(TcpStream::connect((host, port)).await?)?;
        connection.opened = connection.inbound.reversed();
        // The handshake needs both directions.
        while connection.is_silent() || connection.opened.fault() == Some(LinkFault::DropsAll) {
            sleep(RETRANSMISSION).await;
        }
        Ok(connection)
    }

    fn accepted(stream: TcpStream) -> io::Result<Self> {
        let inbound = Link {
            from: stream.peer_addr()?.ip(),
            to: stream.local_addr()?.ip(),
        };
        Ok(Self {
            stream,
            inbound,
            opened: inbound,
            opened_at: trace::now(),
            packet: Vec::new(),
            carried: Vec::new(),
            delay: None,
        })
    }

    /// Whether nothing arrives, not even the end of the connection.
    fn is_silent(&self) -> bool {
        match self.inbound.fault() {
            Some(LinkFault::DropsAll) => true,
            Some(LinkFault::DropsEstablished { before }) if self.opened_at < before => true,
            _ => self.opened.fault() == Some(LinkFault::DropsConnections),
        }
    }

    /// Fills the packet with what the other end has sent. It stays empty at the end of the connection.
    fn poll_packet(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut bytes = [0; PACKET_BYTES];
        while self.packet.len() < PACKET_BYTES {
            let mut room = ReadBuf::new(&mut bytes[self.packet.len()..]);
            let polled = Pin::new(&mut self.stream).poll_read(context, &mut room);
            match room.filled() {
                [] if self.packet.is_empty() => return polled,
                // The next read gets an error or the end again.
                [] => break,
                filled => self.packet.extend_from_slice(filled),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn wait(&mut self, time: Duration) {
        self.delay = (!time.is_zero()).then(|| Box::pin(sleep(time)));
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            if let Some(delay) = &mut self.delay {
                ready!(delay.as_mut().poll(context));
                self.delay = None;
            }
            if !self.carried.is_empty() {
                let count = self.carried.len().min(buffer.remaining());
                buffer.put_slice(self.carried.drain(..count).as_slice());
                return Poll::Ready(Ok(()));
            }
            if self.is_silent() {
                self.wait(RETRANSMISSION);
                continue;
            }
            if self.packet.is_empty() && self.inbound.fault().is_none() {
                return Pin::new(&mut self.stream).poll_read(context, buffer);
            }
            ready!(self.poll_packet(context))?;
            if self.packet.is_empty() {
                return Poll::Ready(Ok(()));
            }
            let time = self.inbound.carry(self.packet.len());
            if time.is_some() {
                self.carried = std::mem::take(&mut self.packet);
            }
            self.wait(time.unwrap_or(RETRANSMISSION));
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
