//! Replaces the open shards at the start on a restored or copied data directory (ADR 16).

use std::path::Path;
use std::sync::Arc;

use anabranch_catalog::Executor;
use anabranch_domain::catalog::{Stream, StreamMode, StreamStatus};
use anabranch_gateway::Services;
use anabranch_shard::{LocalLogs, ShardRegistry};
use anabranch_shard_api::ServerProblem;
use anyhow::Context as _;
use tracing::{info, warn};

use super::Marker;
use super::origin::{self, Origin};

/// Whether this is the first start on a copy whose original may still run.
pub(crate) fn may_have_running_original(directory: &Path) -> anyhow::Result<bool> {
    let is_restored = Marker::read(directory)?.is_some_and(|marker| !marker.is_replaced);
    Ok(is_restored || origin::is_snapshot(directory))
}

/// The parts of a starting server that the replacement of its shards needs.
pub(crate) struct Replacement<'a> {
    pub(crate) directory: &'a Path,
    /// Whether `--keep-shards` is set.
    pub(crate) keeps_shards: bool,
    pub(crate) services: &'a Services,
    pub(crate) registry: &'a Arc<ShardRegistry>,
}

impl Replacement<'_> {
    /// Call it when the directory is locked, and before any request or background task.
    pub(crate) async fn replace_outdated_shards(&self) -> anyhow::Result<()> {
        let directory = self.directory;
        let marker = Marker::read(directory)?;
        if let Some(marker) = marker {
            let completed = self.complete_restore(marker).await;
            completed.context("complete the restore")?;
        }

        match origin::origin(directory) {
            Origin::Original => {}
            Origin::CurrentCopy => {
                info!("the data directory is a copy of one that has not changed");
            }
            // The restore has just replaced all shards.
            Origin::Copy { .. } if marker.is_some_and(|marker| !marker.is_replaced) => {}
            Origin::Copy { id } => {
                let protected = self.protect_copy(id).await;
                protected.context(
                    "protect the consumers of a copied data directory, which --keep-shards skips",
                )?;
            }
        }
        origin::mark_started(directory);
        Ok(())
    }

    /// Replaces the shards of a directory that `anabranch restore` has copied, and removes its marker.
    async fn complete_restore(&self, marker: Marker) -> anyhow::Result<()> {
        let snapshot = self.services.snapshot();
        let mut streams: Vec<_> = snapshot.streams.values().cloned().collect();
        if marker.is_replaced {
            // The other streams were created after the restore.
            streams.retain(|stream| is_replaced(stream, marker.id));
        } else {
            info!(
                "replacing all open shards, because the data directory was restored from a backup"
            );
        }
        if self.replace(&streams, marker).await? {
            Marker::remove(self.directory)?;
            info!("restore complete");
        }
        Ok(())
    }

    /// Replaces shards of a copy that may be outdated, so that consumers of the original skip no new record.
    async fn protect_copy(&self, id: u64) -> anyhow::Result<()> {
        let snapshot = self.services.snapshot();
        let mut streams = Vec::new();
        let mut is_at_risk = false;
        for stream in snapshot.streams.values() {
            let may_be_outdated =
                !self.keeps_shards && !stream.name.is_internal() && !self.is_unused(stream).await;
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
        self.replace(&streams, marker).await?;
        let text = "The data directory was copied or moved, and may be outdated.";
        let problem = ServerProblem::warning(text.to_owned(), advice);
        self.registry.faults().report_start(problem);
        Ok(())
    }

    /// Whether the stream has never had a record or a reshard.
    async fn is_unused(&self, stream: &Stream) -> bool {
        if matches!(
            stream.status,
            StreamStatus::Creating | StreamStatus::Deleting
        ) {
            return true;
        }
        for shard in stream.shards.values() {
            let end = self.services.shards.high_watermark(stream, shard).await;
            if !end.is_ok_and(|end| end.next_ordinal == 0) {
                return false;
            }
        }
        !was_resharded(stream)
    }

    /// Returns false if a log is damaged. `marker` is then stored for the next start.
    async fn replace(&self, streams: &[Arc<Stream>], marker: Marker) -> anyhow::Result<bool> {
        let services = self.services;
        let executor = Executor {
            catalog: Arc::clone(&services.catalog),
            logs: Arc::new(LocalLogs::new(Arc::clone(self.registry))),
            entropy: Arc::clone(&services.entropy),
        };
        let mut is_complete = true;
        for stream in streams {
            let replaced = executor.replace_shards(stream, marker.id).await;
            let context = || format!("replace the shards of the stream {}", stream.name);
            is_complete &= replaced.with_context(context)?;
        }
        if !is_complete {
            marker.set_replaced(self.directory)?;
            warn!(
                "all shards are replaced, and the next start tries again to close the damaged logs"
            );
        }
        Ok(is_complete)
    }
}

/// Whether the restore with this ID has already replaced the shards of `stream`.
fn is_replaced(stream: &Stream, restore: u64) -> bool {
    stream
        .lost_shards
        .iter()
        .any(|lost| lost.restore == restore)
}

fn was_resharded(stream: &Stream) -> bool {
    !stream.reshards.is_empty() || stream.shards.values().any(|shard| shard.parent.is_some())
}

/// Programs may name the shards of such a stream, as those of images and test fixtures do.
fn has_fixed_shards(stream: &Stream) -> bool {
    stream.mode == StreamMode::Provisioned && !was_resharded(stream)
}
