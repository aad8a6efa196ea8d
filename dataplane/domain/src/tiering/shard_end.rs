//! The committed part of a shard's log. With it and the chunks, a shard can be served without its log.

use serde::{Deserialize, Serialize};

use super::ColdRange;
use crate::{ShardId, Timestamp};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardEnd {
    /// Earlier entries have expired.
    pub start_index: u64,
    /// At most the ordinal at `start_index`.
    pub start_ordinal: u64,
    /// Entries from `start_index` on that arrived earlier have expired too.
    pub expired_before: Timestamp,
    /// The index after the last entry.
    pub end_index: u64,
    pub next_ordinal: u64,
    pub last_arrival: Timestamp,
    pub is_closed: bool,
    pub epoch: u64,
    pub children: Vec<ShardId>,
}

impl ShardEnd {
    /// The range of a shard that only the bucket has. `None` if it has no records.
    pub fn cold_range(&self) -> Option<ColdRange> {
        let has_records =
            self.start_index < self.end_index && self.start_ordinal < self.next_ordinal;
        has_records.then_some(ColdRange {
            start_index: self.start_index,
            expired_before: self.expired_before,
            newest: self.last_arrival,
        })
    }
}
