//! Tracks the writes of one replica that are not on disk yet, and the callers that wait for them. Does no I/O.
//!
//! Writes are numbered from 1. All changes between two rounds of the loop are one write.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;

use anabranch_store::WriteSet;
use tokio::sync::oneshot;

use crate::Journal;
use crate::in_flight::InFlightWrite;
use crate::types::Vote;

/// What is on disk once a write has finished.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stored {
    /// The end of the last entry.
    pub end: u64,
    pub vote: Option<Vote>,
}

#[derive(Debug)]
struct Submitted {
    stored: Stored,
    is_finished: bool,
}

/// Waits until the writes of any number of replicas have ended. **A write has succeeded only if its replica has not failed by then.**
#[must_use]
#[derive(Debug)]
pub(crate) struct Durable {
    hold: Hold,
    released: oneshot::Receiver<Infallible>,
}

/// Each replica keeps a clone until its writes have ended. The last one closes the channel.
type Hold = Arc<oneshot::Sender<Infallible>>;

impl Default for Durable {
    fn default() -> Self {
        let (hold, released) = oneshot::channel();
        let hold = Arc::new(hold);
        Self { hold, released }
    }
}

impl Durable {
    pub(crate) async fn wait(self) {
        drop(self.hold);
        // One task may await hundreds of these. Without cooperative yielding, it can answer them in one batch.
        let Err(_) = tokio::task::coop::unconstrained(self.released).await;
    }
}

#[derive(Debug, Default)]
pub(super) struct Writes {
    next: WriteSet,
    /// Whether `next` has more than entries, so that asynchronous durability is not enough.
    needs_sync: bool,
    submitted: VecDeque<Submitted>,
    /// All writes up to this number have finished.
    finished: u64,
    waiting: VecDeque<(u64, Hold)>,
    /// Held until the last write has finished.
    in_flight: Option<InFlightWrite>,
}

impl Writes {
    /// The next write, for entries and the commit index.
    pub(super) fn entries(&mut self, journal: &Journal) -> &mut WriteSet {
        self.in_flight
            .get_or_insert_with(|| journal.in_flight.begin());
        &mut self.next
    }

    /// The next write, which will be synced.
    pub(super) fn synced(&mut self, journal: &Journal) -> &mut WriteSet {
        self.needs_sync = true;
        self.entries(journal)
    }

    pub(super) fn has_next(&self) -> bool {
        !self.next.is_empty()
    }

    pub(super) fn needs_sync(&self) -> bool {
        self.needs_sync
    }

    /// The number of the write that has the newest change.
    pub(super) fn newest(&self) -> u64 {
        self.finished + self.submitted.len() as u64 + u64::from(self.has_next())
    }

    pub(super) fn has_finished(&self, number: u64) -> bool {
        self.finished >= number
    }

    pub(super) fn add_to(&mut self, durable: &Durable) {
        let newest = self.newest();
        if !self.has_finished(newest) {
            self.waiting.push_back((newest, Arc::clone(&durable.hold)));
        }
    }

    /// Moves the next write to `set`, and returns its number.
    pub(super) fn submit(&mut self, set: &mut WriteSet, stored: Stored) -> u64 {
        let number = self.newest();
        set.append(&mut self.next);
        self.needs_sync = false;
        self.submitted.push_back(Submitted {
            stored,
            is_finished: false,
        });
        number
    }

    /// Notes that the entries after `end` are being replaced, so the submitted writes no longer make that part of the log
    /// durable.
    pub(super) fn truncate(&mut self, end: u64) {
        for write in &mut self.submitted {
            write.stored.end = write.stored.end.min(end);
        }
    }

    /// Returns what is on disk now. `None` while an earlier write is unfinished.
    pub(super) fn finish(&mut self, number: u64) -> Option<Stored> {
        let offset = usize::try_from(number.checked_sub(self.finished + 1)?).ok()?;
        self.submitted.get_mut(offset)?.is_finished = true;
        let mut stored = None;
        while let Some(write) = self.submitted.pop_front_if(|write| write.is_finished) {
            self.finished += 1;
            stored = Some(write.stored);
        }
        stored
    }

    /// Tells those who wait for finished writes.
    pub(super) fn release(&mut self) {
        let finished = self.finished;
        self.waiting.retain(|(number, _)| *number > finished);
        if self.has_finished(self.newest()) {
            self.in_flight = None;
        }
    }

    /// Drops the next write, and releases all who wait. The replica must have failed.
    pub(super) fn abandon(&mut self) {
        self.next = WriteSet::new();
        self.waiting.clear();
        self.release();
    }
}
