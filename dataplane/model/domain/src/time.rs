//! Timestamps. The domain has no clock: the caller always passes the time.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A time that is further ahead than this comes from a wrong clock.
pub const CLOCK_SKEW_MAX: Duration = Duration::from_mins(15);

/// Milliseconds since the Unix epoch.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Timestamp(u64);

impl Timestamp {
    pub const EPOCH: Self = Self(0);
    pub const MAX: Self = Self(u64::MAX);

    pub const fn from_millis(millis: u64) -> Self {
        Self(millis)
    }

    pub const fn from_secs(secs: u64) -> Self {
        Self(secs.saturating_mul(1000))
    }

    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// Rounded down.
    pub const fn as_secs(self) -> u64 {
        self.0 / 1000
    }

    /// Saturates at [`Self::MAX`].
    #[must_use]
    pub fn plus(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(millis_of(duration)))
    }

    /// Saturates at the epoch.
    #[must_use]
    pub fn minus(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(millis_of(duration)))
    }

    /// Zero if `earlier` is not earlier, since clocks can go back.
    pub const fn saturating_since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

fn millis_of(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03}", self.as_secs(), self.0 % 1000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_goes_back_gives_zero_elapsed_time() {
        let earlier = Timestamp::from_millis(5_000);
        assert_eq!(
            Timestamp::from_millis(4_000).saturating_since(earlier),
            Duration::ZERO
        );
        assert_eq!(
            Timestamp::from_millis(6_500).saturating_since(earlier),
            Duration::from_millis(1_500)
        );
    }

    #[test]
    fn addition_and_subtraction_saturate() {
        assert_eq!(Timestamp::MAX.plus(Duration::from_secs(1)), Timestamp::MAX);
        assert_eq!(
            Timestamp::EPOCH.minus(Duration::from_secs(1)),
            Timestamp::EPOCH
        );
        assert_eq!(Timestamp::from_secs(2).plus(Duration::MAX), Timestamp::MAX);
    }
}
