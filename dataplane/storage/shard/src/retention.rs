//! Trims expired log entries in bounded rounds, and frees their disk space.

pub(crate) mod erasure;
pub(crate) mod expiry;
pub(crate) mod oldest;
pub(crate) mod rules;
pub(crate) mod spans;
pub(crate) mod trim;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anabranch_domain::retention::CLOCK_SKEW_MAX;
use anabranch_domain::{InitialState, ShardUid, Timestamp};
use anabranch_shard_api::ReadError;
use anabranch_store::run_blocking;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tracing::{debug, warn};

use crate::{ShardRegistry, Trimmed};

/// Entries per shard and round whose header is read.
const SHARD_ENTRIES_MAX: u64 = 4_096;
/// Headers that one round reads over all shards. The disk needs a few seconds at most for them.
const ROUND_ENTRIES_MAX: u64 = 65_536;

/// A shard and its trim horizon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionTarget {
    pub shard: ShardUid,
    /// State of the shard if its log is still empty.
    pub initial_state: InitialState,
    /// Records that arrived before this time are trimmed.
    pub horizon: Timestamp,
}

/// Result of one round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Swept {
    /// Shards with trimmed entries.
    pub shards: u64,
    pub entries: u64,
    pub bytes: u64,
    /// Shards that failed to trim. The cause is logged.
    pub failed: u64,
    /// True if the next round can start immediately.
    pub has_more: bool,
}

/// The end of a log at the moment when a round first saw that its last entry has a time in the future.
#[derive(Clone, Copy, Debug)]
struct FutureEnd {
    seen_at: Timestamp,
    end_index: u64,
}

/// Trims the expired entries of all shards, one round at a time.
#[derive(Debug)]
pub struct Sweeper {
    registry: Arc<ShardRegistry>,
    /// The logs whose last entry had a time in the future.
    future: Mutex<HashMap<ShardUid, FutureEnd>>,
    /// Where the last round ran out of reads.
    next_target: AtomicUsize,
}

impl Sweeper {
    pub fn new(registry: Arc<ShardRegistry>) -> Self {
        Self {
            registry,
            future: Mutex::default(),
            next_target: AtomicUsize::new(0),
        }
    }

    /// Trims entries with a time in the future that no entry follows, so that [`Self::sweep`] cannot tell their age. They
    /// arrived before they were first seen here. Not for replicated state, whose horizon says nothing about age. The next
    /// [`Self::sweep`] frees their space.
    pub async fn sweep_future(&self, targets: &[RetentionTarget]) -> Swept {
        let earlier = std::mem::take(&mut *self.future.lock());
        let mut swept = Swept::default();
        for target in targets {
            let shard = self.registry.shard(target.shard, target.initial_state);
            // `sweep` reports a log that cannot be read.
            let Ok(end) = shard.high_watermark().await else {
                continue;
            };
            let now = self.registry.clock().now();
            let is_future = end.last_arrival > now.plus(CLOCK_SKEW_MAX);
            let seen = earlier.get(&target.shard).copied();
            let seen_now = is_future.then_some(FutureEnd {
                seen_at: now,
                end_index: end.end_index,
            });
            let Some(FutureEnd { seen_at, end_index }) = seen.or(seen_now) else {
                continue;
            };
            let _start_is_fixed = self.registry.shared().offloads.write().await;
            let first = shard.journal().visible().map_or(end_index, |it| it.start);
            if first >= end_index {
                continue;
            }
            self.future
                .lock()
                .insert(target.shard, FutureEnd { seen_at, end_index });
            if seen_at < target.horizon {
                let entries = (end_index - first).min(SHARD_ENTRIES_MAX);
                if let Ok(trimmed) = shard.trim(Timestamp::MAX, entries).await {
                    let has_more = first + trimmed.entries < end_index;
                    swept.count(Trimmed {
                        has_more,
                        ..trimmed
                    });
                }
            }
        }
        swept
    }

    /// Runs one round over `targets`.
    pub fn sweep<'a>(&'a self, targets: &'a [RetentionTarget]) -> BoxFuture<'a, Swept> {
        Box::pin(async move {
            let mut swept = Swept::default();
            let mut reads = 0;
            // Otherwise busy shards at the front could take every round, and a segment is free only when all its shards are trimmed.
            let first = self.next_target.swap(0, Ordering::Relaxed);
            let rotated = targets.iter().enumerate().cycle().skip(first);
            for (offset, target) in rotated.take(targets.len()) {
                let entries_left = ROUND_ENTRIES_MAX.saturating_sub(reads);
                if entries_left == 0 {
                    swept.has_more = true;
                    self.next_target.store(offset, Ordering::Relaxed);
                    break;
                }
                let shard = self.registry.shard(target.shard, target.initial_state);
                let entries_max = entries_left.min(SHARD_ENTRIES_MAX);
                match shard.trim(target.horizon, entries_max).await {
                    Ok(trimmed) => {
                        reads += trimmed.reads;
                        swept.count(trimmed);
                    }
                    // The shard was deleted during the round.
                    Err(ReadError::Gone) => {}
                    Err(error) => {
                        warn!(shard = %target.shard, %error, "failed to trim shard");
                        swept.failed += 1;
                    }
                }
            }
            // Also if nothing was trimmed: a read or an error may have kept files, and spare ones must go when space is low.
            self.release().await;
            debug!(?swept, "finished retention round");
            swept
        })
    }

    /// Frees the disk space of trimmed entries.
    pub async fn release(&self) {
        let store = Arc::clone(self.registry.store());
        let released = run_blocking(&**self.registry.store(), move || store.release()).await;
        if let Err(error) = released.flatten() {
            warn!(%error, "failed to free the disk space of expired records");
        }
    }
}

impl Swept {
    pub fn merge(&mut self, other: Self) {
        self.shards += other.shards;
        self.entries += other.entries;
        self.bytes += other.bytes;
        self.failed += other.failed;
        self.has_more |= other.has_more;
    }

    fn count(&mut self, trimmed: Trimmed) {
        self.shards += u64::from(trimmed.entries > 0);
        self.entries += trimmed.entries;
        self.bytes += trimmed.bytes;
        self.has_more |= trimmed.has_more;
    }
}
