//! Results of shard operations.

use anabranch_domain::{ShardId, ShardPhase, ShardState, Timestamp};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Ordinal of the first record. The other records follow without gaps.
    pub first_ordinal: u64,
    /// Arrival time of all records.
    pub arrival: Timestamp,
    /// A random number for the uninterrupted leadership that has answered. The shard has lost no record between two answers with
    /// the same number.
    pub leadership: Option<u64>,
}

/// The records of a shard that a reader has not read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unread {
    pub records: u64,
    /// When the oldest of them arrived. `None` if there is none.
    pub oldest_arrival: Option<Timestamp>,
    /// The checksum of the entry with the reader's next record. `None` if that record has expired or is not found.
    pub next_checksum: Option<u32>,
    /// The first ordinal of that entry. If the entry is damaged, the ordinal after the last intact record before it.
    pub entry_start: Option<u64>,
}

/// State of a shard, without the tokens of recent appends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardSummary {
    pub phase: ShardPhase,
    /// Epoch of the last control command.
    pub epoch: u64,
    /// Ordinal of the next record, which is also the number of records ever appended.
    pub next_ordinal: u64,
    /// Arrival time of the newest record. Records of child shards do not arrive earlier.
    pub last_arrival: Timestamp,
    /// Child shards, if the shard is closed.
    pub children: Vec<ShardId>,
}

impl ShardSummary {
    pub fn of(state: &ShardState) -> Self {
        Self {
            phase: state.phase,
            epoch: state.epoch,
            next_ordinal: state.next_ordinal,
            last_arrival: state.last_arrival,
            children: state.children.clone(),
        }
    }
}
