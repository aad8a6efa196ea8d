//! Reads a page that needs no signature, such as `/metrics` of an admin port.

use anabranch_transfer::UploadProgress;
use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt as _, Full, Limited};

use crate::connection::{Connections, Protocol, SendError, Sharing};
use crate::{Endpoint, Route, Scheme, trust};

/// The body of `path`. The caller sets the deadline.
pub async fn read_page(endpoint: &Endpoint, path: &str, bytes_max: usize) -> anyhow::Result<Bytes> {
    let tls = match endpoint.scheme() {
        Scheme::Http => None,
        Scheme::Https => Some(trust::tls_config(None)?),
    };
    let route = Route::of_command(endpoint);
    let connections = Connections::new(endpoint.clone(), tls, Protocol::Http1, route);
    let request = Request::get(path).body(UploadProgress::default().follow(Full::default()))?;
    let response =
        connections
            .send(request, Sharing::Pooled)
            .await
            .map_err(|error| match error {
                SendError::Connect(reason) => anyhow!("cannot connect to {endpoint}: {reason}"),
                SendError::Broken(reason) => anyhow!("connection to {endpoint} lost: {reason}"),
            })?;
    let status = response.status();
    ensure!(status.is_success(), "{endpoint}{path} returns {status}");
    let body = Limited::new(response.into_body(), bytes_max)
        .collect()
        .await
        .map_err(anyhow::Error::msg)
        .with_context(|| format!("read {endpoint}{path}"))?;
    Ok(body.to_bytes())
}
