//! Restores the data directory of a single server from a backup.
//!
//! From a directory, `anabranch restore` copies the backup and leaves a marker. The next start replaces all open shards, and then
//! removes the marker. From a bucket, the command itself creates the new shards.
//!
//! Invariant: a restored directory never stores a record in a shard of the backup.

mod birth;
mod copy;
pub(crate) mod drill;
mod from_bucket;
mod marker;
mod staging;
mod stored_claim;

use std::path::Path;
use std::sync::Arc;

use anabranch_catalog::Executor;
use anabranch_shard_api::ShardLogs;
use anyhow::Context as _;
pub(crate) use birth::warn_of_copy;
pub(crate) use copy::{check_target, copy};
pub(crate) use from_bucket::{BucketRestore, CREDENTIALS_FILE, Prepared};
pub(crate) use marker::Marker;
pub(crate) use stored_claim::StoredClaim;
use tracing::{info, warn};

use crate::standalone::assemble::Components;

/// Completes the restore of `directory`. Call it before any request or background task.
pub(crate) async fn complete(
    marker: Marker,
    directory: &Path,
    components: &Components,
) -> anyhow::Result<()> {
    let services = &components.services;
    let executor = Executor {
        catalog: Arc::clone(&services.catalog),
        logs: Arc::clone(&components.served.registry) as Arc<dyn ShardLogs>,
        entropy: Arc::clone(&services.entropy),
    };
    let mut streams: Vec<_> = services.snapshot().streams.values().cloned().collect();
    if marker.is_replaced {
        // The others were created after the restore.
        streams.retain(|stream| stream.lost_shards.iter().any(|it| it.restore == marker.id));
    } else {
        info!("replacing all open shards, because the data directory was restored from a backup");
    }
    let mut is_complete = true;
    for stream in streams {
        let replaced = executor.replace_shards(&stream, marker.id).await;
        let context = || format!("replace the shards of the stream {}", stream.name);
        is_complete &= replaced.with_context(context)?;
    }
    if is_complete {
        Marker::remove(directory)?;
        info!("restore complete");
    } else {
        marker.set_replaced(directory)?;
        warn!("all shards are replaced, and the next start tries again to close the damaged logs");
    }
    Ok(())
}
