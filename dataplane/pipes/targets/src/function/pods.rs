//! Decides how a worker finds the free pods of a function behind its Service. Pure.
//!
//! A Service gives each new connection to a random pod. A connection whose call has ended leads to a free pod, so the next call
//! uses it. A busy pod returns a call and closes the connection, and the call tries a new one. The worker makes one call more than
//! it knows pods: that call finds new pods, and the others wait in the worker. Workers need not know of each other.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// Attempts to find a free pod are rate-limited by their cost in time. This is the cost of one attempt that does not wait, and so
/// needs a new connection if it fails.
const TRY_COST: Duration = Duration::from_millis(25);
/// An attempt costs [`TRY_COST`] again for each part of its event of this size, which it sends in vain.
const TRY_BYTES: usize = 256 << 10;
/// How much cost can be spent at once.
const BURST: Duration = Duration::from_secs(1);
/// How long a call waits at a busy pod when the tries are used up.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// How long a pod counts after the time in which it must have answered a call.
const FORGET_AFTER: Duration = Duration::from_mins(1);
/// Twice the largest `scale.max`.
const PODS_MAX: usize = 2000;

/// What one worker knows about the pods of a function.
#[derive(Debug)]
pub(crate) struct Pods {
    call_timeout: Duration,
    /// When each pod has last responded.
    seen: HashMap<String, Instant>,
    /// The calls that were not returned in time. Each has a pod, which may not have responded yet.
    pub(crate) taken: usize,
    /// Whether the last response named no pod: the function takes any number of calls, and queues them itself.
    is_unlimited: bool,
    /// When the tries so far are paid for.
    paid_at: Instant,
}

impl Pods {
    pub(crate) fn new(call_timeout: Duration, now: Instant) -> Self {
        Self {
            call_timeout,
            seen: HashMap::new(),
            taken: 0,
            is_unlimited: false,
            paid_at: now,
        }
    }

    /// The number of calls at the same time. `None`: no limit.
    pub(crate) fn calls_max(&self) -> Option<usize> {
        (!self.is_unlimited).then(|| self.seen.len().max(self.taken).max(1) + 1)
    }

    /// Whether calls are known to reach pods that return them when they are busy.
    pub(crate) fn has_sidecars(&self) -> bool {
        !self.is_unlimited && !self.seen.is_empty()
    }

    pub(crate) fn responded(&mut self, pod: Option<&str>, now: Instant) {
        self.is_unlimited = pod.is_none();
        let age_max = self.call_timeout + FORGET_AFTER;
        self.seen.retain(|_, at| now <= *at + age_max);
        if let Some(pod) = pod
            && (self.seen.len() < PODS_MAX || self.seen.contains_key(pod))
        {
            self.seen.insert(pod.to_owned(), now);
        }
    }

    /// How long the next try may wait at a busy pod. Zero if it may look for another one at once.
    pub(crate) fn wait_max(&self, event_bytes: usize, now: Instant) -> Duration {
        if self.paid_at <= now + BURST {
            Duration::ZERO
        } else {
            WAIT_MAX.max(cost(event_bytes) * 2)
        }
    }

    /// After this time without a response, a pod has taken the call.
    pub(crate) fn taken_after(wait_max: Duration, event_bytes: usize) -> Duration {
        wait_max + WAIT_MAX + cost(event_bytes)
    }

    /// A call has left its pod for a new connection.
    pub(crate) fn moved(&mut self, event_bytes: usize, now: Instant) {
        self.paid_at = self.paid_at.clamp(now, now + BURST) + cost(event_bytes);
    }
}

fn cost(event_bytes: usize) -> Duration {
    let parts = u32::try_from(event_bytes / TRY_BYTES).unwrap_or(u32::MAX);
    TRY_COST * parts.saturating_add(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_mins(1);

    #[test]
    fn a_worker_makes_one_call_more_than_it_knows_pods() {
        let start = Instant::now();
        let mut pods = Pods::new(TIMEOUT, start);
        pods.taken = 3;
        assert_eq!(pods.calls_max(), Some(4));
        pods.taken = 0;
        assert_eq!(pods.calls_max(), Some(2));
        for (second, pod, expected) in [
            (0, Some("a"), Some(2)),
            (1, Some("b"), Some(3)),
            (2, Some("c"), Some(4)),
            (120, Some("a"), Some(4)),
            (123, Some("a"), Some(2)),
            (124, None, None),
        ] {
            pods.responded(pod, start + Duration::from_secs(second));
            assert_eq!(pods.calls_max(), expected, "after {second} s");
        }
    }

    #[test]
    fn while_all_pods_are_busy_few_connections_and_bytes_are_wasted() {
        for (event_bytes, expected) in [(1000, 300..=550), (6 << 20, 5..=30)] {
            let start = Instant::now();
            let mut pods = Pods::new(TIMEOUT, start);
            let mut now = start;
            let mut tries = 0;
            while now < start + Duration::from_secs(10) {
                now += pods.wait_max(event_bytes, now);
                pods.moved(event_bytes, now);
                tries += 1;
            }
            assert!(expected.contains(&tries), "{tries} tries");
        }
    }
}
