//! Connections in memory. gRPC runs on top of them.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use anabranch_net::Connector;
use futures_util::Stream;
use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::io::DuplexStream;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tonic::transport::{Channel, Endpoint};

/// About the buffer of a socket.
const BUFFER_BYTES: usize = 4 << 20;

/// The listeners, by the name of their host.
#[derive(Clone, Default)]
pub(crate) struct Network(Arc<HashMap<String, UnboundedSender<DuplexStream>>>);

impl Network {
    pub(crate) fn listen(
        &mut self,
        host: String,
    ) -> impl Stream<Item = io::Result<DuplexStream>> + use<> {
        let (listener, mut connections) = unbounded_channel();
        Arc::make_mut(&mut self.0).insert(host, listener);
        futures_util::stream::poll_fn(move |context| {
            connections.poll_recv(context).map(|next| next.map(Ok))
        })
    }

    fn connect(&self, uri: &Uri) -> io::Result<DuplexStream> {
        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        let listener = self.0.get(uri.host().unwrap_or_default());
        let accepted = listener.and_then(|listener| listener.send(far).ok());
        accepted.ok_or(io::ErrorKind::ConnectionRefused)?;
        Ok(near)
    }
}

impl Connector for Network {
    fn connect_lazy(&self, endpoint: Endpoint) -> Channel {
        let network = self.clone();
        endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: Uri| {
            std::future::ready(network.connect(&uri).map(TokioIo::new))
        }))
    }
}
