//! The operator's own copy of the certificates for TLS between pods.
//!
//! The operator mounts a Secret that a user provides in its own namespace. It reads any other Secret through the API
//! server, with a Role for exactly this name. It polls, because a watch of one name also needs the permission to list.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_catalog_kube::with_causes;
use anabranch_net::InternalTls;
use anabranch_process::Tasks;
use anyhow::Context as _;
use k8s_openapi::api::core::v1::Secret;
use tokio::time::timeout;
use tracing::warn;

use super::{Settings, issuer};
use crate::failures::Failures;
use crate::namespace::Process;

/// A renewed certificate is in use after this time, plus the five seconds between checks of the files.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(30);
/// Names the work in the text of a failure.
const WORK: &str = "updating TLS between pods";
const FILES: [&str; 3] = ["ca.crt", "tls.crt", "tls.key"];

/// Client certificate for connections to the shard pods, if the installation uses TLS between pods. It stays up to date
/// until `tasks` stop. The caller holds the Lease of the namespace.
pub(crate) async fn from_secret(
    process: &Process,
    namespace: &str,
    settings: &Settings,
    failures: &Arc<Failures>,
    tasks: &Tasks,
) -> anyhow::Result<Option<InternalTls>> {
    let Some(name) = settings.internal_tls_secret.clone() else {
        return Ok(None);
    };

    let root = process.options.certificates_dir.as_ref().context(
        "the installation uses TLS between pods: start this operator with --certificates-dir, \
         a directory for the certificates",
    )?;
    let mut copy = LocalCopy {
        client: process.client_for(settings),
        namespace: namespace.to_owned(),
        name,
        settings: settings.clone(),
        directory: root.join(namespace),
        issued: None,
    };
    copy.refresh().await?;
    let tls = InternalTls::open(&settings.internal_tls.in_directory(copy.directory.clone()))?;
    tasks.spawn("certificate reload", tls.follow());
    tasks.spawn("certificate copy", copy.follow(Arc::clone(failures)));
    Ok(Some(tls))
}

/// The files of the Secret `name` in `directory`.
struct LocalCopy {
    client: kube::Client,
    namespace: String,
    name: String,
    settings: Settings,
    directory: PathBuf,
    /// The Secret as the issuer last saw it.
    issued: Option<Secret>,
}

impl LocalCopy {
    async fn follow(mut self, failures: Arc<Failures>) {
        let mut interval = REFRESH_INTERVAL;
        loop {
            tokio::time::sleep(interval).await;
            interval = REFRESH_INTERVAL;
            if let Err(failure) = self.refresh().await {
                let failure = with_causes(failure.as_ref());
                warn!(
                    secret = self.name,
                    failure, "certificates not updated, retrying"
                );
                failures.record(None, WORK, &failure, Instant::now());
                interval = RETRY_INTERVAL;
            } else {
                failures.end(None, WORK);
            }
        }
    }

    async fn refresh(&mut self) -> anyhow::Result<()> {
        let files = timeout(REFRESH_TIMEOUT, self.files())
            .await
            .context("the Kubernetes API does not respond")??;
        write(&self.directory, &files).await
    }

    /// The name and content of each file. If the operator manages the certificate, this first issues or renews it.
    async fn files(&mut self) -> anyhow::Result<Vec<(&'static str, Vec<u8>)>> {
        let name = self.name.as_str();
        let secrets = kube::Api::<Secret>::namespaced(self.client.clone(), &self.namespace);
        let mut files = Vec::new();
        let secret = if self.settings.internal_tls_managed {
            let secret =
                issuer::reconcile(&secrets, name, self.issued.as_ref(), &self.settings).await?;
            self.issued = Some(secret.clone());
            let mode =
                issuer::publish_mode(&self.client, &self.namespace, name, &self.settings).await?;
            files.push((issuer::MODE, mode.into_bytes()));
            secret
        } else {
            let secret = secrets.get(name).await;
            secret.with_context(|| format!("read Secret {name}"))?
        };
        for name in FILES {
            let data = secret
                .data
                .as_ref()
                .and_then(|data| data.get(name))
                .with_context(|| format!("the Secret has no {name}"))?;
            files.push((name, data.0.clone()));
        }
        Ok(files)
    }
}

/// Writes the files that differ. Each file is replaced atomically. Certificate and key can differ for a moment:
/// `InternalTls` ignores a pair that does not match, and reads it again.
async fn write(directory: &Path, files: &[(&str, Vec<u8>)]) -> anyhow::Result<()> {
    tokio::fs::create_dir_all(directory)
        .await
        .with_context(|| format!("make {}", directory.display()))?;
    for (name, expected) in files {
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
