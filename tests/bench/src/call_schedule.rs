//! A fixed load in calls per second: each call has a full batch, and is due at a fixed time.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// The times at which the calls of all producers are due.
#[derive(Debug)]
pub(crate) struct CallSchedule {
    started: Instant,
    /// The time between two calls.
    interval: Duration,
    taken: AtomicU32,
}

impl CallSchedule {
    pub(crate) fn new(calls_per_second: u32, started: Instant) -> Self {
        Self {
            started,
            interval: Duration::from_secs(1) / calls_per_second,
            taken: AtomicU32::new(0),
        }
    }

    /// Takes the next call, and returns when it is due. The first call is due after one interval, so that a run with a
    /// number of calls lasts as many intervals.
    pub(crate) fn take(&self) -> Instant {
        let number = self.taken.fetch_add(1, Ordering::Relaxed) + 1;
        self.started + self.interval * number
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_call_is_due_at_the_end_of_its_interval() {
        let started = Instant::now();
        let schedule = CallSchedule::new(4, started);
        assert_eq!(schedule.take(), started + Duration::from_millis(250));
        assert_eq!(schedule.take(), started + Duration::from_millis(500));
    }
}
