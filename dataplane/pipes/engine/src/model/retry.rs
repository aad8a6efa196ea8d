//! Decides what to do with records that the target rejected.
//!
//! As in AWS Lambda, a rejected batch is bisected until the record at fault is alone, and bisecting does not use up attempts:
//! <https://docs.aws.amazon.com/lambda/latest/dg/services-kinesis-batchfailurereporting.html>

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_crds::desired_pipe::RetryPolicy;
use anabranch_domain::Backoff;
use anabranch_pipes_records::{RejectedRecord, Rejection};
use tokio::time::Instant;

/// The pauses between the attempts of a batch. See [`with_jitter`].
pub(crate) const RETRY_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(100), Duration::from_secs(10));

/// Records that are sent in one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Part<T> {
    pub records: Vec<T>,
    pub verdict: Verdict,
}

/// What the target has said about exactly these records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub rejections: u32,
    pub reason: String,
    /// Whether the request itself succeeded, and its response named the record.
    pub is_partial: bool,
    /// When the last attempt has failed.
    pub failed_at: Option<Instant>,
}

/// What a lane does next with a part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step<T> {
    /// Send the part now.
    Send(Part<T>),
    /// Send the part after a pause.
    Retry(Part<T>),
    /// Write the part as a dead letter, or discard it if the pipe has no `onFailure`.
    DeadLetter(Part<T>, FailureCondition),
}

/// The `condition` of a failure record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureCondition {
    RetryAttemptsExhausted,
    RecordAgeExceeded,
}

/// What is left of a part after a rejection.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Remainder<T> {
    pub delivered: Vec<T>,
    /// The steps, in the order in which to take them.
    pub steps: Vec<Step<T>>,
}

impl<T> Part<T> {
    pub(crate) fn new(records: Vec<T>) -> Self {
        Self {
            records,
            verdict: Verdict::default(),
        }
    }

    /// Removes the first `count` records, which share the verdict.
    pub(crate) fn take_first(&mut self, count: usize) -> Self {
        let rest = self.records.split_off(count.min(self.records.len()));
        Self {
            records: std::mem::replace(&mut self.records, rest),
            verdict: self.verdict.clone(),
        }
    }
}

/// The `retry` of a manifest, for one kind of target.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Policy {
    pub retry: RetryPolicy,
    /// Whether one rejection uses up all attempts. Files are large, and another attempt would end in the same way.
    pub is_final_at_once: bool,
    /// Whether `maxAge` also applies to records that were never rejected, as in AWS Lambda.
    pub expires_unsent: bool,
    /// A record of this age was in its shard during all pauses of an earlier record that has used up its attempts. It has waited as long
    /// as that one, so a rejection that names it is final. Otherwise each bad record would stop its shard for all pauses again.
    pub waited_age: Option<Duration>,
}

impl Policy {
    /// Decides which records of a rejected part are delivered, and what happens to the others.
    pub(crate) fn after_rejection<T>(
        &self,
        part: Part<T>,
        rejection: Rejection,
        age: &impl Fn(&T) -> Duration,
    ) -> Remainder<T> {
        let Part {
            mut records,
            verdict,
        } = part;
        let count = records.len();
        let before = verdict.rejections;
        let mut delivered = Vec::new();
        let steps = match rejection {
            Rejection::TooLarge(_) if count > 1 => halves(records),
            Rejection::Unknown(_) if count > 1 && self.retry.bisect => halves(records),
            Rejection::Unknown(reason) | Rejection::TooLarge(reason) => {
                vec![self.judge(records, before, reason, Scope::Request)]
            }
            Rejection::From { offset, reason } => {
                let offset = offset.min(count.saturating_sub(1));
                delivered.extend(records.drain(..offset));
                // After some progress, another record is at fault than before.
                let before = if offset == 0 { before } else { 0 };
                let is_alone = self.retry.bisect && records.len() > 1;
                let rest = is_alone.then(|| Step::Send(Part::new(records.split_off(1))));
                let rejected = match records.pop_if(|_| is_alone || offset + 1 == count) {
                    Some(record) => self.judge_named(record, before, reason, Scope::Record, age),
                    None => self.judge(records, before, reason, Scope::Record),
                };
                std::iter::once(rejected).chain(rest).collect()
            }
            // An answer that names no record of the request confirms none.
            Rejection::Found(named) | Rejection::Only(named)
                if named.is_empty() || named.iter().any(|record| record.offset >= count) =>
            {
                let reason = named
                    .into_iter()
                    .next()
                    .map(|first| first.reason)
                    .unwrap_or_default();
                let part = Part { records, verdict };
                return self.after_rejection(part, Rejection::Unknown(reason), age);
            }
            Rejection::Found(named) => {
                let part = Part { records, verdict };
                return self.isolate(part, named, Scope::Request, age);
            }
            Rejection::Only(named) => {
                let part = Part { records, verdict };
                return self.isolate(part, named, Scope::Record, age);
            }
        };
        Remainder { delivered, steps }
    }

    /// Dead-letters the named records up to the first one that is retried. The records before that one stay together, and so do those
    /// after it, which are judged when they are sent again.
    fn isolate<T>(
        &self,
        Part { records, verdict }: Part<T>,
        named: Vec<RejectedRecord>,
        scope: Scope,
        age: &impl Fn(&T) -> Duration,
    ) -> Remainder<T> {
        let before = if records.len() == 1 {
            verdict.rejections
        } else {
            0
        };
        let mut reasons = reasons_by_offset(named);
        let mut delivered = Vec::new();
        let mut steps = Vec::new();
        let mut earlier = Vec::new();
        let mut retried = None;
        let mut later = Vec::new();
        for (offset, record) in records.into_iter().enumerate() {
            match reasons.remove(&offset) {
                None if scope == Scope::Record => delivered.push(record),
                _ if retried.is_some() => later.push(record),
                None => earlier.push(record),
                Some(reason) => match self.judge_named(record, before, reason, scope, age) {
                    retry @ Step::Retry(_) => retried = Some(retry),
                    dead_letter => steps.push(dead_letter),
                },
            }
        }
        let send = |records: Vec<T>| (!records.is_empty()).then(|| Step::Send(Part::new(records)));
        steps.extend([send(earlier), retried, send(later)].into_iter().flatten());
        Remainder { delivered, steps }
    }

    /// Counts a rejection that names this record, which was rejected `before` times already.
    pub(crate) fn judge_named<T>(
        &self,
        record: T,
        before: u32,
        reason: String,
        scope: Scope,
        age: &impl Fn(&T) -> Duration,
    ) -> Step<T> {
        let age = age(&record);
        let has_waited = self.waited_age.is_some_and(|waited| age >= waited);
        let used = self.retry.attempts_max.filter(|_| has_waited);
        match self.judge(vec![record], before.max(used.unwrap_or(0)), reason, scope) {
            Step::Retry(part) if self.is_expired(part.verdict.rejections, age) => {
                Step::DeadLetter(part, FailureCondition::RecordAgeExceeded)
            }
            step => step,
        }
    }

    /// Counts a rejection of exactly these records, which were rejected `before` times already.
    fn judge<T>(&self, records: Vec<T>, before: u32, reason: String, scope: Scope) -> Step<T> {
        let verdict = Verdict {
            rejections: self.count_rejection(before),
            reason,
            is_partial: scope == Scope::Record,
            failed_at: Some(Instant::now()),
        };
        // The end of a window has no records, and waits for the function as in AWS.
        let is_over = self.is_exhausted(verdict.rejections) && !records.is_empty();
        let part = Part { records, verdict };
        if is_over {
            Step::DeadLetter(part, FailureCondition::RetryAttemptsExhausted)
        } else {
            Step::Retry(part)
        }
    }

    fn count_rejection(&self, before: u32) -> u32 {
        match self.retry.attempts_max {
            Some(retries) if self.is_final_at_once => retries.saturating_add(1),
            _ => before.saturating_add(1),
        }
    }

    pub(crate) fn has_limit(&self) -> bool {
        self.retry.attempts_max.is_some() || self.retry.age_max.is_some()
    }

    pub(crate) fn is_exhausted(&self, rejections: u32) -> bool {
        self.retry.attempts_max.is_some_and(|max| rejections > max)
    }

    /// Whether a record of this age is dead-lettered before its next attempt.
    pub(crate) fn is_expired(&self, rejections: u32, age: Duration) -> bool {
        (rejections > 0 || self.expires_unsent) && self.retry.age_max.is_some_and(|max| age > max)
    }
}

/// What has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The whole request.
    Request,
    /// Only a record: the request succeeded, and its response named the record.
    Record,
}

fn reasons_by_offset(records: Vec<RejectedRecord>) -> BTreeMap<usize, String> {
    records
        .into_iter()
        .map(|record| (record.offset, record.reason))
        .collect()
}

pub(crate) fn halves<T>(mut records: Vec<T>) -> Vec<Step<T>> {
    let second = records.split_off(records.len() / 2);
    [records, second]
        .map(|half| Step::Send(Part::new(half)))
        .into()
}

/// Shortens a pause by up to a quarter, so that the shards do not all retry at the same moment.
pub(crate) fn with_jitter(pause: Duration, random: u8) -> Duration {
    pause.saturating_sub(pause * u32::from(random) / 1024)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn policy(attempts_max: Option<u32>, bisect: bool) -> Policy {
        Policy {
            retry: RetryPolicy {
                attempts_max,
                age_max: None,
                bisect,
            },
            is_final_at_once: false,
            expires_unsent: false,
            waited_age: None,
        }
    }

    /// The first record is 100 seconds old, and each further one a second younger.
    #[allow(
        clippy::trivially_copy_pass_by_ref,
        reason = "records are passed by reference"
    )]
    fn age(record: &usize) -> Duration {
        Duration::from_secs(100 - *record as u64)
    }

    /// The delivered records, and then each step with its records and their rejections.
    fn next(policy: Policy, (count, rejections): (usize, u32), rejection: Rejection) -> String {
        let mut part = Part::new((0..count).collect());
        part.verdict.rejections = rejections;
        let Remainder { delivered, steps } = policy.after_rejection(part, rejection, &age);
        let steps = steps.into_iter().map(|step| {
            let (name, Part { records, verdict }) = match step {
                Step::Send(part) => ("send", part),
                Step::Retry(part) => ("retry", part),
                Step::DeadLetter(part, _) => ("give up", part),
            };
            format!(
                ", {name} {records:?} {}{}",
                verdict.rejections, verdict.reason
            )
        });
        format!("{delivered:?}{}", steps.collect::<String>())
    }

    fn named(records: &[(usize, &str)]) -> Vec<RejectedRecord> {
        let records = records.iter();
        records
            .map(|(at, why)| RejectedRecord {
                offset: *at,
                reason: (*why).to_owned(),
            })
            .collect()
    }

    #[test]
    fn a_rejected_batch_is_halved_until_one_record_is_left() {
        let unknown = || Rejection::Unknown("a".to_owned());
        for (part, rejection, expected) in [
            ((5, 0), unknown(), "[], send [0, 1] 0, send [2, 3, 4] 0"),
            ((1, 4), unknown(), "[], retry [0] 5a"),
            (
                (5, 0),
                Rejection::From {
                    offset: 2,
                    reason: "a".to_owned(),
                },
                "[0, 1], retry [2] 1a, send [3, 4] 0",
            ),
            (
                (5, 0),
                Rejection::Found(named(&[(4, "a")])),
                "[], send [0, 1, 2, 3] 0, retry [4] 1a",
            ),
            (
                (5, 0),
                Rejection::Only(named(&[(1, "a"), (3, "b")])),
                "[0, 2, 4], retry [1] 1a, send [3] 0",
            ),
            (
                (2, 0),
                Rejection::Only(named(&[(2, "a")])),
                "[], send [0] 0, send [1] 0",
            ),
        ] {
            assert_eq!(next(policy(None, true), part, rejection), expected);
        }
    }

    #[test]
    fn without_halving_the_rest_of_a_batch_stays_together() {
        let next = |part, rejection| next(policy(Some(1), false), part, rejection);
        let reason = || "a".to_owned();
        assert_eq!(
            next(
                (5, 0),
                Rejection::From {
                    offset: 2,
                    reason: reason()
                }
            ),
            "[0, 1], retry [2, 3, 4] 1a"
        );
        assert_eq!(
            next((3, 1), Rejection::Unknown(reason())),
            "[], give up [0, 1, 2] 2a"
        );
        assert_eq!(
            next((2, 0), Rejection::TooLarge(reason())),
            "[], send [0] 0, send [1] 0"
        );
    }

    #[test]
    fn the_good_records_of_a_file_stay_in_one_file() {
        let files = Policy {
            is_final_at_once: true,
            ..policy(Some(3), true)
        };
        assert_eq!(
            next(
                files,
                (4, 0),
                Rejection::Found(named(&[(1, "a"), (2, "b")]))
            ),
            "[], give up [1] 4a, give up [2] 4b, send [0, 3] 0"
        );
    }

    #[test]
    fn a_record_that_has_waited_for_another_one_gets_no_more_pauses() {
        let policy = Policy {
            waited_age: Some(age(&3)),
            ..policy(Some(3), true)
        };
        let bad = named(&[(1, "a"), (3, "b"), (5, "c"), (6, "d")]);
        assert_eq!(
            next(policy, (8, 0), Rejection::Found(bad)),
            "[], give up [1] 4a, give up [3] 4b, send [0, 2, 4] 0, retry [5] 1c, send [6, 7] 0"
        );
    }

    #[test]
    fn an_old_record_is_given_up() {
        let mut policy = policy(None, true);
        policy.retry.age_max = Some(Duration::from_mins(1));
        let [young, old] = [60, 61].map(Duration::from_secs);
        assert!(!policy.is_expired(1, young));
        assert!(policy.is_expired(1, old));
        assert!(!policy.is_expired(0, old));
        policy.expires_unsent = true;
        assert!(policy.is_expired(0, old));
    }

    proptest! {
        /// Whatever the target rejects, each good record is sent successfully and each bad one is dead-lettered, in order.
        #[test]
        fn exactly_the_bad_records_are_given_up(bad in prop::collection::vec(any::<bool>(), 1..60), form in 0..3) {
            let mut steps = vec![Step::Send(Part::new((0..bad.len()).collect()))];
            let (mut sent, mut given_up) = (Vec::new(), Vec::new());
            while let Some(step) = steps.pop() {
                match step {
                    Step::DeadLetter(part, _) => given_up.extend(part.records),
                    Step::Send(part) | Step::Retry(part) => match part.records.iter().position(|it| bad[*it]) {
                        None => sent.extend(part.records),
                        Some(offset) => {
                            let rejection = match form {
                                0 => Rejection::Unknown(String::new()),
                                1 => Rejection::Found(named(&[(offset, "")])),
                                _ => Rejection::From { offset, reason: String::new() },
                            };
                            let remainder = policy(Some(2), true).after_rejection(part, rejection, &age);
                            sent.extend(remainder.delivered);
                            steps.extend(remainder.steps.into_iter().rev());
                        }
                    },
                }
            }
            let expected = |is_bad: bool| (0..bad.len()).filter(|index| bad[*index] == is_bad).collect::<Vec<_>>();
            prop_assert_eq!(sent, expected(false));
            prop_assert_eq!(given_up, expected(true));
        }
    }
}
