//! Builds the HTTP clients of targets.

use std::time::Duration;

use anabranch_aws::transfer::POOL_IDLE_MAX;
use anabranch_client::link_local;
use anabranch_domain::with_causes;
use anabranch_pipes_records::DeliveryError;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Url};
use rustls::ClientConfig;

use super::misconfigured;

pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Resolves no name to a link-local address. `reqwest` does not ask it for a URL with an address, so that needs [`check_url`].
struct GuardedResolver;

impl Resolve for GuardedResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let addresses = link_local::resolve(name.as_str(), 0).await?;
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}

/// Fails if the host of `url` is a link-local address. The parser has turned each spelling of an address into the usual one.
pub(super) fn check_url(url: &Url) -> Result<(), DeliveryError> {
    let host = url.host_str().unwrap_or_default();
    link_local::check_host(host).map_err(|error| misconfigured(error.to_string()))
}

/// Starts a client for the URLs of a manifest. It follows no redirect.
pub(super) fn client_builder(tls: ClientConfig) -> ClientBuilder {
    unguarded_client_builder(tls).dns_resolver(GuardedResolver)
}

/// Like [`client_builder`], for the credentials of the process, which can come from a link-local address.
pub(super) fn unguarded_client_builder(tls: ClientConfig) -> ClientBuilder {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_of_a_link_local_address_is_denied() {
        for host in [
            "169.254.169.254",
            "2852039166",
            "0xa9.0xfe.43518",
            "[::ffff:a9fe:a9fe]",
        ] {
            let url = format!("http://{host}/").parse().expect("a URL");
            assert!(
                matches!(check_url(&url), Err(DeliveryError::Configuration(_))),
                "{host}"
            );
        }
    }
}
