//! Failures of the background work on streams, for their condition `Reconciled`.
//!
//! Such work fails for a moment whenever a pod restarts or a leader is elected. Only failures that last are reported.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A failure is reported after it has lasted this long, and forgotten when it has not recurred for this long. All work
/// is retried more often.
const PERIOD: Duration = Duration::from_secs(15);

#[derive(Debug)]
struct Failure {
    text: String,
    first: Instant,
    last: Instant,
}

/// The stream's name, or `None` for work on all streams, and what the work is.
type Key = (Option<String>, &'static str);

#[derive(Debug, Default)]
pub struct Failures(Mutex<BTreeMap<Key, Failure>>);

impl Failures {
    /// Records that `work` has failed for a stream, or for all.
    pub fn record(
        &self,
        stream: Option<&str>,
        work: &'static str,
        error: &dyn Display,
        now: Instant,
    ) {
        let mut failures = self.recent(now);
        let key = (stream.map(str::to_owned), work);
        let failure = Failure {
            text: format!("{work} failed: {error}"),
            first: failures.get(&key).map_or(now, |known| known.first),
            last: now,
        };
        failures.insert(key, failure);
    }

    /// The text of a failure that lasts, of this stream or of all.
    pub fn lasting(&self, stream: &str, now: Instant) -> Option<String> {
        let failures = self.recent(now);
        let mut failures = failures.iter();
        let found = failures.find(|((of, _), failure)| {
            of.as_deref().is_none_or(|of| of == stream)
                && failure.last.saturating_duration_since(failure.first) >= PERIOD
        });
        found.map(|(_, failure)| failure.text.clone())
    }

    fn recent(&self, now: Instant) -> MutexGuard<'_, BTreeMap<Key, Failure>> {
        let mut failures = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        failures.retain(|_, failure| now.saturating_duration_since(failure.last) < PERIOD);
        failures
    }
}

/// The text of an error, followed by those of its sources.
pub fn with_causes(error: &(dyn Error + 'static)) -> String {
    let causes = anyhow::Chain::new(error).map(ToString::to_string);
    causes.collect::<Vec<_>>().join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failure_that_lasts_is_reported() {
        let (failures, start) = (Failures::default(), Instant::now());
        let at = |second| start + Duration::from_secs(second);
        for second in [0, 5, 10] {
            failures.record(Some("orders"), "a reshard", &"no leader", at(second));
            assert_eq!(failures.lasting("orders", at(second)), None);
        }
        failures.record(Some("orders"), "a reshard", &"timeout", at(15));
        let text = failures.lasting("orders", at(16));
        assert_eq!(text.as_deref(), Some("a reshard failed: timeout"));
        assert_eq!(failures.lasting("clicks", at(16)), None);
        assert_eq!(failures.lasting("orders", at(30)), None, "it has ended");
    }
}
