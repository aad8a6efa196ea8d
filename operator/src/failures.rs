//! Tracks failures of the background work on streams and pools, to report them in the condition `Reconciled`.
//!
//! Such work fails for a moment whenever a pod restarts or a leader is elected. Only failures that last are reported, and those
//! that stop the reconcile of a pool.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::{Duration, Instant};

use anabranch_crds::Time;
use anabranch_crds::condition::{Condition, ConditionUpdate, find, record};
use parking_lot::Mutex;

/// A failure is reported after it has lasted this long.
const REPORT_AFTER: Duration = Duration::from_secs(15);
/// A failure of work that is not tried again is forgotten after this time. One attempt can wait for several deadlines.
const FORGET_AFTER: Duration = Duration::from_secs(90);

#[derive(Debug)]
struct Failure {
    text: String,
    /// The failure is reported if it happens again at this time or later.
    report_from: Instant,
    /// When the work last failed.
    last: Instant,
}

impl Failure {
    fn is_recent(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.last) < FORGET_AFTER
    }
}

/// What a failure affects.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    AllStreams,
    Stream(String),
    Pool(String),
}

impl Subject {
    fn of_stream(stream: Option<&str>) -> Self {
        stream.map_or(Self::AllStreams, |name| Self::Stream(name.to_owned()))
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    subject: Subject,
    /// What has failed, such as "changing replicas".
    work: &'static str,
}

impl Key {
    fn of_stream(stream: Option<&str>, work: &'static str) -> Self {
        Self {
            subject: Subject::of_stream(stream),
            work,
        }
    }

    fn of_pool(pool: &str, work: &'static str) -> Self {
        Self {
            subject: Subject::Pool(pool.to_owned()),
            work,
        }
    }
}

#[derive(Debug, Default)]
struct State {
    failures: BTreeMap<Key, Failure>,
    /// When the failures that have ended were last removed.
    pruned_at: Option<Instant>,
}

/// The current failures of one namespace.
#[derive(Debug, Default)]
pub struct Failures(Mutex<State>);

impl Failures {
    /// Records that `work` has failed for `stream`. `None` stands for all streams.
    pub fn record(
        &self,
        stream: Option<&str>,
        work: &'static str,
        error: &dyn Display,
        now: Instant,
    ) {
        let key = Key::of_stream(stream, work);
        self.insert(key, error, now, now + REPORT_AFTER);
    }

    fn insert(&self, key: Key, error: &dyn Display, now: Instant, report_from: Instant) {
        let mut state = self.0.lock();
        if state.pruned_at.is_none_or(|at| at + REPORT_AFTER <= now) {
            state.failures.retain(|_, failure| failure.is_recent(now));
            state.pruned_at = Some(now);
        }
        let known = state
            .failures
            .get(&key)
            .filter(|known| known.is_recent(now));
        let failure = Failure {
            text: format!("{} failed: {error}", key.work),
            report_from: known.map_or(report_from, |known| known.report_from.min(report_from)),
            last: now,
        };
        state.failures.insert(key, failure);
    }

    /// Records that `work` has failed for a pool. Its streams show the condition of the pool.
    pub fn record_pool(&self, pool: &str, work: &'static str, error: &dyn Display) {
        let now = Instant::now();
        self.insert(Key::of_pool(pool, work), error, now, now + REPORT_AFTER);
    }

    /// Like [`Self::record_pool`], but the failure counts as lasting at once.
    pub fn report_pool(&self, pool: &str, work: &'static str, error: &dyn Display) {
        let now = Instant::now();
        self.insert(Key::of_pool(pool, work), error, now, now);
    }

    /// Records that `work` has succeeded for a pool.
    pub fn end_pool(&self, pool: &str, work: &'static str) {
        self.0.lock().failures.remove(&Key::of_pool(pool, work));
    }

    /// Records that `work` has succeeded or made progress.
    pub fn end(&self, stream: Option<&str>, work: &'static str) {
        self.0.lock().failures.remove(&Key::of_stream(stream, work));
    }

    /// Records that `work` has succeeded for all streams for which it has not failed since `start`.
    pub fn end_round(&self, work: &'static str, start: Instant) {
        let failures = &mut self.0.lock().failures;
        failures.retain(|key, failure| key.work != work || failure.last >= start);
    }

    /// The text of a lasting failure that affects all streams, or else of one that affects `stream`.
    pub fn lasting(&self, stream: &str, now: Instant) -> Option<String> {
        self.lasting_of(Subject::AllStreams, now)
            .or_else(|| self.lasting_of(Subject::Stream(stream.to_owned()), now))
    }

    /// The text of a lasting failure that affects `pool`.
    pub fn lasting_of_pool(&self, pool: &str, now: Instant) -> Option<String> {
        self.lasting_of(Subject::Pool(pool.to_owned()), now)
    }

    /// The texts of all failures, also of those that do not last yet.
    #[cfg(test)]
    pub(crate) fn texts(&self) -> Vec<String> {
        let state = self.0.lock();
        state
            .failures
            .values()
            .map(|failure| failure.text.clone())
            .collect()
    }

    fn lasting_of(&self, subject: Subject, now: Instant) -> Option<String> {
        let first = Key { subject, work: "" };
        let state = self.0.lock();
        state
            .failures
            .range(&first..)
            .take_while(|(key, _)| key.subject == first.subject)
            .map(|(_, failure)| failure)
            .find(|failure| failure.is_recent(now) && failure.report_from <= failure.last)
            .map(|failure| failure.text.clone())
    }
}

/// Records `update` in place of any other update of its type since the conditions were `stored`. Its transition time is
/// thus based on the stored condition.
pub fn overrule(
    conditions: &mut Vec<Condition>,
    stored: &[Condition],
    update: ConditionUpdate,
    generation: Option<i64>,
    now: Time,
) {
    conditions.retain(|condition| condition.kind != update.kind);
    conditions.extend(find(stored, update.kind).cloned());
    record(conditions, update, generation, now);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failure_that_lasts_is_reported() {
        let failures = Failures::default();
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        for second in [0, 5, 10] {
            failures.record(Some("orders"), "a reshard", &"no leader", at(second));
            assert_eq!(failures.lasting("orders", at(second)), None);
        }
        failures.record(Some("orders"), "a reshard", &"timeout", at(15));
        let text = failures.lasting("orders", at(16));
        assert_eq!(text.as_deref(), Some("a reshard failed: timeout"));
        assert_eq!(failures.lasting("clicks", at(16)), None);
        assert_eq!(failures.lasting("orders", at(105)), None, "it has ended");
        failures.record(Some("orders"), "a reshard", &"timeout", at(106));
        assert_eq!(failures.lasting("orders", at(106)), None, "another one");
    }

    #[test]
    fn a_reported_failure_of_a_pool_shows_at_once_and_until_a_success() {
        let failures = Failures::default();
        let lasting = |pool| failures.lasting_of_pool(pool, Instant::now());
        failures.record_pool("shared", "a write", &"conflict");
        assert_eq!(lasting("shared"), None);
        failures.report_pool("shared", "a write", &"timeout");
        assert_eq!(lasting("shared").unwrap(), "a write failed: timeout");
        assert_eq!(lasting("other"), None);
        failures.end_pool("shared", "a write");
        assert_eq!(lasting("shared"), None);
    }

    #[test]
    fn slow_attempts_are_one_failure_and_a_success_ends_it_at_once() {
        let failures = Failures::default();
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        for second in [0, 25] {
            for stream in ["a", "b", "c"] {
                failures.record(Some(stream), "a move", &"timeout", at(second));
            }
        }
        let lasting = || ["a", "b", "c"].map(|it| failures.lasting(it, at(45)).is_some());
        failures.end_round("other work", at(30));
        assert_eq!(lasting(), [true; 3]);
        failures.end(Some("a"), "a move");
        assert_eq!(lasting(), [false, true, true]);
        failures.record(Some("c"), "a move", &"timeout", at(40));
        failures.end_round("a move", at(30));
        assert_eq!(lasting(), [false, false, true]);
    }
}
