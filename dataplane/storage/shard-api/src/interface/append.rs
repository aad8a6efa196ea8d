//! Records on their way into a shard.

use std::sync::Arc;

use anabranch_domain::Record;
use anabranch_domain::shard_state::AppendToken;
use anabranch_store::entry::{BatchFull, PackedRecords, RecordKey};

use super::call::{CallPart, is_kept};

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
    pub fn pack(self) -> Result<PackedAppend, BatchFull> {
        Ok(PackedAppend {
            records: PackedRecords::of(self.records.iter().map(Into::into))?,
            token: self.token,
            call: self.call,
            encryption_key: self.encryption_key,
        })
    }
}

/// An [`Append`] whose records have the layout of the log.
#[derive(Clone, Debug)]
pub struct PackedAppend {
    pub records: PackedRecords,
    pub token: Option<AppendToken>,
    pub call: Option<CallPart>,
    pub encryption_key: Option<Arc<RecordKey>>,
}

impl PackedAppend {
    /// Removes the records with the ascending `indexes`.
    pub fn remove(&mut self, indexes: &[usize]) {
        let mut is_record_kept = is_kept(indexes);
        let kept = self.records.views().filter(|_| is_record_kept());
        self.records = PackedRecords::of(kept).expect("they were packed before");
        if let Some(call) = &mut self.call {
            let mut is_index_kept = is_kept(indexes);
            call.indexes.retain(|_| is_index_kept());
        }
    }
}
