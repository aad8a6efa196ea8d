//! The storage interface. Both implementations pass the same conformance tests.

use std::ops::ControlFlow;

use anabranch_domain::ShardUid;
use bytes::Bytes;
use tokio::sync::oneshot;

use crate::keys::LogKey;
use crate::{Family, KeyRange, Regrouping, StoreError, Unwritable, Usage, WriteSet};

/// Called once, on the commit thread. It must be short and must not call the store.
pub type CommitCallback = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    Forward,
    Backward,
}

/// An ordered key-value store that survives a crash.
pub trait Store: Send + Sync + 'static {
    /// Queues `set`. Calls `done` when the set is on stable storage, was refused, or failed.
    ///
    /// Sets become durable and visible in the order of submission, each atomically. `done` is called in that order too,
    /// except that refusals may come earlier. A log key is written once: delete it before writing it again. Never
    /// blocks: if the queue is full, `done` receives [`StoreError::Overloaded`] at once, on the caller's thread.
    fn submit(&self, set: WriteSet, done: CommitCallback);

    /// Whether a put of `bytes` would be accepted now. A Raft log checks this before it assigns an index, because
    /// its log must have no gaps. It then writes with [`WriteSet::put_critical`], which cannot be refused.
    fn admits(&self, bytes: usize) -> Result<(), StoreError>;

    /// Like [`Store::admits`], for leases, checkpoints and other state of consumers. They may use a part of the disk reserve,
    /// so that consumers can still process the records of a disk that is low.
    fn admits_state(&self, bytes: usize) -> Result<(), StoreError> {
        self.admits(bytes)
    }

    /// `None` unless a write has failed for good, or has waited long for a shortage to pass.
    fn unwritable(&self) -> Option<Unwritable> {
        None
    }

    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// The first [`crate::entry::HEADER_LEN`] bytes of a log value, without reading the rest of it. Serves binary
    /// searches by ordinal or time.
    fn head(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Visits the keys of `range` and their values in `order` until `visit` breaks. Reads a consistent snapshot.
    ///
    /// A value from a disk has passed a checksum over all its bytes. It may share a buffer of up to 256 KiB with its neighbours.
    fn scan(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut dyn FnMut(&[u8], Bytes) -> ControlFlow<()>,
    ) -> Result<(), StoreError>;

    /// Returns the space of deleted keys to the file system, if they use much. Blocks for as long as the disk needs: call it on
    /// a blocking thread.
    fn release(&self) -> Result<(), StoreError>;

    /// Removes the bytes of all deleted log entries from the files of the store, however little space they use. Blocks, at most for
    /// as long as reading the disk takes. Fails with [`StoreError::Closed`] soon after `is_cancelled` is true.
    fn erase(&self, _is_cancelled: &dyn Fn() -> bool) -> Result<(), StoreError> {
        Ok(())
    }

    /// Whether reads may wait for a disk. If so, call them on a blocking thread.
    fn may_block(&self) -> bool {
        true
    }

    /// The size of the log entries of `shard` with their keys. Estimated where a deletion has ended amid a segment. Never blocks.
    fn log_bytes(&self, shard: ShardUid) -> u64;

    /// Visits the index and the size of the oldest `entries` entries of `shard`, or of more. Returns by how much
    /// [`Store::log_bytes`] is too low until the next deletion, or `None` if a deletion has interfered. Blocks.
    fn oldest_sizes(
        &self,
        shard: ShardUid,
        entries: u64,
        visit: &mut dyn FnMut(u64, u64),
    ) -> Result<Option<i64>, StoreError> {
        let mut left = entries;
        let range = LogKey::all(shard);
        self.scan(Family::Log, &range, Order::Forward, &mut |key, value| {
            let Some(entry) = LogKey::decode(key).ok().filter(|_| left > 0) else {
                return ControlFlow::Break(());
            };
            left -= 1;
            visit(entry.index, (key.len() + value.len()) as u64);
            ControlFlow::Continue(())
        })?;
        Ok(Some(0))
    }

    fn usage(&self) -> Result<Usage, StoreError>;

    /// Never blocks.
    fn regrouping(&self) -> Regrouping {
        Regrouping::default()
    }
}

/// Writes `set` and waits until it is durable.
pub async fn commit(store: &dyn Store, set: WriteSet) -> Result<(), StoreError> {
    let (sender, receiver) = oneshot::channel();
    // The receiver is gone if the caller was cancelled.
    store.submit(set, Box::new(move |result| drop(sender.send(result))));
    receiver.await.unwrap_or(Err(StoreError::Closed))
}
