//! Copies all values of the old store to the new one, and compares the two. Both formats have the same keys and values.

use std::ops::ControlFlow;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anabranch_store::{Family, KeyRange, Order, Store, StoreError, WriteSet, failpoints};
use bytes::Bytes;
use tracing::info;

use super::BEFORE_BATCH;
use super::format1::OldStore;
use crate::fault::damaged_value;

/// A batch is written when it has this size. One is read while the one before is written.
const BATCH_BYTES: usize = 2 << 20;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Copies what `new` does not have yet. Values are written in key order, so `new` always has the start of each family.
pub(super) fn copy(old: &OldStore, new: &dyn Store, entries: u64) -> Result<(), StoreError> {
    let mut batches = Batches::new(new);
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
    batches.wait()?;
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
pub(super) fn verify(old: &OldStore, new: &dyn Store, entries: u64) -> Result<(), StoreError> {
    let mut progress = Progress::new("verify", entries);
    for family in Family::ALL {
        let differs = |key: &[u8]| damaged_value(family, key, "the copy differs from format 1");
        let mut cursor = old.cursor(family, None);
        let mut failure = None;
        let mut compare = |key: &[u8], value: Bytes| {
            failure = match cursor.item() {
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
    next: WriteSet,
    in_flight: Option<mpsc::Receiver<Result<(), StoreError>>>,
}

impl<'a> Batches<'a> {
    fn new(store: &'a dyn Store) -> Self {
        Self {
            store,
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
        self.wait()?;
        failpoints::pass(BEFORE_BATCH)?;
        if !self.next.is_empty() {
            let (sender, receiver) = mpsc::channel();
            let done = Box::new(move |written| drop(sender.send(written)));
            self.store.submit(std::mem::take(&mut self.next), done);
            self.in_flight = Some(receiver);
        }
        Ok(())
    }

    fn wait(&mut self) -> Result<(), StoreError> {
        match self.in_flight.take() {
            Some(written) => written.recv().unwrap_or(Err(StoreError::Closed)),
            None => Ok(()),
        }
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
        let (step, entries, total) = (self.step, self.entries, self.total);
        let percent = (entries * 100).checked_div(total).unwrap_or(100);
        info!(step, percent, entries, total, "migration progress");
        self.logged_at = Instant::now();
    }
}
