//! Limits the events per second of all subscriptions together.
//!
//! An event costs much more than a record in it. Hundreds of busy shards would each get an event for every put, and take the
//! CPU time of the puts. Above the limit, subscriptions wait, and each event has more records.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Up to this many open subscriptions never wait.
const UNPACED_SUBSCRIPTIONS_MAX: usize = 32;
/// Each worker thread sends 1,000 events per second.
const EVENT_TIME: Duration = Duration::from_millis(1);
/// After a pause, the events of this time are sent at once.
const BURST: Duration = Duration::from_secs(1);
/// The most that a record waits. With more busy subscriptions, the limit is exceeded.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Spaces events out by reserving a time slot for each. The value is the end of the last reserved slot.
#[derive(Debug, Default)]
pub(crate) struct EventPace(Mutex<Option<Instant>>);

impl EventPace {
    /// Counts an event that is sent `now`. Returns how long its subscription waits before the next one.
    pub(crate) fn count(&self, subscriptions: usize, workers: usize, now: Instant) -> Duration {
        if subscriptions <= UNPACED_SUBSCRIPTIONS_MAX {
            return Duration::ZERO;
        }
        let cost = EVENT_TIME / u32::try_from(workers).unwrap_or(u32::MAX).max(1);
        let mut last = self.0.lock();
        let slot_end = last.map_or(now, |last| last.max(now)) + cost;
        let bounded_end = *last.insert(slot_end.min(now + BURST + WAIT_MAX));
        bounded_end.saturating_duration_since(now + BURST)
    }
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;
    use std::collections::BinaryHeap;

    use super::*;

    /// The longest wait and the events of a minute, if each subscription has new records after `interval`.
    fn minute_of(subscriptions: usize, interval: Duration) -> (Duration, usize) {
        let pace = EventPace::default();
        let start = Instant::now();
        let mut ready: BinaryHeap<_> = vec![Reverse(start); subscriptions].into();
        let mut longest = Duration::ZERO;
        let mut events = 0;
        while let Some(Reverse(now)) = ready
            .pop()
            .filter(|it| it.0 < start + Duration::from_mins(1))
        {
            let wait = pace.count(subscriptions, 2, now);
            longest = longest.max(wait);
            events += 1;
            ready.push(Reverse(now + wait.max(interval)));
        }
        (longest, events)
    }

    #[test]
    fn only_many_busy_subscriptions_wait() {
        let busy = Duration::from_millis(5);
        let quiet = Duration::from_secs(1);
        assert_eq!(minute_of(32, busy), (Duration::ZERO, 32 * 200 * 60));
        assert_eq!(minute_of(800, quiet), (Duration::ZERO, 800 * 60));
        let (longest, events) = minute_of(800, busy);
        assert!(longest <= Duration::from_millis(410), "{longest:?}");
        assert!((120_000..124_000).contains(&events), "{events}");
        assert_eq!(minute_of(8_000, busy).0, WAIT_MAX);
    }
}
