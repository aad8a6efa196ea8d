//! The user records that a pipe has skipped, although no filter has excluded them and no target has rejected them.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::rejected::RecentRejections;

#[derive(Debug, Default)]
pub struct SkippedRecords {
    /// Those that the filter cannot read.
    pub unreadable: Count,
    /// The members of aggregates that the KPL has sent again after a split.
    pub misrouted: Count,
}

/// A number of records.
#[derive(Debug, Default)]
pub struct Count {
    total: AtomicU64,
    /// It can include those of the pipe's last owner.
    recent: Mutex<RecentRejections>,
}

impl Count {
    pub(crate) fn add(&self, records: u64) {
        if records > 0 {
            self.total.fetch_add(records, Relaxed);
            self.recent().add(records);
        }
    }

    /// Those in this worker, since the start of the process.
    pub fn total(&self) -> u64 {
        self.total.load(Relaxed)
    }

    pub(super) fn recent(&self) -> MutexGuard<'_, RecentRejections> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn in_words(&self) -> Option<String> {
        match self.total().max(self.recent().count()) {
            0 => None,
            1 => Some("1 record".to_owned()),
            total => Some(format!("{total} records")),
        }
    }
}

impl SkippedRecords {
    /// The notes about them and the sentence about `unmapped` fields, if there is any.
    pub(super) fn note_before(&self, unmapped: &str) -> Option<String> {
        let unreadable = self.unreadable.in_words();
        let misrouted = self.misrouted.in_words();
        let notes = [
            unreadable.map(|it| format!("the filter skipped {it} that it cannot read as JSON")),
            misrouted.map(|it| format!("the pipe skipped {it} that the KPL resends after a split")),
            (!unmapped.is_empty()).then(|| unmapped.to_owned()),
        ];
        let notes: Vec<_> = notes.into_iter().flatten().collect();
        (!notes.is_empty()).then(|| notes.join("; "))
    }
}
