//! Replaces the open shards at the start on a restored or copied data directory (ADR 16).

use std::path::Path;
use std::sync::Arc;

use anabranch_catalog::Executor;
use anabranch_domain::catalog::{Stream, StreamMode, StreamStatus};
use anabranch_shard_api::{ServerProblem, ShardLogs};
use anyhow::Context as _;
use tracing::{info, warn};

use super::Marker;
use super::birth::{self, Origin};
use crate::standalone::StandaloneOptions;
use crate::standalone::assemble::Components;

/// Call it when the directory is locked, and before any request or background task.
pub(crate) async fn replace_outdated_shards(
    options: &StandaloneOptions,
    components: &Components,
) -> anyhow::Result<()> {
    let directory = &options.data_dir;
    let marker = Marker::read(directory)?;
    if let Some(marker) = marker {
        let completed = complete(marker, directory, components).await;
        completed.context("complete the restore")?;
    }
    match birth::origin(directory) {
        Origin::Original => {}
        Origin::CurrentCopy => info!("the data directory is a copy of one that has not changed"),
        // The restore has just replaced all shards.
        Origin::Copy { .. } if marker.is_some_and(|it| !it.is_replaced) => {}
        Origin::Copy { id } => {
            let protected = protect_copy(id, options, components).await;
            protected.context(
                "protect the consumers of a copied data directory, which --keep-shards skips",
            )?;
        }
    }
    birth::mark_started(directory);
    Ok(())
}

async fn complete(marker: Marker, directory: &Path, components: &Components) -> anyhow::Result<()> {
    let snapshot = components.services.snapshot();
    let mut streams: Vec<_> = snapshot.streams.values().cloned().collect();
    if marker.is_replaced {
        // The others were created after the restore.
        streams.retain(|stream| is_replaced(stream, marker.id));
    } else {
        info!("replacing all open shards, because the data directory was restored from a backup");
    }
    if replace(&streams, marker, directory, components).await? {
        Marker::remove(directory)?;
        info!("restore complete");
    }
    Ok(())
}

async fn protect_copy(
    id: u64,
    options: &StandaloneOptions,
    components: &Components,
) -> anyhow::Result<()> {
    let snapshot = components.services.snapshot();
    let mut streams = Vec::new();
    let mut is_at_risk = false;
    for stream in snapshot.streams.values() {
        let may_be_outdated = !options.keeps_shards
            && !stream.name.is_internal()
            && !is_unused(stream, components).await;
        is_at_risk |= may_be_outdated;
        // The logs must follow what an interrupted start has written to the catalog.
        if (may_be_outdated && !has_fixed_shards(stream)) || is_replaced(stream, id) {
            streams.push(Arc::clone(stream));
        }
    }
    if streams.is_empty() && !is_at_risk {
        info!("the data directory was copied or moved, and keeps its shards");
        return Ok(());
    }
    let advice = "Streams that are on demand or were resharded get new shards, unless you start with --keep-shards. If a server has \
                  used the original after the copy, stop this one and run `anabranch restore`, which protects the consumers of all \
                  streams. The next start ends this warning.";
    warn!(
        replaced_streams = streams.len(),
        advice, "the data directory was copied or moved"
    );
    let marker = Marker::with_id(id);
    replace(&streams, marker, &options.data_dir, components).await?;
    let text = "The data directory was copied or moved, and may be outdated.";
    let problem = ServerProblem::warning(text.to_owned(), advice);
    components.served.registry.report_start(problem);
    Ok(())
}

fn is_replaced(stream: &Stream, restore: u64) -> bool {
    stream.lost_shards.iter().any(|it| it.restore == restore)
}

fn was_resharded(stream: &Stream) -> bool {
    !stream.reshards.is_empty() || stream.shards.values().any(|it| it.parent.is_some())
}

/// Programs may name the shards of such a stream, as those of images and test fixtures do.
fn has_fixed_shards(stream: &Stream) -> bool {
    stream.mode == StreamMode::Provisioned && !was_resharded(stream)
}

/// Whether the stream has never had a record or a reshard.
async fn is_unused(stream: &Stream, components: &Components) -> bool {
    if matches!(
        stream.status,
        StreamStatus::Creating | StreamStatus::Deleting
    ) {
        return true;
    }
    for shard in stream.shards.values() {
        let end = || components.services.shards.high_watermark(stream, shard);
        if !end().await.is_ok_and(|it| it.next_ordinal == 0) {
            return false;
        }
    }
    !was_resharded(stream)
}

/// Returns false if a log is damaged. `marker` is then stored for the next start.
async fn replace(
    streams: &[Arc<Stream>],
    marker: Marker,
    directory: &Path,
    components: &Components,
) -> anyhow::Result<bool> {
    let services = &components.services;
    let executor = Executor {
        catalog: Arc::clone(&services.catalog),
        logs: Arc::clone(&components.served.registry) as Arc<dyn ShardLogs>,
        entropy: Arc::clone(&services.entropy),
    };
    let mut is_complete = true;
    for stream in streams {
        let replaced = executor.replace_shards(stream, marker.id).await;
        let context = || format!("replace the shards of the stream {}", stream.name);
        is_complete &= replaced.with_context(context)?;
    }
    if !is_complete {
        marker.set_replaced(directory)?;
        warn!("all shards are replaced, and the next start tries again to close the damaged logs");
    }
    Ok(is_complete)
}
