//! The high watermark of a shard: the newest position that readers may see.

use crate::{ShardPhase, Timestamp};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HighWatermark {
    /// The ordinal of the next record.
    pub next_ordinal: u64,
    /// When the last record arrived.
    pub last_arrival: Timestamp,
    pub phase: ShardPhase,
    /// The log index after the last applied entry.
    pub end_index: u64,
}
