//! Opens listening sockets.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::net::{TcpListener, TcpSocket};

/// Listens on `address`. `[::]` means all addresses of both families, or of IPv4 if the kernel has no IPv6.
pub async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    // With IPv6 turned off by `sysctl`, the socket can be created and accepts IPv4. With `ipv6.disable=1`, it cannot.
    if address.ip() == Ipv6Addr::UNSPECIFIED && TcpSocket::new_v6().is_err() {
        return TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).await;
    }
    TcpListener::bind(address).await
}
