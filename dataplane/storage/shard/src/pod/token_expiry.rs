//! Expires the append tokens and calls that shards remember to deduplicate retries, and keeps them within the pod's memory
//! budget.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::shard_state::{BytesByAge, RecentCalls};
use anabranch_raft::Directory as _;
use tokio::time::sleep;

use crate::ShardRegistry;

const TICK: Duration = Duration::from_secs(1);

/// Expires the tokens and calls of all shards once a second. Runs until dropped.
pub async fn expire_tokens(shards: Arc<ShardRegistry>) {
    let mut window = RecentCalls::AGE_MAX;
    loop {
        window = tick(&shards, window);
        // This is not an interval, because ticks must never be less than a second apart.
        sleep(TICK).await;
    }
}

/// Drops what is older than `window`. Returns the window of the next tick.
fn tick(shards: &ShardRegistry, window: Duration) -> Duration {
    let mut ages = BytesByAge::default();
    let bytes = shards.replicas().expire_tokens(window, &mut ages);

    let budget = shards.budget();
    // The window grows by one tick at most: what was dropped does not come back, even if it would fit now.
    let next_window = budget.fit_retry_window(&ages).min(window + TICK);
    budget.report_retry_window(next_window, bytes);
    next_window
}
