//! Builds the clients of the Kubernetes API.
//!
//! An API server that loses power resets none of its connections. The default client of `kube` sends no TCP keepalive, and keeps
//! idle connections for 90 seconds, so one request after another would wait on a dead one.

use std::error::Error;
use std::time::Duration;

use http::Uri;
use hyper::rt::{Read, Write};
use hyper_util::client::legacy::Builder;
use hyper_util::client::legacy::connect::{Connection, HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kube::client::retry::RetryPolicy;
use kube::client::{Body, ConfigExt as _};
use kube::{Client, Config};
use tower::{BoxError, Service, ServiceBuilder};

use crate::deadline::with_deadline;

/// The Service of the API still leads to a dead server for a while, and the next attempt may find another.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than the pause between two renewals of a Lease, and shorter than the time limit of one. So the request after a timeout
/// gets no connection that has been idle since the fault.
const POOL_IDLE_MAX: Duration = Duration::from_secs(4);
/// TCP gives up a connection whose peer has acknowledged nothing for 20 seconds.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEPALIVE_PROBES: u32 = 3;

/// Creates a client with the service account of the pod, or with the `KUBECONFIG`. Its requests have a deadline.
pub async fn connect() -> Result<Client, Box<dyn Error + Send + Sync>> {
    let config = Config::infer().await.map_err(kube::Error::InferConfig)?;
    Ok(client_for(&config)?)
}

pub(crate) fn client_for(config: &Config) -> kube::Result<Client> {
    if let Some(url) = &config.proxy_url {
        let proxy_url = Box::new(url.clone());
        return Err(kube::Error::ProxyProtocolUnsupported { proxy_url });
    }
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
    tcp.set_keepalive(Some(KEEPALIVE_INTERVAL));
    tcp.set_keepalive_interval(Some(KEEPALIVE_INTERVAL));
    tcp.set_keepalive_retries(Some(KEEPALIVE_PROBES));
    client_over(tcp, config)
}

pub(crate) fn client_over<C>(connector: C, config: &Config) -> kube::Result<Client>
where
    C: Service<Uri> + Clone + Send + Sync + 'static,
    C::Response: Connection + Read + Write + Send + Unpin,
    C::Future: Send,
    C::Error: Into<BoxError>,
{
    // Dependencies enable two TLS providers, so rustls cannot choose a default one.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let pool = Builder::new(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(POOL_IDLE_MAX)
        .build::<_, Body>(config.rustls_https_connector_with_connector(connector)?);
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .retry(RetryPolicy::server_retry())
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(pool);
    Ok(with_deadline(Client::new(
        service,
        &config.default_namespace,
    )))
}
