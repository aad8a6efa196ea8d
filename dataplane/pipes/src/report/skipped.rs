//! The user records that a pipe has skipped, although no filter has excluded them and no target has rejected them.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

#[derive(Debug, Default)]
pub struct SkippedRecords {
    /// Those that the filter cannot read.
    pub unreadable: Count,
    /// The members of aggregates that the KPL has sent again after a split.
    pub misrouted: Count,
}

/// A number of records in this worker, since the start of the process.
#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
    pub(crate) fn add(&self, records: u64) {
        self.0.fetch_add(records, Relaxed);
    }

    pub fn total(&self) -> u64 {
        self.0.load(Relaxed)
    }

    fn in_words(&self) -> Option<String> {
        match self.total() {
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
