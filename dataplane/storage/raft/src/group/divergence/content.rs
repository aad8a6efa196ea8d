//! Detects divergence in content: compares an entry from the leader with the local entry at the same position.

use std::sync::Arc;

use anabranch_store::entry::Envelope;

use crate::Journal;

/// Whether the log holds a different entry at the position of `sent`. Comparing headers is enough, because they include the
/// checksum of the payload. An unreadable local header does not count as a difference.
pub(crate) async fn has_other_content(journal: &Arc<Journal>, sent: Envelope) -> bool {
    let index = sent.position.index;
    let in_memory = journal.with(|state| state.in_tail(index).map(|entry| *entry.envelope()));
    let mut own = in_memory.flatten();
    if own.is_none() {
        let reading = journal.clone();
        let read = journal.read_blocking(move || reading.envelope(index));
        own = read.await.ok().flatten();
    }
    own.is_some_and(|own| own.position == sent.position && own != sent)
}
