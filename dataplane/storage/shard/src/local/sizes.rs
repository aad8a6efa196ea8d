//! Reports the sizes of the shards of this process. A report never waits for the bucket.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::ShardUid;
use anabranch_domain::size::ReplicaSize;
use tokio::time::{Instant, timeout_at};

use crate::{ShardHandle, ShardRegistry};

/// The time for all reads from the disk. What they find is remembered, so the next report gets further.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Omits the shards about which this process knows nothing. `log_of` returns the log of a shard, if it is on this volume.
pub(crate) async fn sizes_of(
    registry: &ShardRegistry,
    shards: Vec<ShardUid>,
    log_of: impl Fn(ShardUid) -> Option<Arc<ShardHandle>> + Send + Sync,
) -> Vec<(ShardUid, ReplicaSize)> {
    let deadline = Instant::now() + TIMEOUT;
    let mut sizes = Vec::new();
    for uid in shards {
        // Most shards need no read, and thousands of them must not hold up a put.
        tokio::task::coop::consume_budget().await;
        if let Some(archived) = registry.tier().and_then(|tier| tier.archived_size(uid)) {
            sizes.push((uid, archived));
        } else if let Some(log) = log_of(uid)
            && let Some(size) = size_of_log(registry, &log, deadline).await
        {
            sizes.push((uid, size));
        }
    }
    sizes
}

/// After `deadline`, the size lacks an oldest record that is not known yet. Another replica may know it.
pub(crate) async fn size_of_log(
    registry: &ShardRegistry,
    log: &ShardHandle,
    deadline: Instant,
) -> Option<ReplicaSize> {
    let journal = log.journal();
    let mut start = log.oldest.known(journal);
    if start.is_none() && Instant::now() < deadline {
        timeout_at(deadline, log.high_watermark())
            .await
            .ok()?
            .ok()?;
        start = timeout_at(deadline, log.oldest.find(journal))
            .await
            .ok()
            .flatten();
    }
    let size = ReplicaSize {
        volume_bytes: registry.store().log_bytes(log.uid()),
        next_ordinal: journal.high_watermark()?.next_ordinal,
        start,
        bucket_bytes: Some(0),
    };
    Some(match registry.tier() {
        Some(tier) if size.next_ordinal > 0 => tier.with_chunks(journal, size),
        _ => size,
    })
}
