//! The composition root of `anabranch standalone`: gateway, shards, catalog and background tasks in one process.
//!
//! Opens the data directory, builds all components, serves requests, and stops the components in reverse order.
//! Invariant: acknowledged writes survive a stop.

pub(crate) mod admin_key;
pub(crate) mod assemble;
pub(crate) mod backup;
pub(crate) mod clock;
pub(crate) mod limits;
mod migrating;
#[cfg(test)]
mod model_test;
pub(crate) mod options;
mod pipe_runner;
#[cfg(test)]
mod position_test;
pub(crate) mod retention;
pub(crate) mod scrubbing;
pub(crate) mod series_gc;
pub(crate) mod serve;
pub(crate) mod web_identity;

use std::pin::pin;

pub use crate::tiering::tier_targets;
use anabranch_catalog::manifests;
use anabranch_crds::Manifests;
use anabranch_process::{logging, stop_signal};
use anyhow::Context;
use futures_util::future::OptionFuture;
pub use options::StandaloneOptions;
pub(crate) use options::StorageOptions;
pub use retention::trim_periodically;
use tracing::{info, warn};

use self::backup::ServerBackup;
use crate::restore::{self, Marker, drill};

/// Runs a standalone server until SIGTERM or ^C.
pub async fn run(options: StandaloneOptions) -> anyhow::Result<()> {
    logging::install(&options.log)?;
    // Fail-points are active only if a test sets their two environment variables.
    anabranch_store::failpoints::arm_from_environment()?;
    // One listener for the whole run, so that no signal is missed. Process 1 of a container ignores a signal without one.
    let mut signal = pin!(stop_signal());
    let (components, server, backup) = tokio::select! {
        biased;
        signal = &mut signal => {
            info!(signal = signal?, "stopping before the start is complete");
            return Ok(());
        }
        started = Box::pin(start(&options)) => started?,
    };
    let grace = options.shutdown_grace;
    let signal = tokio::select! {
        signal = signal => signal?,
        failure = server.failure() => {
            if let Err(error) = server.stop(&components, backup.as_ref(), grace).await {
                warn!(error = format!("{error:#}"), "the backup lacks the last records");
            }
            return Err(failure.into());
        }
        Some(error) = OptionFuture::from(backup.as_ref().map(ServerBackup::run)) => {
            server.stop(&components, None, grace).await?;
            return Err(error);
        }
    };
    info!(signal, "stopping");
    let backed_up = server.stop(&components, backup.as_ref(), grace).await;
    restore::mark_stopped(&options.data_dir);
    info!("stopped");
    backed_up
}

async fn start(
    options: &StandaloneOptions,
) -> anyhow::Result<(
    assemble::Components,
    serve::RunningServer,
    Option<ServerBackup>,
)> {
    // Before the store is opened: a migration cannot be undone.
    let manifests = options.manifests.as_deref().map(Manifests::read);
    let manifests = manifests.transpose().context("read the manifests")?;
    Marker::read(&options.data_dir)?;
    let components = assemble::assemble(options, manifests.as_ref()).await;
    let components = components.context("start")?;
    let backup = ServerBackup::open(options, &components).await?;
    restore::replace_outdated_shards(options, &components).await?;
    if let Some(manifests) = &manifests {
        let adding = components.pipes.add_files(manifests);
        adding.await.context("add the pipes of the manifests")?;
    }
    let server = serve::RunningServer::start(options, &components).await?;
    if let Some(manifests) = &manifests {
        apply_manifests(manifests, &components).await?;
    }
    if !drill::is_drill(&options.data_dir) {
        server.run_pipes(options, &components).await?;
    }
    let desired_streams = manifests.unwrap_or_default().streams;
    if options.autoscaling {
        server.autoscale(options, &components, desired_streams.clone())?;
    }
    if !desired_streams.is_empty() {
        server.apply_shard_settings(&components, desired_streams);
    }
    server.log_ready(options);
    Ok((components, server, backup))
}

/// Creates and updates the streams and queues of the manifests.
async fn apply_manifests(
    found: &Manifests,
    components: &assemble::Components,
) -> anyhow::Result<()> {
    for skipped in &found.skipped {
        warn!(location = %skipped.location, kind = skipped.kind, "manifest skipped: not a DataStream, a Queue or a Pipe");
    }
    for path in &found.skipped_files {
        warn!(path = %path.display(), "manifest skipped: not a .yaml, .yml or .json file");
    }
    for error in &found.invalid {
        warn!(%error, "manifest skipped");
    }
    let applier = manifests::Applier {
        catalog: &*components.services.catalog,
        keys: &components.services.keys,
        entropy: &*components.services.entropy,
    };
    manifests::apply(&applier, &found.streams)
        .await
        .context("apply the manifests")?;
    manifests::apply_queues(&applier, &found.queues)
        .await
        .context("apply the manifests")?;
    Ok(())
}
