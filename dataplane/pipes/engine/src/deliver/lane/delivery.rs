//! Takes one batch through its attempts, until each record is delivered or dead-lettered.
//!
//! The type of an error alone decides. A rejection counts against its records, and any other error makes the lane wait. The only
//! exception is in [`Delivery::after_unexplained`].
//!
//! **Invariant:** the target gets only undelivered records, in their order.

use std::sync::Arc;

use anabranch_domain::Backoff;
use anabranch_pipes_records::{Confirmation, DeliveryError, Rejection, UserRecord};
use tokio::time::Instant;

use super::{Lane, Output};
use crate::model::retry::{FailureCondition, Part, RETRY_BACKOFF, Step, halves};
use crate::run::Run;
use crate::run::undeliverable::Undeliverable;
use crate::tasks::Stop;

pub(super) struct Delivery<'a> {
    run: Arc<Run>,
    lane: &'a mut Lane,
    /// A stack: the next step is the last element.
    steps: Vec<Step<UserRecord>>,
    backoff: Backoff,
    /// False once the target has taken records behind a rejected one.
    is_in_order: bool,
    /// Whether a part is bisected whatever its error is. A skip sets this for the rest of the batch.
    is_bisecting: bool,
    /// Records whose dead letters are not written yet.
    undeliverable: Vec<Undeliverable>,
    /// When the first pause of the part began that is being retried, in milliseconds since 1970.
    pausing_since: Option<i64>,
}

impl<'a> Delivery<'a> {
    pub(super) fn new(lane: &'a mut Lane, steps: Vec<Step<UserRecord>>) -> Self {
        Self {
            run: Arc::clone(&lane.run),
            lane,
            steps,
            backoff: RETRY_BACKOFF,
            is_in_order: true,
            is_bisecting: false,
            undeliverable: Vec::new(),
            pausing_since: None,
        }
    }

    pub(super) async fn run(mut self) -> Result<(), Stop> {
        while let Some(step) = self.steps.pop() {
            let mut part = match step {
                Step::DeadLetter(part, condition) => {
                    self.collect_letter(part, condition).await?;
                    continue;
                }
                _ if self.run.tasks.stop.is_cancelled() => {
                    self.write_letters().await?;
                    return Err(Stop::Stopped);
                }
                Step::Send(part) => self.within_limit(part),
                Step::Retry(part) => {
                    self.write_letters().await?;
                    if part.verdict.rejections == 1 {
                        self.pausing_since = Some(self.run.services.now());
                    }
                    let record = self.lane.first_of(&part);
                    self.run
                        .blocked(self.lane.place, record, &part.verdict.reason);
                    self.run.pause(&mut self.backoff).await?;
                    part
                }
            };
            match self.abandoned(&mut part) {
                Some(abandoned) => {
                    self.send_next(part);
                    self.steps.push(abandoned);
                }
                None => self.send(part).await?,
            }
        }
        self.write_letters().await
    }

    /// Whether a request that may have taken effect can be repeated in other bounds. Files and HTTP endpoints know it only as a whole.
    fn may_divide(&self) -> bool {
        let confirmation = self.run.capabilities.confirmation;
        matches!(self.lane.output, Output::Transform(..))
            || matches!(
                confirmation,
                Confirmation::Response | Confirmation::Checkpoint
            )
    }

    /// Leaves the records beyond the limit of the lane to the next step.
    fn within_limit(&mut self, mut part: Part<UserRecord>) -> Part<UserRecord> {
        let limit = self.lane.part_limit.records_max();
        if part.records.len() <= limit {
            return part;
        }
        let first = part.take_first(limit);
        self.send_next(part);
        first
    }

    fn send_next(&mut self, part: Part<UserRecord>) {
        if !part.records.is_empty() {
            self.steps.push(Step::Send(part));
        }
    }

    fn is_skipped(&self, part: &Part<UserRecord>) -> bool {
        let first = self.lane.first_of(part);
        self.run.report.is_skipped(&first.sequence_number)
    }

    /// Takes the first records of `part` if they are too old, or if a user has skipped the first one.
    fn abandoned(&self, part: &mut Part<UserRecord>) -> Option<Step<UserRecord>> {
        let rejections = part.verdict.rejections;
        if rejections > 0 && !part.records.is_empty() && self.is_skipped(part) {
            return Some(exhausted(part.take_first(1)));
        }

        let policy = self.lane.policy();
        let is_old = |record: &&UserRecord| policy.is_expired(rejections, self.run.age(record));
        let old = part.records.iter().take_while(is_old).count();
        (old > 0).then(|| {
            let mut old = part.take_first(old);
            if rejections == 0 {
                "the record is older than retry.maxAge".clone_into(&mut old.verdict.reason);
            }
            Step::DeadLetter(old, FailureCondition::RecordAgeExceeded)
        })
    }

    /// Collects dead letters, and writes them before the next attempt. If the target stores nothing that would pass them, they wait
    /// for the next pause or the end of the batch.
    async fn collect_letter(
        &mut self,
        part: Part<UserRecord>,
        condition: FailureCondition,
    ) -> Result<(), Stop> {
        let pausing_since = self.pausing_since.take();
        if self.lane.policy().is_exhausted(part.verdict.rejections) {
            self.lane.waited_since = pausing_since.or(self.lane.waited_since);
        }
        let stage = self.lane.stage();
        self.undeliverable.push(Undeliverable {
            part,
            condition,
            stage,
        });
        self.backoff.reset();

        let may_wait = matches!(self.lane.output, Output::Target)
            && self.run.capabilities.confirmation == Confirmation::Response
            && self.run.outputs.dead_letters.is_some()
            && !self.run.calls_function();
        match self.steps.last() {
            Some(Step::DeadLetter(..)) => {}
            Some(Step::Send(_)) if may_wait => self.is_in_order = false,
            _ => self.write_letters().await?,
        }
        Ok(())
    }

    async fn write_letters(&mut self) -> Result<(), Stop> {
        let undeliverable = std::mem::take(&mut self.undeliverable);
        let lasts = undeliverable.iter().filter_map(|it| it.part.records.last());
        let lasts: Vec<UserRecord> = lasts.filter(|_| self.is_in_order).cloned().collect();
        self.run.dead_letter(self.lane.place, undeliverable).await?;
        for last in &lasts {
            self.lane.pass(last, &self.steps);
        }
        Ok(())
    }

    /// Makes one attempt, and plans the steps that follow from its answer.
    async fn send(&mut self, mut part: Part<UserRecord>) -> Result<(), Stop> {
        self.lane.end_at_record(&mut part.records);
        let sent = Instant::now();
        let Err(error) = self.lane.call(&mut part).await? else {
            self.pausing_since = None;
            self.lane
                .part_limit
                .passed(part.records.len(), sent.elapsed());
            self.lane.delivered(&part.records, self.is_in_order, sent);
            self.lane.close_plan();
            self.run.report.clear(self.lane.place);
            self.backoff.reset();
            return Ok(());
        };

        let confirmed = error.confirmed().min(part.records.len().saturating_sub(1));
        if confirmed > 0 {
            let taken = part.take_first(confirmed);
            self.lane.delivered(&taken.records, self.is_in_order, sent);
            part = Part::new(part.records);
            self.backoff.reset();
        }
        let failed_before = part.verdict.failed_at.replace(Instant::now());
        // An outage does not replace the reason of a rejection.
        if part.verdict.rejections == 0 || matches!(error, DeliveryError::Held { .. }) {
            part.verdict.reason = error.to_string();
        }
        match error {
            DeliveryError::Record(rejection) => self.after_rejection(part, rejection, sent),
            DeliveryError::Superseded | DeliveryError::Gone(_) => self.wait(part, &error).await?,
            _ if self.is_skipped(&part) => self.skip_first(part),
            DeliveryError::Held { .. } => self.steps.push(Step::Retry(part)),
            DeliveryError::Unexplained { is_located, .. } => {
                if is_located {
                    let later = part.records.split_off(part.records.len().min(1));
                    self.send_next(Part::new(later));
                }
                self.after_unexplained(part, &error, failed_before).await?;
            }
            DeliveryError::Timeout(_) if self.may_divide() => {
                self.lane
                    .part_limit
                    .timed_out(part.records.len(), sent.elapsed());
                self.wait(part, &error).await?;
            }
            _ => self.wait(part, &error).await?,
        }
        Ok(())
    }

    fn after_rejection(&mut self, part: Part<UserRecord>, rejection: Rejection, sent: Instant) {
        self.is_in_order &= !matches!(rejection, Rejection::Only(_));
        let age = |record: &UserRecord| self.run.age(record);
        let remainder = self.lane.policy().after_rejection(part, rejection, &age);
        self.lane
            .delivered(&remainder.delivered, self.is_in_order, sent);

        let sends = remainder
            .steps
            .iter()
            .filter(|step| !matches!(step, Step::DeadLetter(..)));
        if sends.count() > 1 {
            // Each part gets files with a name of its own.
            self.lane.files = None;
        }
        self.steps.extend(remainder.steps.into_iter().rev());
    }

    /// Narrows an error of unknown cause down to one record, and waits. With `onFailure`, the error counts as a rejection if the pipe
    /// has delivered other records since the part `failed_before`.
    async fn after_unexplained(
        &mut self,
        part: Part<UserRecord>,
        error: &DeliveryError,
        failed_before: Option<Instant>,
    ) -> Result<(), Stop> {
        // An endpoint that drops repeated requests may have taken this one, and would not know its halves.
        let keeps_bounds = self.run.capabilities.confirmation == Confirmation::SameBatch;
        if part.records.len() > 1 && !keeps_bounds {
            self.steps.extend(halves(part.records).into_iter().rev());
            return Ok(());
        }

        let counts = self.run.outputs.dead_letters.is_some()
            && self.lane.policy().has_limit()
            && failed_before.is_some_and(|time| self.run.report.has_delivered_since(time));
        if !counts {
            return self.wait(part, error).await;
        }
        if part.records.len() > 1 {
            self.backoff.reset();
        }
        self.after_rejection(part, Rejection::Unknown(error.to_string()), Instant::now());
        Ok(())
    }

    /// Skips the first record of a part that has failed without a rejection.
    fn skip_first(&mut self, mut part: Part<UserRecord>) {
        if part.records.is_empty() {
            // The next call discards the window.
            part.verdict.rejections += 1;
            self.steps.push(Step::Retry(part));
            return;
        }
        // Any record of the part can be the cause, so the first one gets an attempt of its own, and bisecting shows the right one.
        // Files must keep their name, and so their records, because some of them may exist.
        let is_final = part.records.len() == 1 || self.lane.writes_files();
        self.is_bisecting |= !is_final;
        let first = part.take_first(1);
        self.send_next(part);
        self.steps.push(if is_final {
            exhausted(first)
        } else {
            Step::Send(first)
        });
    }

    /// Reports an error that is not known to be about a record, and plans the next attempt after a pause.
    async fn wait(&mut self, part: Part<UserRecord>, error: &DeliveryError) -> Result<(), Stop> {
        self.write_letters().await?;
        let record = self.lane.first_of(&part);
        self.run
            .outage_at(self.lane.place, record, error, &mut self.backoff)
            .await?;
        if self.is_bisecting && part.records.len() > 1 {
            self.steps.extend(halves(part.records).into_iter().rev());
        } else {
            self.steps.push(Step::Send(part));
        }
        Ok(())
    }
}

fn exhausted(part: Part<UserRecord>) -> Step<UserRecord> {
    Step::DeadLetter(part, FailureCondition::RetryAttemptsExhausted)
}
