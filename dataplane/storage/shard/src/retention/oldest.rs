//! Finds the oldest record that a log has on the volume, and remembers it until the next trim.

use std::sync::Arc;

use anabranch_domain::size::LogStart;
use anabranch_raft::Journal;
use anabranch_shard_api::ReadFrom;
use anabranch_store::entry::Envelope;
use parking_lot::Mutex;

use crate::read::locate::locate;

#[derive(Default)]
pub(crate) struct OldestRecord(Mutex<Option<Found>>);

#[derive(Clone, Copy)]
struct Found {
    /// The first index of the log at that time.
    first_index: u64,
    start: LogStart,
}

impl OldestRecord {
    /// The result of the last search, if it is still valid.
    pub(crate) fn known(&self, journal: &Journal) -> Option<LogStart> {
        let Found { first_index, start } = (*self.0.lock())?;
        let is_valid = first_index == journal.visible()?.start
            && (start.arrival.is_some() || start.ordinal == journal.high_watermark()?.next_ordinal);
        is_valid.then_some(start)
    }

    /// Reads the disk. `None` if a header is unreadable, or a trim interferes. `journal` must be loaded.
    pub(crate) async fn find(&self, journal: &Arc<Journal>) -> Option<LogStart> {
        let next_ordinal = journal.high_watermark()?.next_ordinal;
        let visible = journal.visible()?;
        let mut start = LogStart {
            ordinal: next_ordinal,
            arrival: None,
        };
        if next_ordinal > 0 && !visible.is_empty() {
            let mut first = header(journal, visible.start).await?;
            // A log begins with entries without records, and each election adds one.
            if first.record_count == 0 && first.first_ordinal < next_ordinal {
                let found = locate(journal, ReadFrom::Ordinal(first.first_ordinal)).await;
                first = header(journal, found.ok()?.log_index)
                    .await
                    .filter(|it| it.record_count > 0)?;
            }
            start.ordinal = first.first_ordinal;
            start.arrival = (first.record_count > 0).then_some(first.time);
        }
        *self.0.lock() = Some(Found {
            first_index: visible.start,
            start,
        });
        Some(start)
    }
}

async fn header(journal: &Arc<Journal>, index: u64) -> Option<Envelope> {
    let log = Arc::clone(journal);
    journal
        .read_blocking(move || log.envelope(index))
        .await
        .ok()?
}
