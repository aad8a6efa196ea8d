//! The operator's own copy of the certificates for TLS between pods.
//!
//! The operator mounts a Secret that a user provides in its own namespace. It reads any other Secret through the API
//! server, with a Role for exactly this name. It polls, because a watch of one name also needs the permission to list.

use std::path::Path;
use std::time::Duration;

use anabranch_net::InternalTls;
use anyhow::Context as _;
use k8s_openapi::api::core::v1::Secret;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::{Settings, issuer};
use crate::namespace::Process;

/// A renewed certificate is in use after this time, plus the five seconds between checks of the files.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(30);
const FILES: [&str; 3] = ["ca.crt", "tls.crt", "tls.key"];
/// Only a Secret that the operator fills has this entry.
const MODE_FILE: &str = "mode";

/// Client certificate for connections to the shard pods, if the installation uses TLS between pods. It stays up to date
/// until `shutdown`. The caller holds the Lease of the namespace.
pub(crate) async fn from_secret(
    process: &Process,
    namespace: &str,
    settings: &Settings,
    shutdown: &CancellationToken,
) -> anyhow::Result<Option<InternalTls>> {
    let Some(secret) = settings.internal_tls_secret.clone() else {
        return Ok(None);
    };
    let root = process.options.certificates_dir.as_ref().context(
        "the installation uses TLS between pods: start this operator with --certificates-dir, \
         a directory for the certificates",
    )?;
    let directory = root.join(namespace);
    let (client, namespace, settings) = (
        process.client.clone(),
        namespace.to_owned(),
        settings.clone(),
    );
    refresh(&client, (&namespace, &secret), &settings, &directory).await?;
    let tls = InternalTls::open(&settings.internal_tls.in_directory(directory.clone()))?;
    tokio::spawn(shutdown.clone().run_until_cancelled_owned(tls.follow()));
    tokio::spawn(shutdown.clone().run_until_cancelled_owned(async move {
        loop {
            tokio::time::sleep(REFRESH_INTERVAL).await;
            if let Err(failure) =
                refresh(&client, (&namespace, &secret), &settings, &directory).await
            {
                let failure = format!("{failure:#}");
                warn!(secret, failure, "certificates not updated, retrying");
            }
        }
    }));
    Ok(Some(tls))
}

async fn refresh(
    client: &kube::Client,
    (namespace, name): (&str, &str),
    settings: &Settings,
    directory: &Path,
) -> anyhow::Result<()> {
    let current = async {
        let secret = kube::Api::<Secret>::namespaced(client.clone(), namespace)
            .get(name)
            .await;
        let secret = secret.with_context(|| format!("read Secret {name}"))?;
        if settings.internal_tls_managed {
            issuer::reconcile(client, secret, settings).await
        } else {
            Ok(secret)
        }
    };
    let secret = timeout(REFRESH_TIMEOUT, current).await;
    let secret = secret.context("the Kubernetes API does not respond")??;
    write(directory, &secret).await
}

/// Writes the files that differ. Each file is replaced atomically. Certificate and key can differ for a moment:
/// `InternalTls` ignores a pair that does not match, and reads it again.
async fn write(directory: &Path, secret: &Secret) -> anyhow::Result<()> {
    tokio::fs::create_dir_all(directory)
        .await
        .with_context(|| format!("make {}", directory.display()))?;
    let has_mode = secret.data.iter().any(|data| data.contains_key(MODE_FILE));
    for name in FILES.into_iter().chain(has_mode.then_some(MODE_FILE)) {
        let data = secret.data.as_ref().and_then(|data| data.get(name));
        let expected = &data.with_context(|| format!("the Secret has no {name}"))?.0;
        let path = directory.join(name);
        if tokio::fs::read(&path)
            .await
            .is_ok_and(|current| current == *expected)
        {
            continue;
        }
        let new = directory.join(format!("{name}.new"));
        let written = async {
            tokio::fs::write(&new, expected).await?;
            tokio::fs::rename(&new, &path).await
        };
        written
            .await
            .with_context(|| format!("write {}", path.display()))?;
    }
    Ok(())
}
