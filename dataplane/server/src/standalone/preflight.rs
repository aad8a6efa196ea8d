//! Tries the settings of a start before the data directory is changed. A migration cannot be undone.

use std::net::SocketAddr;

use anabranch_crds::Manifests;
use anabranch_domain::AccountId;
use anabranch_gateway::{CredentialsFile, IssuerKeysFile};
use anabranch_net::{Source as _, TlsFiles};

use super::StandaloneOptions;
use crate::listeners::check_ports;

/// Fails if a file of a single server is invalid, or if one of its ports is taken.
pub(super) async fn check(
    options: &StandaloneOptions,
    account: AccountId,
    manifests: Option<&Manifests>,
) -> anyhow::Result<()> {
    if let Some(path) = &options.access.credentials {
        CredentialsFile::new(path, account).check()?;
    }
    if let Some(path) = &options.access.web_identity_keys {
        IssuerKeysFile(path.clone()).load()?;
    }
    let listeners = &options.listeners;
    if let Some(tls) = listeners.tls() {
        TlsFiles::new(tls.certificate, tls.key).load()?;
    }

    let mut addresses = vec![listeners.listen];
    addresses.extend(listeners.admin_listen.address());
    addresses.extend(listeners.tls_listen);
    addresses.extend(runtime_api_addresses(
        options.storage.runtime_api,
        manifests,
    ));
    check_ports(addresses).await
}

/// The addresses that the functions of the manifests will get, beginning with `first`.
fn runtime_api_addresses(first: SocketAddr, manifests: Option<&Manifests>) -> Vec<SocketAddr> {
    // With port 0, the system chooses the first port.
    if first.port() == 0 {
        return Vec::new();
    }
    let count = manifests
        .iter()
        .flat_map(|manifests| &manifests.pipes)
        .filter_map(|pipe| pipe.function())
        .filter(|function| function.port.is_none())
        .count();
    (first.port()..=u16::MAX)
        .take(count)
        .map(|port| SocketAddr::new(first.ip(), port))
        .collect()
}
