//! Tracks the health of the commit thread: writing, waiting for a shortage of resources to pass, or failed.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anabranch_store::{DiskFault, StoreError, Unwritable};
use parking_lot::Mutex;
use tracing::{info, warn};

use crate::fault::io_error;
use crate::queue::CommitQueue;
use crate::reserve::{DiskReserve, HEADROOM_BYTES};
use crate::segments::platform::allocate;
use crate::sync_receipt::SyncReceipt;

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A shortage that lasts this long is reported to the health probes.
const LASTING: Duration = Duration::from_secs(5);

/// More files than RocksDB opens when it starts.
const HEADROOM_FILES: usize = 32;

#[derive(Clone, Default)]
enum State {
    #[default]
    Writing,
    Waiting {
        since: Instant,
        error: StoreError,
    },
    Failed(StoreError),
}

#[derive(Default)]
pub(crate) struct Health(Mutex<State>);

impl Health {
    /// Records that the store has failed. A later failure does not replace the first one.
    pub(crate) fn fail(&self, error: &StoreError) {
        let mut state = self.0.lock();
        if !matches!(*state, State::Failed(_)) {
            *state = State::Failed(error.clone());
        }
    }

    /// Why the store in the data directory `dir` does not write at `now`.
    pub(crate) fn unwritable(&self, dir: &Path, now: Instant) -> Option<Unwritable> {
        let state = self.0.lock().clone();
        match state {
            State::Waiting { since, error } if now >= since + LASTING => Some(Unwritable {
                // A restart frees descriptors and memory, but no disk space.
                needs_restart: matches!(
                    error,
                    StoreError::Disk {
                        fault: DiskFault::Exhausted,
                        ..
                    }
                ),
                error,
            }),
            State::Writing | State::Waiting { .. } => None,
            State::Failed(error) => Some(Unwritable {
                // No process can start on a file system that accepts no changes.
                needs_restart: SyncReceipt::open(dir)
                    .and_then(|receipt| receipt.check_writable())
                    .is_ok(),
                error,
            }),
        }
    }
}

/// The wait of one write for disk space, file descriptors or memory. It ends when this is dropped.
pub(crate) struct Shortage {
    health: Arc<Health>,
    queue: Arc<CommitQueue>,
    disk: Arc<DiskReserve>,
    since: Option<Instant>,
}

impl Shortage {
    pub(crate) fn new(
        health: &Arc<Health>,
        queue: &Arc<CommitQueue>,
        disk: &Arc<DiskReserve>,
    ) -> Self {
        Self {
            health: Arc::clone(health),
            queue: Arc::clone(queue),
            disk: Arc::clone(disk),
            since: None,
        }
    }

    /// Waits before the next attempt. Returns `error` if it is final, or if the store is closing.
    pub(crate) fn pause(&mut self, error: StoreError) -> Result<(), StoreError> {
        if !error.is_retryable() || self.queue.is_closed() {
            // The caller fails the store.
            self.since = None;
            return Err(error);
        }
        if let StoreError::Disk {
            fault: DiskFault::NoSpace,
            ..
        } = error
        {
            self.disk.release_ballast();
        }
        let since = *self.since.get_or_insert_with(|| {
            warn!(%error, "writes wait for a shortage to pass");
            Instant::now()
        });
        *self.health.0.lock() = State::Waiting { since, error };
        thread::sleep(RETRY_INTERVAL);
        Ok(())
    }
}

impl Drop for Shortage {
    fn drop(&mut self) {
        if let Some(since) = self.since {
            *self.health.0.lock() = State::Writing;
            info!(waited = ?since.elapsed(), "writes no longer wait");
        }
    }
}

/// Whether there are enough descriptors, space and quota to open RocksDB in the data directory `dir`, and to flush it.
pub(crate) fn has_headroom(dir: &Path, disk: &DiskReserve) -> bool {
    let take = || -> io::Result<()> {
        let path = dir.join("headroom.tmp");
        let file = File::create(&path)?;
        fs::remove_file(path)?;
        let copies = (0..HEADROOM_FILES).map(|_| file.try_clone());
        let _copies = copies.collect::<io::Result<Vec<_>>>()?;
        allocate(&file, HEADROOM_BYTES)
    };
    // Measured first, because an allocation that fails takes all free space for a moment.
    let lacks_space = disk.measure().is_ok() && disk.free_bytes() < HEADROOM_BYTES.into();
    // The opening reports any other error.
    !lacks_space && !take().is_err_and(|error| io_error("test the disk", &error).is_retryable())
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;
    use crate::queue::Bounds;

    #[test]
    fn a_shortage_shows_while_it_lasts_and_a_restart_helps_unless_it_is_of_space() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let queue = Arc::new(CommitQueue::new(Bounds {
            queue_bytes: 1,
            queue_sets: 1,
            group_bytes: 1,
        }));
        let health = Arc::new(Health::default());
        let disk = DiskReserve::new(dir.path(), &crate::RocksOptions::default());
        let disk = Arc::new(disk.expect("measured"));
        let needs_restart = |now| Some(health.unwritable(dir.path(), now)?.needs_restart);
        for (errno, expected) in [(Errno::MFILE, true), (Errno::NOSPC, false)] {
            let before = Instant::now();
            let mut shortage = Shortage::new(&health, &queue, &disk);
            shortage
                .pause(io_error("write", &errno.into()))
                .expect("retryable");
            assert_eq!(needs_restart(before), None);
            assert_eq!(needs_restart(Instant::now() + LASTING), Some(expected));
            drop(shortage);
            assert_eq!(needs_restart(Instant::now() + LASTING), None);
        }
    }
}
