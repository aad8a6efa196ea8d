//! Finds out whether a failing record is at fault, by the rule of [`crate::flow::blame`].
//!
//! The deliveries of other lanes are evidence that costs nothing. Without them, the lane makes [trials](super::trial) of the records
//! behind the failing one. A trial is a dry run if the target has one. Otherwise it is a delivery, which happens only when the failing
//! record has used up its retries.
//!
//! If no later record may be tried after a rejection, the lane [repeats](super::repeat) its last delivery. If it has none either,
//! the record waits for other evidence or for a skip.

use std::collections::HashSet;
use std::sync::Arc;

use anabranch_domain::Backoff;
use anabranch_pipes_records::{DeliveryError, Rejection, RunKind, UserRecord};
use tokio::time::Instant;

use super::trial::{self, Identity, Suspects, Trial, WaitingKeys};
use super::{Inbox, Lane};
use crate::flow::blame::{Blame, Threshold, undecided};
use crate::flow::retry::{Part, RETRY_BACKOFF, Step};
use crate::pipe::tasks::Stop;

/// The trials of the first round. Each later round also tries as many records as all rounds before it.
const TRIALS_MIN: usize = 16;

/// Whether the error of `part` needs evidence before its records may be dead-lettered or discarded.
pub(super) fn is_needed(lane: &Lane, part: &Part<UserRecord>) -> bool {
    let run = &lane.run;
    let Some(record) = part.records.first() else {
        return false;
    };
    let is_in_doubt = match part.verdict.blame {
        // The target's word is enough for a dead letter, which can be replayed.
        Blame::Alleged => run.outputs.dead_letters.is_none(),
        Blame::Unexplained => true,
        Blame::Proven => false,
    };
    is_in_doubt
        && part.verdict.rejections > 0
        && Trial::of(lane).is_some()
        && !run.report.is_skipped(&record.sequence_number)
        && !lane.policy().is_expired(0, run.age(record))
}

/// How an inquiry has ended.
pub(super) enum Finding {
    Delivered,
    /// A function has taken the first records of a batch that is not bisected.
    DeliveredInPart(Rejection),
    /// The record is at fault, or needs no evidence any more.
    Rejected,
}

/// The search for evidence about one record, or about a batch that is not bisected.
pub(super) struct Inquiry<'a> {
    lane: &'a mut Lane,
    inbox: &'a mut Inbox,
    /// The rest of the batch. The next step is the last element.
    steps: &'a [Step<UserRecord>],
    /// The later records that have failed their trial.
    failed: HashSet<Identity>,
    backoff: Backoff,
}

impl<'a> Inquiry<'a> {
    pub(super) fn new(
        lane: &'a mut Lane,
        inbox: &'a mut Inbox,
        steps: &'a [Step<UserRecord>],
    ) -> Self {
        Self {
            lane,
            inbox,
            steps,
            failed: HashSet::new(),
            backoff: RETRY_BACKOFF,
        }
    }

    /// Sends `part` until it is delivered or [`is_needed`] is false.
    pub(super) async fn run(mut self, part: &mut Part<UserRecord>) -> Result<Finding, Stop> {
        let run = Arc::clone(&self.lane.run);
        let mut first_failure = None;
        // The failures since the start, or since another record got through.
        let mut failures = 0;
        let mut has_evidence = false;

        while is_needed(self.lane, part) {
            let Err(error) = self.lane.call(part).await? else {
                return Ok(Finding::Delivered);
            };
            part.verdict.reason = error.to_string();
            part.verdict.blame = match error {
                DeliveryError::Record(rejection @ Rejection::From { offset: 1.., .. }) => {
                    return Ok(Finding::DeliveredInPart(rejection));
                }
                DeliveryError::Record(_) => Blame::Alleged,
                DeliveryError::Unexplained { .. } => Blame::Unexplained,
                _ => {
                    first_failure = None;
                    failures = 0;
                    has_evidence = false;
                    self.wait(part, &error).await?;
                    continue;
                }
            };

            failures += 1;
            let since = *first_failure.get_or_insert_with(Instant::now);
            let threshold = self.threshold(part);
            if has_evidence && failures >= threshold.after {
                part.verdict.blame = Blame::Proven;
            } else if !has_evidence
                && failures >= threshold.before
                && run
                    .tasks
                    .unless_stopped(self.others_pass(part, since))
                    .await?
            {
                has_evidence = true;
                failures = 0;
                self.backoff.reset();
            } else {
                self.wait(part, &error).await?;
            }
        }
        Ok(Finding::Rejected)
    }

    fn threshold(&self, part: &Part<UserRecord>) -> Threshold {
        match (part.verdict.blame, Trial::of(self.lane)) {
            (Blame::Unexplained, Some(Trial::Delivery)) => Threshold::SPORADIC,
            _ => Threshold::REPEATABLE,
        }
    }

    async fn wait(&mut self, part: &Part<UserRecord>, error: &DeliveryError) -> Result<(), Stop> {
        let Lane { run, place, .. } = &*self.lane;
        let record = self.lane.first_of(part);
        if !matches!(error, DeliveryError::Record(_)) {
            return run
                .outage_at(*place, record, error, &mut self.backoff)
                .await;
        }
        let reason = undecided(&part.verdict.reason, &record.sequence_number);
        run.blocked(*place, record, &reason);
        run.pause(&mut self.backoff).await
    }

    /// Whether another record has got through since the one of `part` first failed.
    async fn others_pass(&mut self, part: &Part<UserRecord>, since: Instant) -> bool {
        let run = Arc::clone(&self.lane.run);
        // A replay may have only bad records. They become dead letters again, so a wrong verdict loses nothing.
        if run.kind == RunKind::Replay {
            return true;
        }
        let is_sporadic = self.threshold(part) == Threshold::SPORADIC;
        if is_sporadic && self.lane.evidence().is_flaky(Instant::now()) {
            return false;
        }

        let target = &run.outputs.target;
        let blame = part.verdict.blame;
        let destination = target.destination(&part.records[0]);
        let is_suspect = self.lane.suspects.as_ref().is_some_and(|suspects| {
            suspects.records.contains(&Identity::of(&part.records[0]))
                && blame.is_comparable(destination, &suspects.passed)
        });
        let evidence = self.lane.evidence();
        if (is_suspect && !is_sporadic) || evidence.has_success_after(since, blame, destination) {
            return true;
        }

        // A target that may be overloaded gets few trials.
        let count = if is_sporadic {
            2
        } else {
            TRIALS_MIN + self.failed.len()
        };
        let is_comparable =
            |other: &UserRecord| blame.is_comparable(destination, target.destination(other));
        let mut trials = self.next_trials(part, count, is_comparable);
        for record in &mut trials {
            let sent = Instant::now();
            match trial::send(self.lane, std::slice::from_mut(record)).await {
                Ok(()) => {
                    self.note_passed(record, sent);
                    return true;
                }
                Err(
                    DeliveryError::Record(_)
                    | DeliveryError::Unexplained { .. }
                    | DeliveryError::Held { .. },
                ) => {
                    self.failed.insert(Identity::of(record));
                }
                Err(_) => return false,
            }
        }

        // An error that does not name the record needs better evidence than a repeat.
        blame == Blame::Alleged && self.repeat_passes(&trials).await
    }

    /// Whether a repeat of the last delivery passes, and counts as evidence. `failed` are the trials of this round.
    async fn repeat_passes(&self, failed: &[UserRecord]) -> bool {
        let Some(last) = &self.lane.last_delivery else {
            return false;
        };
        if !self.lane.ahead.is_empty() {
            // The target has taken a newer record than the failing one, so the repeat only has to show that it still works.
            return last.passes_again(self.lane).await;
        }
        // A target may confirm a repeat only because it knows it. The failure of another new record weighs more.
        let evidence = self.lane.evidence();
        failed.is_empty()
            && evidence.is_repeat_due(Instant::now())
            && last.passes_again(self.lane).await
            && evidence.count_repeat(Instant::now())
    }

    /// The undelivered records behind the failing ones, in their order.
    fn later(&self) -> impl Iterator<Item = &UserRecord> {
        let steps = self.steps.iter().rev();
        steps
            .flat_map(|step| &step.part().records)
            .chain(self.inbox.batcher.waiting())
            .filter(|record| !self.lane.ahead.contains(&Identity::of(record)))
    }

    /// Up to `count` later records that may be tried, and have not failed a trial. The first that may be tried is always among them,
    /// because it shows when the target is repaired.
    fn next_trials(
        &mut self,
        part: &Part<UserRecord>,
        count: usize,
        is_comparable: impl Fn(&UserRecord) -> bool,
    ) -> Vec<UserRecord> {
        let keeps_order = trial::has_effect(self.lane);
        // Many records can share a key, so only the memory limits the search for other keys.
        let wanted = if keeps_order {
            usize::MAX
        } else {
            self.failed.len() + count
        };
        self.inbox.read_ahead(wanted, &is_comparable);

        let target = &self.lane.run.outputs.target;
        let mut waiting = WaitingKeys::default();
        for record in &part.records {
            waiting.add(record, target.order_key(record));
        }
        self.later()
            .filter(|&record| !keeps_order || waiting.add(record, target.order_key(record)))
            .filter(|record| is_comparable(record))
            .enumerate()
            .filter(|(offset, record)| *offset == 0 || !self.failed.contains(&Identity::of(record)))
            .take(count)
            .map(|(_, record)| record.clone())
            .collect()
    }

    /// Notes that `record` has passed a trial that began at `sent`.
    fn note_passed(&mut self, record: &UserRecord, sent: Instant) {
        let passed = Identity::of(record);
        let before = self.later().map(Identity::of);
        let records = before
            .take_while(|earlier| *earlier != passed)
            .filter(|earlier| self.failed.contains(earlier))
            .collect();
        let destination = self.lane.run.outputs.target.destination(record);
        self.lane.suspects = Some(Suspects {
            records,
            passed: destination.to_owned(),
        });
        if Trial::of(self.lane) == Some(Trial::Delivery) {
            self.lane.ahead.insert(passed);
            self.lane.note_success(std::slice::from_ref(record), sent);
        }
    }
}
