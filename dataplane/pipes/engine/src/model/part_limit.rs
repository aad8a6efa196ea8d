//! Makes the requests of a lane smaller after a timeout, and larger again when they are fast.

use std::time::Duration;

/// A shorter timeout is not about the size of a request: someone has cancelled it.
const TIMEOUT_MIN: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub(crate) struct PartLimit {
    records_max: usize,
    /// After how long the last request has timed out.
    timeout: Duration,
}

impl PartLimit {
    pub(crate) const NONE: Self = Self {
        records_max: usize::MAX,
        timeout: Duration::ZERO,
    };

    pub(crate) fn records_max(&self) -> usize {
        self.records_max
    }

    pub(crate) fn timed_out(&mut self, records: usize, after: Duration) {
        self.records_max = (records / 2).max(1);
        self.timeout = after.max(TIMEOUT_MIN);
    }

    /// Doubles the limit if twice as many records would have passed with time to spare.
    pub(crate) fn passed(&mut self, records: usize, duration: Duration) {
        if duration * 3 < self.timeout {
            self.records_max = self.records_max.max(records.saturating_mul(2));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_settles_below_the_timeout_and_recovers() {
        let timeout = Duration::from_secs(2);
        let mut limit = PartLimit::NONE;
        let mut timeouts_at = |millis_per_record: u64| {
            let mut timeouts = 0;
            for _ in 0..20 {
                let records = limit.records_max().min(5_000);
                let duration = Duration::from_millis(millis_per_record * records as u64);
                if duration > timeout {
                    limit.timed_out(records, timeout);
                    timeouts += 1;
                } else {
                    limit.passed(records, duration);
                }
            }
            (timeouts, limit.records_max().min(5_000))
        };
        assert_eq!(timeouts_at(10), (5, 156));
        assert_eq!(timeouts_at(10), (0, 156));
        assert_eq!(timeouts_at(0), (0, 5_000));
    }
}
