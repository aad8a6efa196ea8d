//! Decides whether an error is a record's or the target's. Pure.
//!
//! An error code does not tell. A full search cluster answers each document with 400, and PostgreSQL reports a malformed `hstore`
//! as an internal error. So the pipe asks whether other records get through.
//!
//! **Invariant:** a record is at fault only if it has failed both before and after a request that succeeded. An outage that begins
//! explains only the second failure, and one that ends explains only the first.
//!
//! The success may be that of a record which is sent again. That is weak evidence: a receiver that remembers the IDs of requests
//! confirms it even while it rejects every new record. So repeats count with a pause that doubles until a new record gets through.
//! Five bad records in a row then take 15 seconds, and such a receiver loses 12 records in an hour, and not all.

use std::time::Duration;

use anabranch_domain::Backoff;
use anabranch_pipes_records::DELETIONS;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a target counts as flaky after an unexplained error has ended by itself.
const FLAKY_TIME: Duration = Duration::from_secs(30);
/// The pauses between two repeats that count as evidence.
const REPEAT_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_hours(24));

/// What is known about the cause of a record's error.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Blame {
    /// The target says that the record is at fault.
    #[default]
    Alleged,
    /// The target does not say who is at fault.
    Unexplained,
    /// Other records get through, or the pipe itself has found the fault.
    Proven,
}

impl Blame {
    /// Whether a success at the destination `passed` says something about such an error at the destination `failed`.
    pub(crate) fn is_comparable(self, failed: &str, passed: &str) -> bool {
        failed == passed || (self == Self::Alleged && passed != DELETIONS)
    }
}

/// How often a record has to fail before and after the success of another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Threshold {
    pub(crate) before: u32,
    pub(crate) after: u32,
}

impl Threshold {
    /// For an error that is the same on each attempt.
    pub(crate) const REPEATABLE: Self = Self {
        before: 1,
        after: 1,
    };
    /// For an error that can also hit requests at random, such as HTTP 500. The pauses add up to several seconds.
    pub(crate) const SPORADIC: Self = Self {
        before: 7,
        after: 4,
    };
}

/// What the lanes of a run have seen of the target, or of the transformation.
#[derive(Debug, Default)]
pub(crate) struct Evidence(Mutex<Seen>);

#[derive(Debug, Default)]
struct Seen {
    /// When the last successful request was sent. The time of its response says nothing, because an outage can begin in between.
    success_sent: Option<Instant>,
    /// See [`anabranch_pipes_records::Target::destination`].
    success_destination: String,
    recovered: Option<Instant>,
    /// `None` if no repeat has counted since the last success of a new record.
    repeat_pause: Option<RepeatPause>,
}

#[derive(Debug)]
struct RepeatPause {
    end: Instant,
    backoff: Backoff,
}

impl Evidence {
    pub(crate) fn note_success(&self, sent: Instant, destination: &str) {
        let mut seen = self.0.lock();
        seen.success_sent = Some(sent);
        destination.clone_into(&mut seen.success_destination);
        seen.repeat_pause = None;
    }

    /// Whether a repeat would count now.
    pub(crate) fn is_repeat_due(&self, now: Instant) -> bool {
        let seen = self.0.lock();
        seen.repeat_pause.as_ref().is_none_or(|it| it.end <= now)
    }

    /// Notes that a repeat has passed. Returns whether it counts, which it does not if another lane was faster.
    pub(crate) fn count_repeat(&self, now: Instant) -> bool {
        let mut seen = self.0.lock();
        let pause = seen.repeat_pause.get_or_insert(RepeatPause {
            end: now,
            backoff: REPEAT_BACKOFF,
        });
        let is_due = pause.end <= now;
        if is_due {
            pause.end = now + pause.backoff.next_delay();
        }
        is_due
    }

    /// Notes that the target has taken a record after an unexplained error.
    pub(crate) fn note_recovery(&self, now: Instant) {
        self.0.lock().recovered = Some(now);
    }

    /// Whether a request that was sent after `time` has succeeded, and is comparable with one for `destination`.
    pub(crate) fn has_success_after(&self, time: Instant, blame: Blame, destination: &str) -> bool {
        let seen = self.0.lock();
        seen.success_sent.is_some_and(|sent| sent > time)
            && blame.is_comparable(destination, &seen.success_destination)
    }

    /// Whether errors come and go, so that the success of one record says nothing about another.
    pub(crate) fn is_flaky(&self, now: Instant) -> bool {
        let recovered = self.0.lock().recovered;
        recovered.is_some_and(|recovered| now < recovered + FLAKY_TIME)
    }
}

/// The error for the status, while it is unknown who is at fault.
pub(crate) fn undecided(reason: &str, record: &str) -> String {
    format!("{reason} (the pipe cannot tell yet whether record {record} or the target is at fault)")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_count_ever_more_seldom_until_a_new_record_passes() {
        let evidence = Evidence::default();
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let counted = (0..3600).filter(|second| evidence.count_repeat(at(*second)));
        let counted: Vec<_> = counted.collect();
        assert_eq!(counted[..5], [0, 1, 3, 7, 15]);
        assert_eq!(counted.len(), 12);

        assert!(!evidence.is_repeat_due(at(3600)));
        evidence.note_success(at(3600), "");
        assert!(evidence.is_repeat_due(at(3600)));
    }

    #[test]
    fn only_a_later_request_to_a_comparable_destination_is_evidence() {
        let evidence = Evidence::default();
        let failed = Instant::now();
        evidence.note_success(failed, "today");
        assert!(!evidence.has_success_after(failed, Blame::Alleged, "today"));

        evidence.note_success(failed + Duration::from_secs(1), "yesterday");
        assert!(evidence.has_success_after(failed, Blame::Alleged, "today"));
        assert!(evidence.has_success_after(failed, Blame::Unexplained, "yesterday"));
        assert!(!evidence.has_success_after(failed, Blame::Unexplained, "today"));

        evidence.note_success(failed + Duration::from_secs(1), DELETIONS);
        assert!(!evidence.has_success_after(failed, Blame::Alleged, "today"));
    }
}
