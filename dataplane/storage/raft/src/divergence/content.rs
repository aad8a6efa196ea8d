//! Compares an entry that a leader sends with the one that the log already has at its position.

use std::sync::Arc;

use anabranch_store::entry::Envelope;

use crate::Journal;

/// Whether the log has another entry at the position of `sent`. A header includes the checksum of the payload. One that cannot be
/// read shows nothing.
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
