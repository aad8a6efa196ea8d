//! The composition root of `anabranch standalone`: gateway, shards, catalog and background tasks in one process.
//!
//! Opens the data directory, builds all components, serves requests, and stops the components in reverse order.
//! Invariant: acknowledged writes survive a stop.

mod admin_key;
mod assemble;
mod backup;
#[cfg(test)]
mod model_test;
mod options;
mod pipe_runner;
mod pipe_trials;
#[cfg(test)]
mod position_test;
mod preflight;
mod serve;

use std::pin::pin;

use anabranch_catalog::manifests;
use anabranch_client::command::{Failure, Outcome};
use anabranch_crds::Manifests;
use anabranch_process::{run_main, stop_signal};
use anyhow::Context;
use futures_util::future::OptionFuture;
use tracing::{info, warn};

pub use options::{AutoscalingOptions, StandaloneOptions};

use self::assemble::Components;
use self::backup::ServerBackup;
use self::serve::RunningServer;
use crate::restore::{self, Marker, Replacement, drill};
use crate::runtime;

/// Runs a single server until SIGTERM or ^C.
pub fn run(options: &StandaloneOptions) -> Result<Outcome, Failure> {
    options.validate()?;
    let runtime = runtime::for_server(options.process.worker_threads)?;
    run_main(&runtime, Box::pin(run_until_stop(options)))?;
    Ok(Outcome::Done)
}

/// A server whose start is complete.
struct Started {
    components: Components,
    server: RunningServer,
    backup: Option<ServerBackup>,
}

async fn run_until_stop(options: &StandaloneOptions) -> anyhow::Result<()> {
    options.process.install_logging()?;
    // Fail-points are active only if a test sets their two environment variables.
    anabranch_store::failpoints::arm_from_environment()?;

    // One listener for the whole run, so that no signal is missed. Process 1 of a container ignores a signal without one.
    let mut signal = pin!(stop_signal());
    let Started {
        components,
        server,
        backup,
    } = tokio::select! {
        biased;
        signal = &mut signal => {
            info!(signal = signal?, "stopping before the start is complete");
            return Ok(());
        }
        started = Box::pin(start(options)) => started?,
    };

    let grace = options.process.shutdown_grace;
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
    restore::mark_stopped(&options.storage.data_dir);
    info!("stopped");
    backed_up
}

async fn start(options: &StandaloneOptions) -> anyhow::Result<Started> {
    let storage = &options.storage;
    // Invalid files must end the start before the store is opened, because a migration cannot be undone.
    let manifests = storage
        .manifests
        .as_deref()
        .map(Manifests::read)
        .transpose()
        .context("read the manifests")?;
    Marker::read(&storage.data_dir)?;

    let components = assemble::assemble(options, manifests.as_ref())
        .await
        .context("start")?;
    let backup = ServerBackup::open(options, &components).await?;
    let replacement = Replacement {
        directory: &storage.data_dir,
        keeps_shards: storage.keep_shards,
        services: &components.services,
        registry: &components.shards.registry,
    };
    replacement.replace_outdated_shards().await?;
    if let Some(manifests) = &manifests {
        components
            .status
            .set_files(manifests::FileObjects::of(manifests));
        let adding = components.pipes.add_files(manifests);
        adding.await.context("add the pipes of the manifests")?;
    }

    let server = RunningServer::start(options, &components).await?;
    if let Some(manifests) = &manifests {
        apply_manifests(manifests, &components).await?;
    }
    if !drill::is_drill(&storage.data_dir) {
        server.run_pipes(options, &components).await?;
    }
    if !options.autoscaling.no_autoscaling {
        server.autoscale(options, &components)?;
    }
    server.apply_shard_settings(&components);

    server.log_ready(options);
    Ok(Started {
        components,
        server,
        backup,
    })
}

/// Creates and updates the streams and queues of the manifests.
async fn apply_manifests(found: &Manifests, components: &Components) -> anyhow::Result<()> {
    for skipped in &found.skipped {
        warn!(location = %skipped.location, kind = skipped.kind, "manifest skipped: not a DataStream, a Queue or a Pipe");
    }
    for path in &found.skipped_files {
        warn!(path = %path.display(), "manifest skipped: not a .yaml, .yml or .json file");
    }
    for error in &found.invalid {
        warn!(%error, "manifest skipped");
    }
    for problem in &found.warnings {
        warn!(problem, "doubtful manifest");
    }
    for stream in &found.streams {
        let policy = stream.resource_policy.as_deref().unwrap_or_default();
        for problem in anabranch_gateway::policy_warnings(policy) {
            warn!(
                stream = stream.stream_name,
                problem, "doubtful resource policy"
            );
        }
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
