//! Events of the store for metrics. This crate depends on no metrics library.

use std::time::Duration;

/// Measurements of one group commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupCommitStats {
    /// Write sets in the group.
    pub sets: usize,
    /// Bytes in the group.
    pub bytes: usize,
    /// Queueing time of the first write set.
    pub queued: Duration,
    /// Duration of the write and the sync.
    pub write: Duration,
    /// Whether the write succeeded. With async durability, the sync follows later.
    pub durable: bool,
    /// Whether writers were notified before the sync.
    pub async_durability: bool,
}

/// Receives events on the commit thread. Implementations must not do more than update counters.
pub trait StoreObserver: Send + Sync + 'static {
    /// A group commit succeeded or failed.
    fn group_committed(&self, stats: &GroupCommitStats);

    /// A write set was refused before it entered the queue.
    fn write_refused(&self) {}
}
