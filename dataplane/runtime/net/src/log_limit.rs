//! Limits the log lines about a failure that can happen thousands of times a second.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

pub struct LogLimit {
    interval: Duration,
    /// When the last line was logged, and how many failures have had none since.
    last: Mutex<(Option<Instant>, u64)>,
}

impl LogLimit {
    pub const fn every(interval: Duration) -> Self {
        Self {
            interval,
            last: Mutex::new((None, 0)),
        }
    }

    /// Counts a failure. If it is to be logged, returns how many were not logged before it.
    pub fn count(&self) -> Option<u64> {
        let (logged_at, unlogged) = &mut *self.last.lock().unwrap_or_else(PoisonError::into_inner);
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
