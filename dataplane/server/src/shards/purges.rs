//! Carries out the purges of the catalog on the local replicas (ADR 49).

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::Catalog;
use anabranch_domain::catalog::{PurgeEnd, Snapshot, Stream};
use anabranch_domain::{InitialState, ShardUid};
use anabranch_shard::{ShardRegistry, Sweeper};
use anabranch_shard_api::ReadError;
use futures_util::{StreamExt as _, stream};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// A replica that catches up, or that is new, can get purged entries at any time. A round without work reads no disk.
const INTERVAL: Duration = Duration::from_secs(2);
/// The shortest pause between two rounds, because each one visits all streams.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// Trims at the same time share an fsync.
const CONCURRENCY: usize = 64;

/// Trims purged entries until `stop` is cancelled. `is_local` selects the shards of this process.
pub(super) async fn follow(
    catalog: Arc<dyn Catalog>,
    shards: Arc<ShardRegistry>,
    is_local: impl Fn(ShardUid) -> bool + Send + Sync,
    stop: CancellationToken,
) {
    let sweeper = Sweeper::new(Arc::clone(&shards));
    let mut versions = catalog.subscribe();
    while !stop.is_cancelled() {
        versions.mark_unchanged();
        let targets = targets(&catalog.snapshot(), &is_local);
        let trims = stream::iter(targets)
            .map(|target| trim(&shards, target))
            .buffer_unordered(CONCURRENCY);
        let trimmed: Vec<bool> = trims.collect().await;
        let count = trimmed.into_iter().filter(|it| *it).count();
        if count > 0 {
            sweeper.release().await;
            info!(shards = count, "trimmed purged records");
        }

        let pause = async {
            sleep(PAUSE_MIN).await;
            let _ = timeout(INTERVAL, versions.changed()).await;
        };
        stop.run_until_cancelled(pause).await;
    }
}

/// A local shard with purged entries before `end`.
#[derive(Clone, Copy)]
struct Target {
    shard: ShardUid,
    initial_state: InitialState,
    end: PurgeEnd,
}

fn targets(snapshot: &Snapshot, is_local: impl Fn(ShardUid) -> bool) -> Vec<Target> {
    let is_purged = |stream: &&Arc<Stream>| stream.purge.is_some() && stream.is_serving();
    let mut targets = Vec::new();
    for stream in snapshot.streams.values().filter(is_purged) {
        for shard in stream.shards.values().filter(|it| is_local(it.uid)) {
            targets.extend(stream.purge_end(shard).map(|end| Target {
                shard: shard.uid,
                initial_state: InitialState::of(shard),
                end,
            }));
        }
    }
    targets
}

/// Returns whether entries were trimmed. The next round repeats a trim that has failed.
async fn trim(shards: &ShardRegistry, target: Target) -> bool {
    let shard = shards.shard(target.shard, target.initial_state);
    match shard.purge(target.end).await {
        Ok(is_trimmed) => is_trimmed,
        Err(ReadError::Gone) => false,
        Err(error) => {
            warn!(shard = %target.shard, %error, "purged records not trimmed, retrying");
            false
        }
    }
}
