//! Exponential backoff between the attempts of an operation.

use std::time::Duration;

/// Delays that double from a first one up to a maximum. The caller waits, and adds jitter if it needs any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self {
            first,
            max,
            failures: 0,
        }
    }

    /// Counts a failure, and returns how long to wait before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        let factor = 2_u32.saturating_pow(self.failures);
        self.failures = self.failures.saturating_add(1);
        self.first.saturating_mul(factor).min(self.max)
    }

    /// The number of failures since the last reset.
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// Starts again with the first delay, for example after a success.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Duration = Duration::from_millis(10);
    const MAX: Duration = Duration::from_millis(25);

    #[test]
    fn delays_double_and_then_stay_at_the_maximum() {
        let mut backoff = Backoff::new(FIRST, MAX);
        assert_eq!(backoff.next_delay(), FIRST);
        assert_eq!(backoff.next_delay(), FIRST * 2);
        for _ in 0..100 {
            assert_eq!(backoff.next_delay(), MAX);
        }
    }

    #[test]
    fn a_reset_starts_with_the_first_delay() {
        let mut backoff = Backoff::new(FIRST, MAX);
        backoff.next_delay();
        backoff.next_delay();
        backoff.reset();
        assert_eq!(backoff.failures(), 0);
        assert_eq!(backoff.next_delay(), FIRST);
    }
}
