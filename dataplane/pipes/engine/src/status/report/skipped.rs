//! Counts the user records that a pipe has skipped, although no filter has excluded them and no target has rejected them.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

use super::rejected::RecentRejections;

#[derive(Debug, Default)]
pub struct SkippedRecords {
    /// The records that the filter cannot read.
    pub unreadable: Count,
    /// The members of aggregates that the KPL has sent again after a split.
    pub misrouted: Count,
    /// The copies in the source of a mirror that have come from its target.
    pub omitted: Count,
    /// The copies that a target stream has not stored, because their records have come from there.
    pub returned: Count,
}

/// A number of records.
#[derive(Debug, Default)]
pub struct Count {
    total: AtomicU64,
    /// The recent records, which can include those of the pipe's last owner.
    pub(super) recent: Mutex<RecentRejections>,
}

impl Count {
    pub(crate) fn add(&self, records: u64) {
        if records > 0 {
            self.total.fetch_add(records, Relaxed);
            self.recent.lock().add(records);
        }
    }

    /// The records in this worker, since the start of the process.
    pub fn total(&self) -> u64 {
        self.total.load(Relaxed)
    }

    fn in_words(&self) -> Option<String> {
        match self.total().max(self.recent.lock().count()) {
            0 => None,
            1 => Some("1 record".to_owned()),
            total => Some(format!("{total} records")),
        }
    }
}

impl SkippedRecords {
    /// Joins the notes about skipped records and the sentence about `unmapped` fields. `None` if there is nothing to say.
    pub(super) fn note_before(&self, unmapped: &str) -> Option<String> {
        let unreadable = self.unreadable.in_words();
        let misrouted = self.misrouted.in_words();
        let notes = [
            unreadable
                .map(|count| format!("the filter skipped {count} that it cannot read as JSON")),
            misrouted.map(|count| {
                format!("the pipe skipped {count} that the KPL resends after a split")
            }),
            self.omitted.in_words().map(|count| {
                format!("the mirror left out {count} that its source has copied from its target")
            }),
            (self.returned.in_words())
                .map(|count| format!("the target left out {count} that it has already")),
            (!unmapped.is_empty()).then(|| unmapped.to_owned()),
        ];
        let notes: Vec<_> = notes.into_iter().flatten().collect();
        (!notes.is_empty()).then(|| notes.join("; "))
    }
}
