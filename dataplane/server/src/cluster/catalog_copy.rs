//! Keeps the volume's copy of the catalog current, and trims the logs that the catalog no longer has (ADR 19).

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::KubernetesCatalog;
use anabranch_domain::ShardUid;
use anabranch_process::Clock;
use anabranch_shard::{RetentionTarget, ShardManifest, ShardRegistry, StoreMetrics, Sweeper};
use anabranch_shard_api::{CatalogEntry, messages};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// The longest pause between two copies. A replica can join without a change of the catalog.
const COPY_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest pause between two rounds, because each one visits all shards of the namespace or uses the disk.
const ROUND_PAUSE: Duration = Duration::from_millis(250);

/// Stores the catalog's entries of the local shards on the volume. Runs until dropped.
pub(super) async fn copy_catalog(catalog: Arc<KubernetesCatalog>, manifest: Arc<ShardManifest>) {
    let mut versions = catalog.subscribe_to_contents();
    loop {
        versions.mark_unchanged();
        let mut current = Vec::new();
        for stream in catalog.snapshot().streams.values() {
            let local = stream
                .shards
                .values()
                .filter(|shard| manifest.has(shard.uid));
            current.extend(
                local.filter_map(|shard| Some((shard.uid, CatalogEntry::of(stream, shard)?))),
            );
        }
        let copy = manifest.catalog_copy();
        if let Err(failure) = copy.update(current, |uid| manifest.has(uid)).await {
            warn!(%failure, "copy of the catalog not stored, retrying");
        }
        sleep(ROUND_PAUSE).await;
        let _ = timeout(COPY_INTERVAL, versions.changed()).await;
    }
}

/// Trims logs without a stream by the last retention period of that stream. Runs until dropped.
pub(super) async fn trim_orphaned_logs(
    catalog: Arc<KubernetesCatalog>,
    manifest: Arc<ShardManifest>,
    shards: Arc<ShardRegistry>,
    metrics: StoreMetrics,
    interval: Duration,
) {
    let sweeper = Sweeper::new(Arc::clone(&shards));
    let mut pause = interval;
    loop {
        sleep(pause).await;
        pause = interval;
        // Without the catalog, the stream may exist and have a longer retention period by now.
        if !catalog.is_listed() {
            continue;
        }

        let mut orphans = manifest.catalog_copy().entries().await;
        let snapshot = catalog.snapshot();
        let known: HashSet<_> = snapshot
            .streams
            .values()
            .flat_map(|stream| stream.shards.values())
            .map(|shard| shard.uid)
            .collect();
        orphans.retain(|uid, _| !known.contains(uid));
        if orphans.is_empty() {
            continue;
        }

        let expired = targets(&orphans, &manifest, shards.clock());
        let swept = sweeper.sweep(&expired).await;
        if swept.entries > 0 {
            info!(
                shards = swept.shards,
                bytes = swept.bytes,
                "trimmed expired records of orphaned logs"
            );
        }
        metrics.expired_bytes.inc_by(swept.bytes);
        if swept.has_more {
            pause = ROUND_PAUSE;
        }
    }
}

/// The horizons of the orphaned logs, except those of internal streams, whose records do not expire by age.
fn targets(
    orphans: &HashMap<ShardUid, CatalogEntry>,
    manifest: &ShardManifest,
    clock: &dyn Clock,
) -> Vec<RetentionTarget> {
    let targets = orphans.iter().filter_map(|(uid, entry)| {
        let shard = messages::shard_from(manifest.get(*uid).as_ref()).ok()?;
        (!shard.stream.is_internal()).then(|| RetentionTarget {
            shard: *uid,
            initial_state: shard.initial_state(),
            horizon: clock.horizon(Duration::from_hours(entry.retention_hours.into())),
        })
    });
    targets.collect()
}
