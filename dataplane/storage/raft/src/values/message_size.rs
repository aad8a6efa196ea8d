//! Limits the size of a message with entries that a leader sends to a follower.

use anabranch_store::entry::Entry;

/// A message to a follower takes no more entries once it has this size, or this many.
pub(crate) const MESSAGE_TARGET_BYTES: usize = 2 << 20;
const MESSAGE_ENTRIES_MAX: usize = 512;

/// The size of one message to a follower.
#[derive(Debug, Default)]
pub(crate) struct MessageSize {
    entries: usize,
    bytes: usize,
}

impl MessageSize {
    pub(crate) fn add(&mut self, entry: &Entry) {
        self.entries += 1;
        self.bytes += entry.payload().len();
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= MESSAGE_TARGET_BYTES || self.entries >= MESSAGE_ENTRIES_MAX
    }
}
