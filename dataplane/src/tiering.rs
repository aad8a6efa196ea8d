//! Connects the shards of a process to its bucket, and runs the rounds of tiered storage.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anabranch_bucket::Bucket;
use anabranch_catalog::Catalog;
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::tiering::CHUNK_BYTES;
use anabranch_domain::{InitialState, ShardUid};
use anabranch_shard::{ShardManifest, ShardRegistry, TierSettings, TierTarget};
use prometheus::Registry;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::standalone::StorageOptions;

/// The pause after a round that has left no work.
const INTERVAL: Duration = Duration::from_secs(1);

/// Gives `shards` their bucket. Fails if it lacks records of `stored`, or of the archived shards in a pod's `manifest`.
pub(crate) async fn connect(
    shards: &ShardRegistry,
    bucket: Option<Bucket>,
    (stored, manifest): (&[(ShardUid, InitialState)], Option<&ShardManifest>),
    (storage, metrics): (&StorageOptions, &Registry),
) -> anyhow::Result<()> {
    if let Some(bucket) = bucket {
        info!(bucket = bucket.url(), "using tiered storage");
        let settings = TierSettings {
            local_retention: storage.local_retention,
            memory_bytes: storage.memory.tier(),
            chunk_bytes: CHUNK_BYTES,
        };
        shards.set_bucket(bucket, settings).register(metrics)?;
    }
    if let Some(manifest) = manifest {
        shards.check_bucket_of_archives(manifest).await?;
    }
    Ok(shards.check_bucket(stored).await?)
}

/// For the first start with a bucket, when nothing else shows that its volume is absent. A trial on one disk is no error.
pub(crate) async fn warn_of_local_bucket(bucket: &Bucket, data_dir: &Path) {
    for path in [data_dir, Path::new("/")] {
        if timeout(STAT_TIMEOUT, bucket.backend().is_on_file_system_of(path)).await == Ok(true) {
            warn!(
                bucket = bucket.url(),
                shared_with = %path.display(),
                "the bucket has no file system of its own: if its volume is not mounted, stop the server, and move the objects to that volume"
            );
            return;
        }
    }
}

/// Moves the records of the shards that `is_local` selects to the bucket, until it is dropped. Returns at once without a bucket.
pub(crate) async fn tier_periodically(
    catalog: Arc<dyn Catalog>,
    shards: Arc<ShardRegistry>,
    is_local: impl Fn(ShardUid) -> bool + Send + Sync,
) {
    let Some(tier) = shards.tier() else {
        return;
    };
    loop {
        // First, so that the local retention of streams is set before anything is trimmed.
        sleep(INTERVAL).await;
        loop {
            let targets = tier_targets(&catalog.snapshot(), &is_local);
            if !tier
                .round(&shards, &targets, shards.clock().now())
                .await
                .has_more
            {
                break;
            }
        }
    }
}

/// The shards that `is_local` selects.
pub fn tier_targets(snapshot: &Snapshot, is_local: impl Fn(ShardUid) -> bool) -> Vec<TierTarget> {
    let mut targets = Vec::new();
    for stream in snapshot.streams.values() {
        let local = stream.shards.values().filter(|shard| is_local(shard.uid));
        targets.extend(local.map(|shard| TierTarget {
            shard: shard.uid,
            initial_state: InitialState::of(shard),
            may_leave_volume: !stream.name.is_internal(),
        }));
    }
    targets
}
