//! The processes of a Kubernetes cluster: the gateway, the shard pod, the worker for pipes and the host of a function. The operator
//! is a separate binary.
//!
//! Invariant: gateways and shard pods work without the operator, and without the Kubernetes API after their first start.

mod access;
mod archives;
mod backup;
mod catalog_copy;
mod catch_up;
mod function;
mod gateway;
mod generated_secrets;
mod options;
mod pipe_status;
mod pod_clock;
mod shard_pod;
mod state_cache;
mod token_key;
mod worker;

use std::path::Path;

use anabranch_catalog_kube::{Client, connect, follow_tls_removal};
use anabranch_net::{CertificateMetrics, InternalTls, InternalTlsMode};
use anabranch_process::Tasks;
use anabranch_shard_api::KeyFile;
use anyhow::Context;

pub use function::run_function;
pub use gateway::run_gateway;
pub use options::{ClusterOptions, FunctionOptions, GatewayOptions, ShardOptions, WorkerOptions};
pub use shard_pod::run_shard_pod;
pub use worker::run_worker;

/// Opens the certificate for mutual TLS between the pods and reloads it when it changes. `None` without TLS.
fn open_tls(
    metrics: CertificateMetrics,
    cluster: &ClusterOptions,
    tasks: &Tasks,
) -> anyhow::Result<Option<InternalTls>> {
    let Some(options) = cluster.internal_tls.options() else {
        return Ok(None);
    };
    let tls = InternalTls::open_with(&options, Some(metrics))?;
    tasks.spawn("internal certificate reload", tls.follow());
    if options.mode == InternalTlsMode::Auto {
        let following = follow_release(tls.clone(), cluster.namespace.clone());
        tasks.spawn_finite("TLS mode watch", following);
    }
    Ok(Some(tls))
}

/// Allows plain text as soon as the Helm release has no TLS, so that a rollback fails no request.
async fn follow_release(tls: InternalTls, namespace: String) {
    // Without a client, the start of the process fails with the reason.
    if let Ok(client) = client().await {
        follow_tls_removal(client, &namespace, &|is_removed| {
            tls.set_removed(is_removed);
        })
        .await;
    }
}

/// Reads the keys for encryption at rest. Without a file there are none.
fn key_file(path: Option<&Path>) -> anyhow::Result<KeyFile> {
    match path {
        Some(path) => Ok(KeyFile::read(path)?),
        None => Ok(KeyFile::none()),
    }
}

/// Connects to the Kubernetes API.
async fn client() -> anyhow::Result<Client> {
    connect()
        .await
        .map_err(|failure| anyhow::anyhow!(failure))
        .context("connect to the Kubernetes API (run in a pod, or set KUBECONFIG)")
}
