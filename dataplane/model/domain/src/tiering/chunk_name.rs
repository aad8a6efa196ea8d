//! Encodes and parses the object names of chunks. Names sort by their last log index, so a bucket listing serves as an index.
//!
//! ```text
//! shards/UID/END[0..9]/END[9..12]/END[12..16]-FIRST-FIRSTORDINAL-NEXTORDINAL-PREVIOUSTIME-LASTTIME-LASTCHECKSUM-BYTES-CHECKSUM
//! ```
//!
//! Numbers are hexadecimal. The two folders keep directories small where a store has them. A marker object with the name of a
//! chunk plus `.lost` excludes that chunk from its log. The marker sorts right after the chunk.

use std::fmt;
use std::str::FromStr;

use crate::{ShardUid, Timestamp};

const LOST: &str = ".lost";

/// Consecutive committed log entries of one shard, in one object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ChunkName {
    pub shard: ShardUid,
    /// The index after the last entry.
    pub end_index: u64,
    pub first_index: u64,
    pub first_ordinal: u64,
    /// The ordinal after the last record.
    pub next_ordinal: u64,
    /// An upper bound for the arrival times before this chunk. It tells whether missing earlier chunks have expired.
    pub previous_time: Timestamp,
    /// The time of the last entry.
    pub last_time: Timestamp,
    /// The checksum of the last entry's header. It verifies that a log with an entry at that index is the one that the chunk came
    /// from.
    pub last_checksum: u32,
    /// The size of the object.
    pub bytes: u32,
    /// The checksum of the object's footer, which has those of the blocks.
    pub checksum: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not the name of a chunk")]
pub struct InvalidChunkName;

impl ChunkName {
    /// The folder with all chunks of `shard`.
    pub fn folder(shard: ShardUid) -> String {
        format!("shards/{shard}/")
    }

    /// A name that sorts after the chunks that end at `index` or earlier, and before all others.
    pub fn after(shard: ShardUid, index: u64) -> String {
        format!("{}.", stem(shard, index))
    }

    /// The name of the object that says that the log has lost entries of this chunk, and has continued without them.
    pub fn lost_marker(&self) -> String {
        format!("{self}{LOST}")
    }

    /// The inverse of [`Self::lost_marker`].
    pub fn of_lost_marker(name: &str) -> Option<Self> {
        name.strip_suffix(LOST)?.parse().ok()
    }

    pub fn contains(&self, index: u64) -> bool {
        (self.first_index..self.end_index).contains(&index)
    }
}

fn stem(shard: ShardUid, end: u64) -> String {
    let high = end >> 28;
    let middle = (end >> 16) & 0xfff;
    let low = end & 0xffff;
    format!("shards/{shard}/{high:09x}/{middle:03x}/{low:04x}")
}

impl fmt::Display for ChunkName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}-{:x}-{:x}-{:x}-{:x}-{:x}-{:08x}-{:x}-{:08x}",
            stem(self.shard, self.end_index),
            self.first_index,
            self.first_ordinal,
            self.next_ordinal,
            self.previous_time.as_millis(),
            self.last_time.as_millis(),
            self.last_checksum,
            self.bytes,
            self.checksum,
        )
    }
}

impl FromStr for ChunkName {
    type Err = InvalidChunkName;

    fn from_str(text: &str) -> Result<Self, InvalidChunkName> {
        parse(text)
            .filter(|chunk| chunk.first_index < chunk.end_index)
            // Only the canonical spelling sorts correctly, and names the object.
            .filter(|chunk| chunk.to_string() == text)
            .ok_or(InvalidChunkName)
    }
}

fn parse(text: &str) -> Option<ChunkName> {
    let (shard, rest) = text.strip_prefix("shards/")?.split_once('/')?;
    let mut fields = rest.split(['/', '-']);
    let mut next = || u64::from_str_radix(fields.next()?, 16).ok();
    Some(ChunkName {
        shard: shard.parse().ok()?,
        end_index: (next()? << 28) | (next()? << 16) | next()?,
        first_index: next()?,
        first_ordinal: next()?,
        next_ordinal: next()?,
        previous_time: Timestamp::from_millis(next()?),
        last_time: Timestamp::from_millis(next()?),
        last_checksum: next()?.try_into().ok()?,
        bytes: next()?.try_into().ok()?,
        checksum: next()?.try_into().ok()?,
    })
}
