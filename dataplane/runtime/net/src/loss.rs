//! Tells whether the network loses packets on the way to a host and back.
//!
//! The kernel of the other host answers an attempt to connect, so the load of its processes does not affect the result.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;

/// Twice the longest supported round trip. TCP repeats a lost handshake after one second, which would hide the loss.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(800);

/// Whether one attempt to connect to `address` gets no answer from that host. A refusal is an answer, a missing route is a loss, and
/// a lack of local sockets is neither.
pub async fn is_handshake_lost(address: SocketAddr) -> bool {
    match timeout(HANDSHAKE_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(_)) => false,
        Ok(Err(failure)) => matches!(
            failure.kind(),
            ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable
        ),
        Err(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn silence_is_a_loss_and_a_refusal_is_not() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        assert!(!is_handshake_lost(address).await, "refused");

        let _listener = socket.listen(0).unwrap();
        assert!(!is_handshake_lost(address).await, "connected");
        // Nothing accepts the first connection, so the queue is full and the kernel drops further handshakes.
        assert!(is_handshake_lost(address).await);
    }

    #[tokio::test]
    async fn an_unreachable_network_is_a_loss() {
        // The kernel has no route for TCP to the broadcast address of the loopback network.
        assert!(is_handshake_lost(([127, 255, 255, 255], 9).into()).await);
    }
}
