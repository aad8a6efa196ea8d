//! Copies all values of the old store to the new one, and compares the two. Both formats have the same keys and values.

use std::ops::ControlFlow;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use anabranch_store::{
    DiskFault, Family, KeyRange, Order, Store, StoreError, WriteSet, failpoints,
};
use bytes::Bytes;
use tracing::info;

use super::BEFORE_BATCH;
use super::format1::OldStore;
use crate::fault::damaged_value;
use crate::options::RocksOptions;

/// A batch is written when it has this size. One is read while the one before is written.
const BATCH_BYTES: usize = 2 << 20;

/// The timeout for one batch. A longer write is waiting for a shortage of resources that does not pass.
const BATCH_TIME_MAX: Duration = Duration::from_mins(2);

/// How often a wait for a batch looks whether the migration is cancelled.
const CANCEL_POLL_INTERVAL: Duration = Duration::from_millis(100);

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Copies what `new` does not have yet. Values are written in key order, so `new` always has the start of each family.
pub(super) fn copy(
    old: &OldStore,
    new: &dyn Store,
    entries: u64,
    options: &RocksOptions,
) -> Result<(), StoreError> {
    let mut batches = Batches::new(new, options);
    let mut progress = Progress::new("copy", entries);
    for family in Family::ALL {
        let copied = last_key(new, family)?;
        if let (Family::Log, Some(copied)) = (family, &copied) {
            progress.entries = old.entries_up_to(copied)?;
        }
        let mut cursor = old.cursor(family, copied.as_deref());
        while let Some((key, value)) = cursor.item()? {
            batches.put(family, key, value)?;
            progress.count(family);
            cursor.advance();
        }
    }
    batches.submit()?;
    batches.wait(BATCH_TIME_MAX)?;
    progress.log();
    Ok(())
}

fn last_key(store: &dyn Store, family: Family) -> Result<Option<Vec<u8>>, StoreError> {
    let mut last = None;
    let everything = KeyRange::prefix([]);
    store.scan(family, &everything, Order::Backward, &mut |key, _| {
        last = Some(key.to_vec());
        ControlFlow::Break(())
    })?;
    Ok(last)
}

/// Fails unless both stores have the same keys and values, byte for byte.
pub(super) fn verify(
    old: &OldStore,
    new: &dyn Store,
    entries: u64,
    options: &RocksOptions,
) -> Result<(), StoreError> {
    let mut progress = Progress::new("verify", entries);
    for family in Family::ALL {
        let differs = |key: &[u8]| damaged_value(family, key, "the copy differs from format 1");
        let mut cursor = old.cursor(family, None);
        let mut failure = None;
        let mut compare = |key: &[u8], value: Bytes| {
            failure = match options.check_cancelled().and_then(|()| cursor.item()) {
                Ok(item) if item == Some((key, &value[..])) => {
                    cursor.advance();
                    progress.count(family);
                    return ControlFlow::Continue(());
                }
                Ok(_) => Some(differs(key)),
                Err(error) => Some(error),
            };
            ControlFlow::Break(())
        };
        new.scan(family, &KeyRange::prefix([]), Order::Forward, &mut compare)?;
        if let Some(failure) = failure {
            return Err(failure);
        }
        if let Some((missing, _)) = cursor.item()? {
            return Err(differs(missing));
        }
    }
    progress.log();
    Ok(())
}

/// Writes values in batches.
struct Batches<'a> {
    store: &'a dyn Store,
    options: &'a RocksOptions,
    next: WriteSet,
    in_flight: Option<mpsc::Receiver<Result<(), StoreError>>>,
}

impl<'a> Batches<'a> {
    fn new(store: &'a dyn Store, options: &'a RocksOptions) -> Self {
        Self {
            store,
            options,
            next: WriteSet::new(),
            in_flight: None,
        }
    }

    fn put(&mut self, family: Family, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        // Not critical: on a full disk, the migration fails instead of waiting.
        self.next.put(family, key, Bytes::copy_from_slice(value));
        if self.next.bytes() >= BATCH_BYTES {
            self.submit()?;
        }
        Ok(())
    }

    fn submit(&mut self) -> Result<(), StoreError> {
        // A batch after a rejected one would leave a gap.
        self.wait(BATCH_TIME_MAX)?;
        self.options.check_cancelled()?;
        failpoints::pass(BEFORE_BATCH)?;
        if !self.next.is_empty() {
            let (sender, receiver) = mpsc::channel();
            let done = Box::new(move |written| drop(sender.send(written)));
            self.store.submit(std::mem::take(&mut self.next), done);
            self.in_flight = Some(receiver);
        }
        Ok(())
    }

    fn wait(&mut self, time_max: Duration) -> Result<(), StoreError> {
        let Some(written) = self.in_flight.take() else {
            return Ok(());
        };
        let deadline = Instant::now() + time_max;
        while Instant::now() < deadline {
            match written.recv_timeout(CANCEL_POLL_INTERVAL) {
                Ok(written) => return written,
                Err(RecvTimeoutError::Timeout) => self.options.check_cancelled()?,
                Err(RecvTimeoutError::Disconnected) => return Err(StoreError::Closed),
            }
        }
        let timeout = || StoreError::Disk {
            doing: "migrate from data format 1",
            fault: DiskFault::Io,
            detail: format!("the disk has not finished a write in {time_max:?}").into(),
        };
        Err(self.store.unwritable().map_or_else(timeout, |it| it.error))
    }
}

/// Logs how many log entries a step has handled.
struct Progress {
    step: &'static str,
    entries: u64,
    total: u64,
    logged_at: Instant,
}

impl Progress {
    fn new(step: &'static str, total: u64) -> Self {
        Self {
            step,
            entries: 0,
            total,
            logged_at: Instant::now(),
        }
    }

    fn count(&mut self, family: Family) {
        self.entries += u64::from(family == Family::Log);
        if self.logged_at.elapsed() >= PROGRESS_INTERVAL {
            self.log();
        }
    }

    fn log(&mut self) {
        let step = self.step;
        let entries = self.entries;
        let total = self.total;
        let percent = (entries * 100)
            .checked_div(total)
            .map_or(100, |it| it.min(100));
        info!(step, percent, entries, total, "migration progress");
        self.logged_at = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use anabranch_store::{DiskMode, FaultyStore};

    use super::*;

    #[test]
    fn the_wait_for_a_batch_ends_at_its_deadline_and_when_it_is_cancelled() {
        let disk = FaultyStore::new();
        let options = RocksOptions::default();
        disk.set(DiskMode::Blocks);
        let blocked = || {
            let mut batches = Batches::new(&*disk, &options);
            batches
                .put(Family::Raft, b"key", b"value")
                .expect("in memory");
            batches.submit().expect("queued");
            batches
        };
        let late = blocked().wait(Duration::from_millis(1));
        assert!(matches!(late, Err(StoreError::Disk { .. })), "{late:?}");
        let mut batches = blocked();
        options.is_cancelled.store(true, Ordering::Relaxed);
        let cancelled = batches.wait(BATCH_TIME_MAX);
        assert!(
            matches!(cancelled, Err(StoreError::Closed)),
            "{cancelled:?}"
        );
    }
}
