//! Counts recent calls of the operations that AWS limits per day. The quota bounds the number of stored calls.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// The times of the uses in the last 24 hours.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RecentUses(Vec<Timestamp>);

impl RecentUses {
    /// AWS counts uses in a sliding window of 24 hours.
    pub const WINDOW: Duration = Duration::from_hours(24);

    pub const fn from_times(times: Vec<Timestamp>) -> Self {
        Self(times)
    }

    pub fn times(&self) -> &[Timestamp] {
        &self.0
    }

    /// The number of uses in the 24 hours before `now`.
    pub fn count_at(&self, now: Timestamp) -> usize {
        self.0
            .iter()
            .filter(|used| Self::is_recent(**used, now))
            .count()
    }

    /// Adds a use at `now` and drops expired uses. Keeps at most the newest `stored_uses_max` uses.
    #[must_use]
    pub(super) fn with_use_at(&self, now: Timestamp, stored_uses_max: usize) -> Self {
        let recent = self
            .0
            .iter()
            .copied()
            .filter(|used| Self::is_recent(*used, now));
        let mut uses: Vec<_> = recent.chain([now]).collect();
        let excess = uses.len().saturating_sub(stored_uses_max);
        uses.drain(..excess);
        Self(uses)
    }

    /// Whether a use is within 24 hours of `now`, in either direction. Otherwise a future time from a wrong clock would count
    /// until that date.
    fn is_recent(used: Timestamp, now: Timestamp) -> bool {
        now.saturating_since(used).max(used.saturating_since(now)) < Self::WINDOW
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_use_from_a_clock_that_was_far_ahead_does_not_count() {
        let hours = [90, 101, 9_000].map(|hour| Timestamp::from_secs(hour * 3_600));
        let uses = RecentUses::from_times(hours.to_vec());
        assert_eq!(uses.count_at(Timestamp::from_secs(100 * 3_600)), 2);
    }
}
