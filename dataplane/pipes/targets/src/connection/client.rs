//! Builds the HTTP clients of targets.

use std::time::Duration;

use anabranch_aws::transfer::POOL_IDLE_MAX;
use anabranch_domain::with_causes;
use anabranch_pipes_records::DeliveryError;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder};
use rustls::ClientConfig;

use super::misconfigured;

pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts a client that follows no redirect.
pub(super) fn client_builder(tls: ClientConfig) -> ClientBuilder {
    Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(Policy::none())
        .connect_timeout(CONNECT_TIMEOUT)
        .pool_idle_timeout(POOL_IDLE_MAX)
        .user_agent("anabranch")
}

pub(super) fn build(builder: ClientBuilder) -> Result<Client, DeliveryError> {
    builder
        .build()
        .map_err(|error| misconfigured(with_causes(&error)))
}
