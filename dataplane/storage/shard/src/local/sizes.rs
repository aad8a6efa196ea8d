//! Reports the sizes of the shards of this process. A report never waits for the bucket.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::ShardUid;
use anabranch_domain::size::ReplicaSize;
use anabranch_domain::size_limit::Span;
use tokio::time::{Instant, sleep, timeout_at};

use crate::{ShardHandle, ShardRegistry};

/// The time for all reads from the disk. What they find is remembered, so the next report gets further.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A trim takes about this long to reach the store.
const TRIM_PAUSE: Duration = Duration::from_millis(20);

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

/// Like [`sizes_of`], with the spans of the shards that no other replica is known to lead.
pub(crate) async fn spans_of(
    registry: &ShardRegistry,
    shards: Vec<ShardUid>,
    log_of: impl Fn(ShardUid) -> Option<Arc<ShardHandle>> + Send + Sync,
) -> Vec<(ShardUid, Vec<Span>)> {
    let deadline = Instant::now() + TIMEOUT;
    let mut all = Vec::new();
    for uid in shards {
        tokio::task::coop::consume_budget().await;
        if let Some(archived) = registry.tier().and_then(|tier| tier.archived_spans(uid)) {
            all.push((uid, archived));
        } else if let Some(log) = log_of(uid)
            && let Ok(Some(spans)) = timeout_at(deadline, spans_of_log(registry, &log)).await
        {
            all.push((uid, spans));
        }
    }
    all
}

async fn spans_of_log(registry: &ShardRegistry, log: &ShardHandle) -> Option<Vec<Span>> {
    let journal = log.journal();
    // A log without records has only the entries of its elections.
    if log.high_watermark().await.ok()?.next_ordinal == 0 {
        return None;
    }
    log.check_leading().ok()?;
    let local = loop {
        match log.spans.of(journal).await.ok()? {
            Some(spans) => break spans,
            None => sleep(TRIM_PAUSE).await,
        }
    };
    let mut spans = Vec::new();
    if let Some(tier) = registry.tier().filter(|_| journal.cold_range().is_some()) {
        let on_volume = log.oldest.find(journal).await?;
        spans = tier.cold_spans(journal, on_volume.ordinal);
    }
    spans.extend(local);
    Some(spans)
}
