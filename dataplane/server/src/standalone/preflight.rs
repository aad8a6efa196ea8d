//! Tries the settings of a start before the data directory is changed. A migration cannot be undone.

use std::net::SocketAddr;

use anabranch_crds::Manifests;
use anabranch_domain::AccountId;
use anabranch_gateway::{CredentialsFile, IssuerKeysFile};
use anabranch_net::{Source as _, TlsFiles};

use crate::standalone::StandaloneOptions;
use crate::standalone::options::Authentication;
use crate::standalone::serve::bind;

/// Fails if a file of a single server is invalid, or if one of its ports is taken.
pub(crate) async fn check_standalone(
    options: &StandaloneOptions,
    account: AccountId,
    manifests: Option<&Manifests>,
) -> anyhow::Result<()> {
    if let Authentication::Credentials(path) = &options.authentication {
        CredentialsFile::new(path, account).check()?;
    }
    if let Some(path) = &options.web_identity.keys {
        IssuerKeysFile(path.clone()).load()?;
    }
    if let Some(tls) = &options.tls {
        TlsFiles::new(&tls.certificate, &tls.key).load()?;
    }
    let mut addresses = vec![options.listen];
    addresses.extend(options.admin_listen);
    addresses.extend(options.tls.as_ref().map(|tls| tls.listen));
    let pipes = manifests.iter().flat_map(|manifests| &manifests.pipes);
    let functions = pipes.filter(|pipe| pipe.function().is_some_and(|it| it.port.is_none()));
    let host = options.runtime_api.ip();
    let first = options.runtime_api.port();
    // With port 0, the system chooses the first one.
    let ports = (first..=u16::MAX).take(if first == 0 { 0 } else { functions.count() });
    addresses.extend(ports.map(|port| SocketAddr::new(host, port)));
    check_ports(addresses).await
}

/// Fails unless the process can listen on all `addresses` at once. They are free again afterwards.
pub(crate) async fn check_ports(addresses: Vec<SocketAddr>) -> anyhow::Result<()> {
    let mut listeners = Vec::new();
    for address in addresses {
        listeners.push(bind(address).await?);
    }
    Ok(())
}
