//! Measures how the bytes of a log are spread over time, for the maximum size of its stream.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::size_limit::Span;
use anabranch_raft::Journal;
use anabranch_store::LogError;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::trim::readable;

/// The entries that are measured one by one, in a few milliseconds. All later ones are a single span.
const ENTRIES_MAX: u64 = 20_000;
/// Until the next trim, only the last span grows. A measurement is renewed all the same, because that span may have been small.
const AGE_MAX: Duration = Duration::from_secs(10);

/// The last measurement of a log.
#[derive(Default)]
pub(crate) struct OldestSpans(Mutex<Option<Measured>>);

struct Measured {
    first_index: u64,
    at: Instant,
    /// The last one lacks the entries that were not measured.
    spans: Vec<Span>,
    /// By how much the size in the store is too low.
    correction: i64,
}

impl OldestSpans {
    /// The spans of all entries on the volume. `None` if a trim interferes. `journal` must be loaded.
    pub(crate) async fn of(&self, journal: &Arc<Journal>) -> Result<Option<Vec<Span>>, LogError> {
        let visible = journal.visible().ok_or(LogError::Reloading)?;
        if visible.is_empty() {
            return Ok(Some(Vec::new()));
        }
        let is_current =
            |it: &Measured| it.first_index == visible.start && it.at.elapsed() < AGE_MAX;
        if !self.0.lock().as_ref().is_some_and(is_current) {
            let log = Arc::clone(journal);
            let measured = journal.read_blocking(move || measure(&log)).await?;
            *self.0.lock() = measured;
        }

        let stored = journal.store().log_bytes(journal.shard());
        let is_untrimmed =
            |it: &&Measured| journal.visible().map(|it| it.start) == Some(it.first_index);
        let measured = self.0.lock();
        Ok(measured.as_ref().filter(is_untrimmed).map(|measured| {
            let mut spans = measured.spans.clone();
            let known: u64 = spans.iter().map(|span| span.bytes).sum();
            let total = stored.saturating_add_signed(measured.correction);
            if let Some(last) = spans.last_mut() {
                last.bytes += total.saturating_sub(known);
            }
            spans
        }))
    }
}

/// Each span has half as many bytes as all before it. Blocks.
fn measure(journal: &Journal) -> Result<Option<Measured>, LogError> {
    // The first index and the bytes of each span.
    let mut parts: Vec<(u64, u64)> = Vec::new();
    let mut total = 0;
    let mut visit = |index, bytes| {
        match parts.last_mut() {
            Some((_, last)) if 3 * (*last + bytes) <= total + bytes => *last += bytes,
            _ => parts.push((index, bytes)),
        }
        total += bytes;
    };
    let store = journal.store();
    let correction = store.oldest_sizes(journal.shard(), ENTRIES_MAX, &mut visit)?;
    let (Some(correction), Some(&(first_index, _))) = (correction, parts.first()) else {
        return Ok(None);
    };

    let mut spans: Vec<Span> = Vec::with_capacity(parts.len());
    for (index, bytes) in parts {
        match (readable(journal, index)?, spans.last_mut()) {
            (Some(header), _) => spans.push(Span {
                since: header.time,
                bytes,
            }),
            (None, Some(earlier)) => earlier.bytes += bytes,
            (None, None) => {}
        }
    }
    Ok(Some(Measured {
        first_index,
        at: Instant::now(),
        spans,
        correction,
    }))
}
