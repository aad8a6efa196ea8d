//! Limits the warnings about failed puts. A full disk fails every shard of every call.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(1);

/// When the last warning was logged, and how many failures have had none since.
pub(super) struct FailureLog(Mutex<(Option<Instant>, u64)>);

impl FailureLog {
    pub(super) const fn new() -> Self {
        Self(Mutex::new((None, 0)))
    }

    /// Counts a failure. If it is to be logged, returns how many were not logged before it.
    pub(super) fn count(&self) -> Option<u64> {
        let (logged_at, unlogged) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if logged_at.is_some_and(|at| at.elapsed() < INTERVAL) {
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
    async fn one_failure_a_second_is_logged_with_the_number_of_the_others() {
        let log = FailureLog::new();
        assert_eq!([(); 3].map(|()| log.count()), [Some(0), None, None]);
        tokio::time::advance(INTERVAL).await;
        assert_eq!(log.count(), Some(2));
    }
}
