//! Removes the metric series and rate limiters of deleted streams and shards, and announces new streams to the metrics.
//!
//! Compares the tracked streams and shards with the catalog, not two versions of the catalog: a stream that was created
//! and deleted between two checks is in neither version. Checks after each catalog change, at most once per second.
//! Checks again later, because a request that started before the deletion can still update the metrics.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::ShardUid;
use anabranch_domain::catalog::Snapshot;
use anabranch_gateway::Services;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Minimum time between two checks, because each check visits all shards.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// A large catalog is checked less often, so that the CPU time of the checks does not grow with it.
const CHECK_INTERVAL_PER_SHARD: Duration = Duration::from_millis(1);

/// How much longer than the put time limit a request may run after it read the catalog.
const REQUEST_TIME_MARGIN: Duration = Duration::from_secs(5);

/// Runs the checks until `stop` is cancelled.
pub(super) async fn remove_deleted_series(services: Arc<Services>, stop: CancellationToken) {
    let checks = async {
        let mut versions = services.catalog.subscribe();
        versions.mark_changed();
        while versions.changed().await.is_ok() {
            announce_streams(&services);
            remove_deleted(&services);
            let interval = check_interval(&services.snapshot());
            sleep(interval).await;
            let recheck_after = services.put_time_limit + REQUEST_TIME_MARGIN;
            if let Err(_nothing_changed) = timeout(recheck_after, versions.changed()).await {
                remove_deleted(&services);
            } else {
                versions.mark_changed();
            }
        }
    };
    stop.run_until_cancelled(checks).await;
}

fn check_interval(snapshot: &Snapshot) -> Duration {
    let shards: usize = snapshot.streams.values().map(|it| it.shards.len()).sum();
    CHECK_INTERVAL_MIN.max(CHECK_INTERVAL_PER_SHARD * u32::try_from(shards).unwrap_or(u32::MAX))
}

fn announce_streams(services: &Services) {
    let snapshot = services.snapshot();
    for stream in snapshot.streams.keys().filter(|name| !name.is_internal()) {
        services.metrics.streams.announce(stream);
    }
}

fn remove_deleted(services: &Services) {
    let streams = &services.metrics.streams;
    streams.retain(|stream| services.snapshot().streams.contains_key(stream));
    services.metrics.queues.retain(|stream, queue| {
        let snapshot = services.snapshot();
        snapshot
            .streams
            .get(stream)
            .is_some_and(|stream| stream.queues.contains_key(queue))
    });
    // Read the tracked shards before the catalog. Otherwise a shard created in between would look deleted.
    let tracked = services.shards.tracked();
    let deleted = deleted_shards(&tracked, &services.snapshot());
    services.shards.remove_deleted(&deleted);
}

fn deleted_shards(tracked: &HashSet<ShardUid>, snapshot: &Snapshot) -> HashSet<ShardUid> {
    let shards = snapshot
        .streams
        .values()
        .flat_map(|stream| stream.shards.values());
    let alive: HashSet<ShardUid> = shards.map(|shard| shard.uid).collect();
    tracked.difference(&alive).copied().collect()
}
