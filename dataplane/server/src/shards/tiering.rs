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
use anabranch_shard::{ServedFrom, ShardManifest, ShardRegistry, TierSettings, TierTarget};
use prometheus::Registry;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::standalone::StorageOptions;

/// The pause after a round that has left no work.
const INTERVAL: Duration = Duration::from_secs(1);
/// The longest pause between two reviews of the findings about the bucket.
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);
/// A file system that hangs must not keep the server from starting.
const STAT_TIMEOUT: Duration = Duration::from_secs(1);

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
    let rounds = async {
        loop {
            // First, so that the local retention of streams is set before anything is trimmed.
            sleep(INTERVAL).await;
            loop {
                let targets = tier_targets(&catalog.snapshot(), &is_local);
                let round = tier.round(&shards, &targets, shards.clock().now());
                if !round.await.has_more {
                    break;
                }
            }
        }
    };
    let reviews = async {
        // The catalog of a pod is empty until it is synced.
        let mut is_synced = false;
        loop {
            let _ = timeout(REVIEW_INTERVAL, tier.findings_changed()).await;
            let snapshot = catalog.snapshot();
            is_synced |= !snapshot.streams.is_empty();
            let served = (is_synced && catalog.is_current()).then(|| served(&snapshot, &is_local));
            tier.review_findings(&shards, served.as_ref()).await;
            // Readers of two damaged objects change the finding all the time.
            sleep(INTERVAL).await;
        }
    };
    tokio::join!(rounds, reviews);
}

/// Any pod serves an archived shard.
fn served(
    snapshot: &Snapshot,
    is_local: impl Fn(ShardUid) -> bool,
) -> HashMap<ShardUid, ServedFrom> {
    let shards = snapshot.streams.values().flat_map(|it| it.shards.values());
    let served = shards.filter_map(|shard| match shard.archive {
        Some(archive) => Some((shard.uid, ServedFrom::Archive(archive))),
        None => is_local(shard.uid).then_some((shard.uid, ServedFrom::Log)),
    });
    served.collect()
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
