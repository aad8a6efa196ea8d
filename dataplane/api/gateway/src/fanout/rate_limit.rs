//! The rate limit of one subscription.
//!
//! An event is sent at once, however large it is. Its size determines how long the next event must wait.

use std::time::Duration;

use tokio::time::Instant;

/// The rate limit of one subscription.
#[derive(Debug)]
pub(crate) struct RateLimit {
    bytes_per_sec: Option<u64>,
    ready_at: Instant,
}

impl RateLimit {
    /// `None` means no limit.
    pub(crate) fn new(bytes_per_sec: Option<u64>) -> Self {
        Self {
            bytes_per_sec,
            ready_at: Instant::now(),
        }
    }

    /// When the next event may be sent.
    pub(crate) fn ready_at(&self) -> Instant {
        self.ready_at
    }

    /// Delays the next event to at least `wait` from now.
    pub(crate) fn pause(&mut self, wait: Duration) {
        if !wait.is_zero() {
            self.ready_at = self.ready_at.max(Instant::now() + wait);
        }
    }

    /// Counts an event of `bytes` that is sent now.
    pub(crate) fn charge(&mut self, bytes: u64) {
        if let Some(rate) = self.bytes_per_sec {
            let millis = bytes.saturating_mul(1000) / rate.max(1);
            self.ready_at = self.ready_at.max(Instant::now()) + Duration::from_millis(millis);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_event_waits_for_all_previous_ones() {
        let mut limit = RateLimit::new(Some(1000));
        let start = Instant::now();
        assert_eq!(limit.ready_at(), start);
        limit.charge(1000);
        limit.charge(1000);
        assert_eq!(limit.ready_at(), start + Duration::from_secs(2));
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_limit_events_do_not_wait() {
        let mut limit = RateLimit::new(None);
        limit.charge(u64::MAX);
        assert_eq!(limit.ready_at(), Instant::now());
    }
}
