//! Records on their way into a shard.

use std::sync::Arc;

use anabranch_domain::Record;
use anabranch_domain::shard_state::AppendToken;
use anabranch_store::entry::{self, RecordKey};

use super::call::{CallPart, remove_at};

/// Records that are appended together: all of them or none, with consecutive ordinals.
#[derive(Clone, Debug, Default)]
pub struct Append {
    /// The records, in the order in which they are numbered. At least one.
    pub records: Vec<Record>,
    /// Marks every attempt of this append, so that a second one is answered with the first one's numbers.
    pub token: Option<AppendToken>,
    /// The API call of the records, if its client identifies it. Needs a token.
    pub call: Option<CallPart>,
    /// The key that encrypts them at rest, if the stream is encrypted.
    pub encryption_key: Option<Arc<RecordKey>>,
}

impl Append {
    /// Removes the records with the ascending `indexes`.
    pub fn remove(&mut self, indexes: &[usize]) {
        remove_at(&mut self.records, indexes);
        if let Some(call) = &mut self.call {
            remove_at(&mut call.indexes, indexes);
        }
    }

    /// Bytes that the records take in the log.
    pub fn stored_len(&self) -> usize {
        self.records.iter().map(entry::stored_len).sum()
    }
}
