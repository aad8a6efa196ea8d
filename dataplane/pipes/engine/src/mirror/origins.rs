//! Remembers the [origin IDs](anabranch_domain::copy_mark) of a mirror's two streams, from their last descriptions.

use anabranch_wire::shapes::StreamDescriptionSummary;
use parking_lot::Mutex;

#[derive(Debug, Default)]
pub(crate) struct Origins {
    source: Mutex<Option<i64>>,
    target: Mutex<Option<i64>>,
}

impl Origins {
    pub(crate) fn saw_source(&self, summary: &StreamDescriptionSummary) {
        *self.source.lock() = summary.origin_id;
    }

    pub(crate) fn saw_target(&self, summary: &StreamDescriptionSummary) {
        *self.target.lock() = summary.origin_id;
    }

    /// The origins for a reader from which the source leaves out nothing.
    pub(crate) fn without_target(&self) -> Self {
        Self {
            source: Mutex::new(*self.source.lock()),
            target: Mutex::default(),
        }
    }

    /// The ID with which the mirror names its target to the source. `None` if the source knows no such IDs. A missing target has
    /// the ID 0, and the source has no copies from it.
    pub(crate) fn mirror_target(&self) -> Option<i64> {
        let has_id = self.source.lock().is_some();
        has_id.then(|| self.target.lock().unwrap_or(0))
    }
}
