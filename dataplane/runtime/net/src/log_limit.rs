//! Limits the log lines about a failure that can happen thousands of times a second.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Allows one log line in each interval.
pub struct LogLimit {
    interval: Duration,
    last: Mutex<LastLine>,
}

struct LastLine {
    /// `None` before the first line.
    logged_at: Option<Instant>,
    /// The number of failures since then that were not logged.
    unlogged: u64,
}

impl LogLimit {
    pub const fn every(interval: Duration) -> Self {
        Self {
            interval,
            last: Mutex::new(LastLine {
                logged_at: None,
                unlogged: 0,
            }),
        }
    }

    /// Counts a failure. If it is to be logged, returns how many were not logged before it.
    pub fn count(&self) -> Option<u64> {
        let LastLine {
            logged_at,
            unlogged,
        } = &mut *self.last.lock();
        if logged_at.is_some_and(|at| at.elapsed() < self.interval) {
            *unlogged += 1;
            return None;
        }
        *logged_at = Some(Instant::now());
        Some(std::mem::take(unlogged))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_failure_in_an_interval_is_logged_with_the_number_of_the_others() {
        let limit = LogLimit::every(Duration::from_secs(1));
        assert_eq!([(); 3].map(|()| limit.count()), [Some(0), None, None]);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(limit.count(), Some(2));
    }
}
