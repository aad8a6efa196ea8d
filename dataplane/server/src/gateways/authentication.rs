//! Builds the authenticator of a single server or a gateway from the files that its settings name.

use std::sync::Arc;

use anabranch_domain::AccountId;
use anabranch_gateway::{
    Authenticator, CredentialsFile, IssuerKeys, IssuerKeysFile, KeySource, Services, WebIdentity,
};
use anabranch_process::Tasks;

use super::watch_file;
use crate::options::{AccessOptions, Authentication};

/// Creates the authenticator for `method`. Access keys are reloaded when their file changes.
pub(crate) fn authenticator(
    method: &Authentication,
    access: &AccessOptions,
    account: AccountId,
    tasks: &Tasks,
) -> anyhow::Result<Authenticator> {
    match method {
        Authentication::Anonymous => Ok(Authenticator::anonymous(account, access.region.parse()?)),
        Authentication::Credentials(path) => {
            let keys = KeySource::File(watch_file(CredentialsFile::new(path, account), tasks)?);
            Ok(Authenticator::with_keys(
                keys,
                &access.region,
                access.clock_skew_max,
            ))
        }
    }
}

/// Decides which tokens `AssumeRoleWithWebIdentity` accepts. The keys of their issuer are reloaded when their file changes.
pub(crate) fn web_identity(
    access: &AccessOptions,
    default_audience: &str,
    services: &Services,
    tasks: &Tasks,
) -> anyhow::Result<WebIdentity> {
    let issuer_keys = match access.web_identity_keys.clone() {
        Some(path) => IssuerKeys::File(watch_file(IssuerKeysFile(path), tasks)?),
        None => IssuerKeys::None,
    };
    let audience = access
        .web_identity_audience
        .as_deref()
        .unwrap_or(default_audience);
    Ok(WebIdentity {
        issuer_keys,
        audience: audience.to_owned(),
        token_keys: Arc::clone(&services.token_key),
    })
}
