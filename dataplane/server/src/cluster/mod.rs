//! The composition roots of the gateway, the shard pod and the worker for pipes. The operator is a separate binary.
//!
//! Invariant: gateways and shard pods work without the operator, and without the Kubernetes API after their first
//! start.

mod access;
mod archives;
mod backup;
mod catalog_copy;
mod catch_up;
mod gateway;
mod generated_secrets;
mod options;
pub(crate) mod pipe_metrics;
mod pipe_status;
mod pod_clock;
mod process;
mod shard_pod;
mod state_cache;
mod token_key;
mod worker;

use std::collections::HashMap;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use anabranch_catalog_kube::{Client, connect, follow_pod_addresses, follow_tls_removal};
use anabranch_net::{CertificateMetrics, InternalTls, InternalTlsMode};
use anabranch_process::{StateCache, Tasks};
use anabranch_shard_api::{KeyFile, KnownAddresses, PodAddresses};
use anyhow::Context;
pub use gateway::run_gateway;
pub use options::{ClusterOptions, GatewayOptions, ShardOptions};
pub use shard_pod::run_shard_pod;
pub use worker::{WorkerOptions, run_worker};

use crate::cluster::process::Process;
use crate::cluster::state_cache::PODS;

/// Watches the addresses of the shard pods. Starts with the cached addresses until the Kubernetes API responds.
fn watch_pod_addresses(
    client: &Client,
    cluster: &ClusterOptions,
    state_cache: &StateCache,
    process: &Process,
) -> PodAddresses {
    let known = KnownAddresses::new(cluster.namespace.clone(), cluster.shard_port);
    let known = Arc::new(known);
    if let Some(pods) = state_cache.load::<HashMap<String, IpAddr>>(PODS) {
        let pods = pods.into_iter();
        let pods = pods.filter_map(|(pod, address)| Some((pod.parse().ok()?, address)));
        known.replace(pods.collect());
    }
    let client = client.clone();
    let namespace = cluster.namespace.clone();
    let watched = Arc::clone(&known);
    let state_cache = state_cache.clone();
    process.background.spawn("pod address watch", async move {
        follow_pod_addresses(client, &namespace, |pods| {
            let named: HashMap<_, _> = pods.iter().map(|(pod, at)| (pod.as_str(), *at)).collect();
            state_cache.save(PODS, &named);
            watched.replace(pods);
        })
        .await;
    });
    PodAddresses::Known(known)
}

/// Opens the certificate for mutual TLS between the pods and reloads it when it changes.
fn open_tls(
    metrics: CertificateMetrics,
    cluster: &ClusterOptions,
    tasks: &Tasks,
) -> anyhow::Result<Option<InternalTls>> {
    let options = cluster.internal_tls.as_ref();
    let tls = options
        .map(|it| InternalTls::open_with(it, Some(metrics)))
        .transpose()?;
    if let Some(tls) = &tls {
        tasks.spawn("internal certificate reload", tls.follow());
        if options.is_some_and(|it| it.mode == InternalTlsMode::Auto) {
            let following = follow_release(tls.clone(), cluster.namespace.clone());
            tasks.spawn_finite("TLS mode watch", following);
        }
    }
    Ok(tls)
}

/// Allows plain text as soon as the release has no TLS, so that a rollback fails no request.
async fn follow_release(tls: InternalTls, namespace: String) {
    // Without a client, the start of the process fails with the reason.
    if let Ok(client) = client().await {
        follow_tls_removal(client, &namespace, |is_removed| tls.set_removed(is_removed)).await;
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
