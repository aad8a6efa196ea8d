//! Reads the wall clock. All other code takes a [`Timestamp`] as an argument, so that tests and simulations control
//! time.

mod doubt;
mod guard;
mod guarded;
mod history;
mod vote;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anabranch_domain::time::Timestamp;
pub use doubt::ClockDoubt;
pub use guard::ClockRules;
pub use guarded::GuardedClock;
pub use history::ClockHistory;

/// A source of the current time, in milliseconds since the Unix epoch. Only [`GuardedClock`] guards against a wrong system clock.
pub trait Clock: Send + Sync + 'static {
    /// The current time. It may jump in either direction. Callers that need monotonic time must clamp it.
    fn now(&self) -> Timestamp;

    /// Anything with a time before the result is older than `age`, and may be deleted.
    fn horizon(&self, age: Duration) -> Timestamp {
        self.now().minus(age)
    }

    /// A lower bound of the real time, even if the clock is ahead. Anything that is due before this time may be deleted.
    fn earliest(&self) -> Timestamp {
        self.now()
    }

    /// Whether a stored time that is far ahead of [`Self::now`] is known to be wrong.
    fn is_confirmed(&self) -> bool {
        false
    }

    /// What another process needs to continue this clock. `None` while this clock does not know how old records are.
    fn history(&self) -> Option<ClockHistory> {
        None
    }

    /// The suspected problem with the system clock, if this clock does not fully trust it.
    fn doubt(&self) -> Option<ClockDoubt> {
        None
    }
}

/// The wall clock of the machine.
#[derive(Debug, Default, Clone, Copy)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        let since_epoch = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Timestamp::from_millis(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
    }
}

/// Two times that differ by no more than this agree.
const TOLERANCE: Duration = Duration::from_secs(10);

fn distance(one: Timestamp, other: Timestamp) -> Duration {
    Duration::from_millis(one.as_millis().abs_diff(other.as_millis()))
}

fn agree(one: Timestamp, other: Timestamp) -> bool {
    distance(one, other) <= TOLERANCE
}
