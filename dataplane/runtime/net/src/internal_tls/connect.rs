//! The client side: connects to another process and verifies its certificate.

use std::io;

use hyper::Uri;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};
use tracing::info;

use super::{InternalTls, Io, SEND_BYTES_MAX, buffered};
use crate::connector::Connector;

impl Connector for InternalTls {
    fn connect_lazy(&self, endpoint: Endpoint) -> Channel {
        let this = self.clone();
        // The endpoint's connect timeout includes the handshake.
        endpoint.connect_with_connector_lazy(tower::service_fn(move |to: Uri| {
            let this = this.clone();
            async move { this.connect(&to).await.map(TokioIo::new) }
        }))
    }

    fn protects_integrity(&self) -> bool {
        !self.is_permissive()
    }

    fn is_permissive(&self) -> bool {
        self.plain_text.is_allowed()
    }
}

impl InternalTls {
    async fn connect(&self, to: &Uri) -> io::Result<Box<dyn Io>> {
        let no_address = || io::Error::from(io::ErrorKind::InvalidInput);
        let address = to.authority().ok_or_else(no_address)?.as_str();
        let connector = TlsConnector::from(self.certificates.current().client.clone());
        let socket = buffered(open(address).await?);
        match connector.connect(self.name.clone(), socket).await {
            Ok(mut stream) => {
                stream.get_mut().1.set_buffer_limit(Some(SEND_BYTES_MAX));
                Ok(Box::new(stream))
            }
            Err(error) if self.plain_text.is_allowed() && is_plain_http2_server(&error) => {
                info!(
                    address,
                    "connected without TLS: the other process does not support it yet"
                );
                Ok(self.plain(open(address).await?))
            }
            Err(error) => Err(error),
        }
    }
}

async fn open(address: &str) -> io::Result<TcpStream> {
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

/// Whether the error means that the server speaks HTTP/2 without TLS. Such a server answers the TLS handshake with
/// HTTP/2 frames or closes the connection. A rejected certificate gives a different error.
fn is_plain_http2_server(error: &io::Error) -> bool {
    let tls_error = error
        .get_ref()
        .and_then(|error| error.downcast_ref::<rustls::Error>());
    match tls_error {
        Some(error) => matches!(error, rustls::Error::InvalidMessage(_)),
        None => matches!(
            error.kind(),
            io::ErrorKind::UnexpectedEof
                | io::ErrorKind::ConnectionReset
                | io::ErrorKind::ConnectionAborted
                | io::ErrorKind::BrokenPipe
        ),
    }
}
