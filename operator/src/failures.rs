//! Failures of the background work on streams and pools, for their condition `Reconciled`.
//!
//! Such work fails for a moment whenever a pod restarts or a leader is elected. Only failures that last are reported, and those
//! that stop the reconcile of a pool.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anabranch_crds::Time;
use anabranch_crds::condition::{Condition, ConditionUpdate, find, record};

/// A failure is reported after it has lasted this long.
const PERIOD: Duration = Duration::from_secs(15);
/// A failure of work that is not tried again is forgotten after this time. One attempt can wait for several deadlines.
const FORGET_AFTER: Duration = Duration::from_secs(90);

#[derive(Debug)]
struct Failure {
    text: String,
    /// It lasts if it happens at this time or later.
    lasts_from: Instant,
    last: Instant,
}

impl Failure {
    fn is_recent(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.last) < FORGET_AFTER
    }
}

/// The stream's name, a [`pool_key`], or `None` for work on all streams, and what the work is.
type Key = (Option<String>, &'static str);

#[derive(Debug, Default)]
struct State {
    failures: BTreeMap<Key, Failure>,
    /// When the failures that have ended were last removed.
    pruned_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub struct Failures(Mutex<State>);

impl Failures {
    /// Records that `work` has failed for a stream, or for all.
    pub fn record(
        &self,
        stream: Option<&str>,
        work: &'static str,
        error: &dyn Display,
        now: Instant,
    ) {
        let key = (stream.map(str::to_owned), work);
        self.insert(key, error, now, now + PERIOD);
    }

    fn insert(&self, key: Key, error: &dyn Display, now: Instant, lasts_from: Instant) {
        let mut state = self.lock();
        if state.pruned_at.is_none_or(|at| at + PERIOD <= now) {
            state.failures.retain(|_, failure| failure.is_recent(now));
            state.pruned_at = Some(now);
        }
        let known = state.failures.get(&key).filter(|it| it.is_recent(now));
        let failure = Failure {
            text: format!("{} failed: {error}", key.1),
            lasts_from: known.map_or(lasts_from, |known| known.lasts_from.min(lasts_from)),
            last: now,
        };
        state.failures.insert(key, failure);
    }

    /// Records that `work` has failed for a pool. Its streams show the condition of the pool.
    pub fn record_pool(&self, pool: &str, work: &'static str, error: &dyn Display) {
        self.record(Some(&pool_key(pool)), work, error, Instant::now());
    }

    /// Like [`Self::record_pool`], but the failure counts as lasting at once.
    pub fn report_pool(&self, pool: &str, work: &'static str, error: &dyn Display) {
        let now = Instant::now();
        self.insert((Some(pool_key(pool)), work), error, now, now);
    }

    /// Records that `work` has succeeded for a pool.
    pub fn end_pool(&self, pool: &str, work: &'static str) {
        self.end(Some(&pool_key(pool)), work);
    }

    /// Records that `work` has succeeded or made progress.
    pub fn end(&self, stream: Option<&str>, work: &'static str) {
        self.lock()
            .failures
            .remove(&(stream.map(str::to_owned), work));
    }

    /// Records that `work` has succeeded for all streams for which it has not failed since `start`.
    pub fn end_round(&self, work: &'static str, start: Instant) {
        let failures = &mut self.lock().failures;
        failures.retain(|(_, of), failure| *of != work || failure.last >= start);
    }

    /// The text of a failure that lasts, of this stream or of all.
    pub fn lasting(&self, stream: &str, now: Instant) -> Option<String> {
        let of_all = self.lasting_of(None, now);
        of_all.or_else(|| self.lasting_of(Some(stream), now))
    }

    pub fn lasting_of_pool(&self, pool: &str, now: Instant) -> Option<String> {
        self.lasting_of(Some(&pool_key(pool)), now)
    }

    /// The texts of all failures, also of those that do not last yet.
    #[cfg(test)]
    pub(crate) fn texts(&self) -> Vec<String> {
        let state = self.lock();
        state.failures.values().map(|it| it.text.clone()).collect()
    }

    fn lasting_of(&self, owner: Option<&str>, now: Instant) -> Option<String> {
        let state = self.lock();
        let from = state.failures.range((owner.map(str::to_owned), "")..);
        let mut failures = from.take_while(|((it, _), _)| it.as_deref() == owner);
        let found = failures.find(|(_, it)| it.is_recent(now) && it.lasts_from <= it.last);
        found.map(|(_, failure)| failure.text.clone())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// No name of a stream has a slash.
fn pool_key(pool: &str) -> String {
    format!("pool/{pool}")
}

/// Records `update` as if no other one of its type had been recorded since the conditions were `stored`.
pub fn overrule(
    conditions: &mut Vec<Condition>,
    stored: &[Condition],
    update: ConditionUpdate,
    generation: Option<i64>,
    now: Time,
) {
    conditions.retain(|it| it.kind != update.kind);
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
