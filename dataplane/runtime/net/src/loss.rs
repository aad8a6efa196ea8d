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

/// Whether one attempt to connect to `address` gets no answer. A refusal is an answer, and a local failure is no loss.
pub async fn is_handshake_lost(address: SocketAddr) -> bool {
    match timeout(HANDSHAKE_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(_)) => false,
        Ok(Err(failure)) => failure.kind() == ErrorKind::HostUnreachable,
        Err(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn only_silence_is_a_loss() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        assert!(!is_handshake_lost(address).await, "refused");

        let _listener = socket.listen(0).unwrap();
        assert!(!is_handshake_lost(address).await, "connected");
        // Nothing accepts the first connection, so the queue is full and the kernel drops further handshakes.
        assert!(is_handshake_lost(address).await);
    }
}
