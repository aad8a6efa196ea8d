//! The settings of workload identity, for a single server and for a gateway.

use std::path::PathBuf;
use std::sync::Arc;

use anabranch_gateway::{IssuerKeys, IssuerKeysFile, Services, WebIdentity};
use anabranch_net::WatchedFile;
use anabranch_process::Tasks;

use super::serve::spawn_file_watch;

/// Which tokens `AssumeRoleWithWebIdentity` accepts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebIdentityOptions {
    /// A file with the public keys of the issuer.
    pub keys: Option<PathBuf>,
    pub audience: Option<String>,
}

pub(crate) fn web_identity(
    options: &WebIdentityOptions,
    default_audience: &str,
    services: &Services,
    tasks: &Tasks,
) -> anyhow::Result<WebIdentity> {
    let issuer_keys = match options.keys.clone() {
        Some(path) => {
            let file = Arc::new(WatchedFile::open(IssuerKeysFile(path))?);
            spawn_file_watch(tasks, &file);
            IssuerKeys::File(file)
        }
        None => IssuerKeys::None,
    };
    let audience = options.audience.as_deref().unwrap_or(default_audience);
    Ok(WebIdentity {
        issuer_keys,
        audience: audience.to_owned(),
        token_keys: Arc::clone(&services.token_key),
    })
}
