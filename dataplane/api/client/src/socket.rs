//! Opens TCP and TLS connections.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::Endpoint;

/// The names of the protocols in ALPN.
pub(crate) const HTTP1: &[u8] = b"http/1.1";
pub(crate) const HTTP2: &[u8] = b"h2";

/// A connection, with any layers of TLS and tunnels.
pub(crate) type Socket = Box<dyn ByteStream>;

pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> ByteStream for T {}

pub(crate) async fn addresses(endpoint: &Endpoint) -> io::Result<Vec<SocketAddr>> {
    let found = lookup_host((endpoint.host(), endpoint.port())).await?;
    Ok(found.collect())
}

/// Connects to the first address that accepts. Without `receive_bytes`, the kernel fits the receive buffer to the link.
pub(crate) async fn connect(
    addresses: &[SocketAddr],
    receive_bytes: Option<u32>,
) -> io::Result<Socket> {
    let mut last_error = io::Error::other("the host has no address");
    for address in addresses {
        match connect_to(*address, receive_bytes).await {
            Ok(stream) => return Ok(Box::new(stream)),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

async fn connect_to(address: SocketAddr, receive_bytes: Option<u32>) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    if let Some(bytes) = receive_bytes {
        socket.set_recv_buffer_size(bytes)?;
    }
    let stream = socket.connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Starts TLS with the host of `endpoint`, and offers it `protocols`.
pub(crate) async fn secure(
    socket: Socket,
    endpoint: &Endpoint,
    config: &ClientConfig,
    protocols: &[&[u8]],
) -> io::Result<TlsStream<Socket>> {
    let name = ServerName::try_from(endpoint.host().to_owned()).map_err(io::Error::other)?;
    let mut config = config.clone();
    config.alpn_protocols = protocols.iter().copied().map(Vec::from).collect();
    TlsConnector::from(Arc::new(config))
        .connect(name, socket)
        .await
}
