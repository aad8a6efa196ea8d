//! Exponential backoff between failures of a Raft group and its restart. A committed entry resets it.

use std::time::Duration;

use anabranch_domain::{Backoff, Timestamp};

use super::error::Failure;

/// The first pause. It is short, so that a single failure costs little, although most transient faults last longer.
const BACKOFF_MIN: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(crate) struct RestartBackoff {
    pauses: Backoff,
    last: Option<LastFailure>,
}

#[derive(Debug)]
struct LastFailure {
    failure: Failure,
    at: Timestamp,
    pause: Duration,
}

impl RestartBackoff {
    pub(crate) fn new(pause_max: Duration) -> Self {
        Self {
            pauses: Backoff::new(BACKOFF_MIN, pause_max),
            last: None,
        }
    }

    /// Records a failure of the group.
    pub(crate) fn failed(&mut self, failure: Failure, at: Timestamp) {
        let pause = self.pauses.next_delay();
        self.last = Some(LastFailure { failure, at, pause });
    }

    /// Resets the backoff after a committed entry.
    pub(crate) fn succeeded(&mut self) {
        self.pauses.reset();
        self.last = None;
    }

    /// Returns the last failure while the pause lasts. A clock that jumps back ends the pause.
    pub(crate) fn active_failure(&self, now: Timestamp) -> Option<Failure> {
        let last = self.last.as_ref()?;
        let is_over = now < last.at || now.saturating_since(last.at) >= last.pause;
        (!is_over).then(|| last.failure.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_maximum_until_a_success() {
        let at = Timestamp::from_millis(1_000);
        let mut backoff = RestartBackoff::new(Duration::from_millis(25));
        for pause_ms in [10, 20, 25, 25] {
            backoff.failed(Failure::OutcomeUnknown, at);
            assert!(
                backoff
                    .active_failure(at.plus(Duration::from_millis(pause_ms - 1)))
                    .is_some()
            );
            assert!(
                backoff
                    .active_failure(at.plus(Duration::from_millis(pause_ms)))
                    .is_none()
            );
        }
        backoff.succeeded();
        assert!(backoff.active_failure(at).is_none());
    }

    #[test]
    fn a_clock_that_jumps_back_ends_the_pause() {
        let mut backoff = RestartBackoff::new(Duration::from_secs(2));
        backoff.failed(Failure::OutcomeUnknown, Timestamp::from_millis(5_000));
        assert!(
            backoff
                .active_failure(Timestamp::from_millis(4_000))
                .is_none()
        );
    }
}
