//! Decides when a leader uploads a chunk, and when a replica deletes the chunk's entries from its volume.

use std::time::Duration;

use crate::Timestamp;
use crate::time::CLOCK_SKEW_MAX;

/// A chunk is full at this size, before compression.
pub const CHUNK_BYTES: u64 = 8 << 20;
/// The minimum local retention, because a new leader reads the tokens of retried puts from the last minute of its log.
pub const LOCAL_RETENTION_MIN: Duration = Duration::from_mins(1);
/// No entry waits longer for its upload, so a shard with little traffic makes four chunks a day.
const WAIT_MAX: Duration = Duration::from_hours(6);

/// Whether a volume has room for the whole local retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Space {
    Enough,
    Low,
}

impl Space {
    /// Returns `Low` once the store uses 70 % of the space that is available to it.
    pub fn of(used_bytes: u64, free_bytes: u64, reserve_bytes: u64) -> Self {
        let left = u128::from(free_bytes.saturating_sub(reserve_bytes));
        if left * 7 <= u128::from(used_bytes) * 3 {
            Self::Low
        } else {
            Self::Enough
        }
    }
}

/// The entries of a shard that are not uploaded in a chunk yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waiting {
    pub records: u64,
    pub bytes: u64,
    /// The arrival time of the first entry.
    pub since: Timestamp,
    pub is_closed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierPolicy {
    pub local_retention: Duration,
    pub space: Space,
    pub now: Timestamp,
    /// [`CHUNK_BYTES`], except in tests.
    pub chunk_bytes: u64,
}

impl TierPolicy {
    /// How long entries stay on the volume.
    fn kept(&self) -> Duration {
        match self.space {
            Space::Enough => self.local_retention.max(LOCAL_RETENTION_MIN),
            Space::Low => LOCAL_RETENTION_MIN,
        }
    }

    /// Whether the leader must upload the `waiting` entries now. Entries without records get no chunk of their own.
    pub fn is_upload_due(&self, waiting: &Waiting) -> bool {
        let is_old = waiting.since.plus(self.kept().min(WAIT_MAX)) <= self.now;
        let has_wrong_time = waiting.since > self.now.plus(CLOCK_SKEW_MAX);
        waiting.records > 0
            && (waiting.bytes >= self.chunk_bytes || waiting.is_closed || is_old || has_wrong_time)
    }

    /// Whether entries up to one that arrived at `time` may leave the volume, once they are verified in the bucket. A time
    /// from a clock that was ahead must not keep all later entries there.
    pub fn is_trim_due(&self, time: Timestamp, last_arrival: Timestamp) -> bool {
        time.plus(self.kept()) <= self.now || time > last_arrival.max(self.now).plus(CLOCK_SKEW_MAX)
    }
}
