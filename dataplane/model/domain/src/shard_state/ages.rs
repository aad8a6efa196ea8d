//! Defines how long a shard remembers recent appends to deduplicate retries, and counts their memory by age.

use std::time::Duration;

use crate::Timestamp;

/// No token or call is dropped before this age. A gateway retries an append for 10 s, and waits up to 4 s for the last attempt.
pub(super) const AGE_MIN: Duration = Duration::from_secs(20);
/// No call is kept beyond this age. It is twice the read timeout of boto3, the longest default of an SDK.
pub(super) const CALL_AGE_MAX: Duration = Duration::from_mins(2);
/// The time between two appends adds at most this much to the age of earlier ones, so that a clock that jumps expires nothing.
pub(super) const STEP_MAX: Duration = Duration::from_secs(1);

#[allow(clippy::cast_possible_truncation, reason = "two minutes")]
const AGES: usize = CALL_AGE_MAX.as_secs() as usize + 1;

/// The part of the time between two appends that counts towards age.
pub(super) fn step(before: Timestamp, after: Timestamp) -> Duration {
    after.saturating_since(before).min(STEP_MAX)
}

/// The memory of tokens and calls, by their age in seconds.
#[derive(Clone, Debug)]
pub struct BytesByAge([usize; AGES]);

impl Default for BytesByAge {
    fn default() -> Self {
        Self([0; AGES])
    }
}

impl BytesByAge {
    pub(super) fn add(&mut self, age: Duration, bytes: usize) {
        let seconds = usize::try_from(age.as_secs()).unwrap_or(AGES);
        self.0[seconds.min(AGES - 1)] += bytes;
    }

    /// Each age with its bytes, in ascending order of age.
    pub(super) fn youngest_first(&self) -> impl Iterator<Item = (Duration, usize)> {
        (0..).map(Duration::from_secs).zip(self.0)
    }
}
