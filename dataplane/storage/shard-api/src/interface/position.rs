//! Read positions and limits.

use anabranch_domain::Timestamp;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFrom {
    /// The oldest record that is not trimmed.
    TrimHorizon,
    /// The record with this ordinal, or the next one that is not trimmed.
    Ordinal(u64),
    /// The first record that arrived at this time or later.
    Timestamp(Timestamp),
    /// After the newest record.
    Latest,
    /// The end of an earlier read.
    Resume(Resume),
    /// The next record after this unreadable one that the same damage need not affect. No readable record is between the two.
    AfterDamage(u64),
}

/// The end of a read, as a log position, so that the next read is a seek.
///
/// Only `ordinal` decides which records are read. `log_index` is a hint: it may be too low, but never too high.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Resume {
    /// First log entry to scan.
    pub log_index: u64,
    pub ordinal: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReadLimits {
    pub records_max: usize,
    /// Stored bytes. A first record that is larger is returned alone.
    pub bytes_max: usize,
    /// The memory that the reader has reserved for the whole log entries of the records. If the first entry is larger, the batch
    /// has only its [description](crate::ReadBatch::oversized).
    pub entry_bytes_max: usize,
}

impl ReadLimits {
    /// Limits for a reader that takes an entry of any size.
    pub const fn new(records_max: usize, bytes_max: usize) -> Self {
        Self {
            records_max,
            bytes_max,
            entry_bytes_max: usize::MAX,
        }
    }
}
