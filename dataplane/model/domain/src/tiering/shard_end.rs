//! Describes the committed part of a shard's log. With this description and the chunks, a shard can be served without its log.

use std::collections::BTreeSet;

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
    /// The checksum of the last entry's header. A log with the same header at that index contains all these entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_checksum: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rewind: Option<Rewind>,
    /// Whether a backup round has found that the log lacks the last entry. The flag stays, because the log cannot be compared any
    /// more once it has trimmed that index.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_diverged: bool,
    /// Only the answer of a leader to a backup round has this. A restore point does not store it.
    #[serde(skip)]
    pub new_keys: NewKeys,
}

/// The encryption keys of the entries that a log has added since the last restore point.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewKeys {
    pub fingerprints: BTreeSet<String>,
    /// Whether the keys of some of these entries are unknown.
    pub is_incomplete: bool,
}

/// A backup round has found that the log lost entries of the backup, and uses their indexes again. The round has uploaded the new
/// history of the log as chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rewind {
    /// The round that found the loss. The tails and restore points of earlier rounds may have the lost entries.
    pub round: u64,
    /// The entries before this index were not affected.
    pub start_index: u64,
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
