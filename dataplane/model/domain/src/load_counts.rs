//! Counters of a shard's traffic, since the start of its process or within a period.

use std::ops::AddAssign;

/// Accepted and refused writes of a shard, and what was read from it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LoadCounts {
    pub accepted_bytes: u64,
    pub accepted_records: u64,
    /// Refused by the shard's write limit.
    pub refused_bytes: u64,
    pub refused_records: u64,
    /// Bytes of the records that `GetRecords` returned.
    pub read_bytes: u64,
}

impl LoadCounts {
    /// What was counted after `earlier`. Counters that went back count as zero.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Self {
        Self {
            accepted_bytes: self.accepted_bytes.saturating_sub(earlier.accepted_bytes),
            accepted_records: self
                .accepted_records
                .saturating_sub(earlier.accepted_records),
            refused_bytes: self.refused_bytes.saturating_sub(earlier.refused_bytes),
            refused_records: self.refused_records.saturating_sub(earlier.refused_records),
            read_bytes: self.read_bytes.saturating_sub(earlier.read_bytes),
        }
    }
}

impl AddAssign for LoadCounts {
    fn add_assign(&mut self, other: Self) {
        self.accepted_bytes += other.accepted_bytes;
        self.accepted_records += other.accepted_records;
        self.refused_bytes += other.refused_bytes;
        self.refused_records += other.refused_records;
        self.read_bytes += other.read_bytes;
    }
}
