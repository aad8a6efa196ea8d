//! Opens the connections to one endpoint: directly, or through a proxy.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::Uri;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::net::{TcpStream, lookup_host};
use tower::{Service, ServiceExt as _, service_fn};

use crate::{Endpoint, link_local};

type BoxError = Box<dyn Error + Send + Sync>;

/// Gives a connection on which TLS and HTTP with the endpoint can start.
#[derive(Clone)]
pub(crate) struct Connector {
    pub(crate) endpoint: Endpoint,
    pub(crate) proxy: Option<ProxyUse>,
    /// Whether link-local addresses are refused.
    pub(crate) is_guarded: bool,
    /// Without it, the kernel fits the receive buffer to the link.
    pub(crate) receive_bytes: Option<usize>,
}

#[derive(Clone, Debug)]
pub(crate) struct ProxyUse {
    pub(crate) proxy: Intercept,
    /// For a proxy with `https`.
    pub(crate) tls: Arc<ClientConfig>,
    /// Whether the proxy passes each request on, in place of a tunnel.
    pub(crate) forwards: bool,
}

impl Connector {
    async fn connect(self) -> Result<Socket, BoxError> {
        if self.is_guarded {
            link_local::check_host(self.endpoint.host())?;
        }
        let guards_names = self.is_guarded && self.proxy.is_none();
        let mut tcp = HttpConnector::new_with_resolver(service_fn(move |name: Name| async move {
            let addresses = if guards_names {
                link_local::resolve(name.as_str(), 0).await?
            } else {
                lookup_host((name.as_str(), 0)).await?.collect()
            };
            Ok::<_, io::Error>(addresses.into_iter())
        }));
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_recv_buffer_size(self.receive_bytes);
        let server: Uri = format!("http://{}", self.endpoint.host_and_port()).parse()?;
        let Some(ProxyUse {
            proxy,
            tls,
            forwards,
        }) = self.proxy
        else {
            let stream = MaybeHttpsStream::Http(tcp.oneshot(server).await?);
            return Ok(Socket {
                stream,
                is_forwarded: false,
            });
        };
        let to_proxy = HttpsConnector::from((tcp, tls));
        let stream = if forwards {
            to_proxy.oneshot(proxy.uri().clone()).await?
        } else {
            let tunnel = Tunnel::new(proxy.uri().clone(), to_proxy);
            let with_password = proxy
                .basic_auth()
                .cloned()
                .into_iter()
                .fold(tunnel, Tunnel::with_auth);
            with_password.oneshot(server).await?
        };
        Ok(Socket {
            stream,
            is_forwarded: forwards,
        })
    }
}

impl Service<Uri> for Connector {
    type Response = Socket;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Socket, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        Box::pin(self.clone().connect())
    }
}

/// Tells the HTTP client whether its requests must name the server for a proxy.
pub(crate) struct Socket {
    stream: MaybeHttpsStream<TokioIo<TcpStream>>,
    is_forwarded: bool,
}

impl Connection for Socket {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_forwarded)
    }
}

impl Read for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl Write for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
