//! Opens listening sockets.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpSocket};

/// Closes a connection whose client has vanished without a reset, after 40 seconds. Accepted sockets inherit it from the listener.
/// `TCP_USER_TIMEOUT` is not set, because it also closes the connection of a subscriber that only pauses reading.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(20))
    .with_interval(Duration::from_secs(5))
    .with_retries(4);

/// Listens on `address`. `[::]` means all addresses of both families, or of IPv4 if the kernel has no IPv6.
pub async fn bind(mut address: SocketAddr) -> io::Result<TcpListener> {
    // With IPv6 turned off by `sysctl`, the socket can be created and accepts IPv4. With `ipv6.disable=1`, it cannot.
    if address.ip() == Ipv6Addr::UNSPECIFIED && TcpSocket::new_v6().is_err() {
        address.set_ip(Ipv4Addr::UNSPECIFIED.into());
    }
    let listener = TcpListener::bind(address).await?;
    SockRef::from(&listener).set_tcp_keepalive(&KEEPALIVE)?;
    Ok(listener)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_accepted_socket_gives_up_a_vanished_client_within_45_seconds() -> io::Result<()> {
        let listener = bind((Ipv4Addr::LOCALHOST, 0).into()).await?;
        let _client = tokio::net::TcpStream::connect(listener.local_addr()?).await?;
        let (accepted, _) = listener.accept().await?;
        let socket = SockRef::from(&accepted);
        let probing = socket.tcp_keepalive_interval()? * socket.tcp_keepalive_retries()?;
        assert!(socket.keepalive()?);
        assert!(socket.tcp_keepalive_time()? + probing < Duration::from_secs(45));
        Ok(())
    }
}
