//! Tracks the writes of one replica that are not on disk yet.
//!
//! Writes are numbered from 1, and finish in order. All changes between two rounds are one write.

use std::collections::VecDeque;

use anabranch_store::WriteSet;

use crate::values::types::Vote;

/// What is on disk once a write has finished.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stored {
    /// The end of the last entry.
    pub end: u64,
    pub vote: Option<Vote>,
}

#[derive(Debug, Default)]
pub(super) struct Writes {
    next: WriteSet,
    /// Whether `next` has more than entries, so that asynchronous durability is not enough.
    needs_sync: bool,
    submitted: VecDeque<Stored>,
    /// All writes up to this number have finished.
    finished: u64,
}

impl Writes {
    /// The next write, for entries and the commit index.
    pub(super) fn entries(&mut self) -> &mut WriteSet {
        &mut self.next
    }

    /// The next write, which will be synced.
    pub(super) fn synced(&mut self) -> &mut WriteSet {
        self.needs_sync = true;
        self.entries()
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

    /// Moves the next write to `set`.
    pub(super) fn submit(&mut self, set: &mut WriteSet, stored: Stored) {
        set.append(&mut self.next);
        self.needs_sync = false;
        self.submitted.push_back(stored);
    }

    /// Notes that the entries after `end` are being replaced, so the submitted writes no longer make that part of the log
    /// durable.
    pub(super) fn truncate(&mut self, end: u64) {
        for stored in &mut self.submitted {
            stored.end = stored.end.min(end);
        }
    }

    /// Ends the oldest write. Returns what is on disk now, if the write has succeeded.
    pub(super) fn finish(&mut self) -> Stored {
        self.finished += 1;
        self.submitted.pop_front().expect("a write was submitted")
    }

    /// Drops the next write. The replica must have failed.
    pub(super) fn abandon(&mut self) {
        self.next = WriteSet::new();
    }
}
