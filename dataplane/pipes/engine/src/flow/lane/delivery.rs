//! Takes one batch through its attempts, until each record is delivered or dead-lettered.

use std::sync::Arc;

use anabranch_domain::Backoff;
use anabranch_pipes_records::{Confirmation, DELETIONS, DeliveryError, Rejection, UserRecord};
use tokio::time::Instant;

use super::inquiry::{self, Finding, Inquiry};
use super::trial::{Identity, Trial};
use super::{Inbox, Lane, Output};
use crate::failed::dead_letters::Stage;
use crate::flow::blame::{Blame, Threshold, undecided};
use crate::flow::misfits;
use crate::flow::retry::{FailureCondition, Part, Policy, RETRY_BACKOFF, Step, halves};
use crate::pipe::run::{Run, within};
use crate::pipe::tasks::Stop;

pub(super) struct Delivery<'a> {
    run: Arc<Run>,
    lane: &'a mut Lane,
    inbox: &'a mut Inbox,
    policy: Policy,
    /// A stack: the next step is the last element.
    steps: Vec<Step<UserRecord>>,
    backoff: Backoff,
    /// False once the target has taken records behind a rejected one.
    is_in_order: bool,
    /// Whether a part is bisected whatever its error is. That goes on for the rest of the batch.
    is_bisecting: bool,
}

impl<'a> Delivery<'a> {
    pub(super) fn new(
        lane: &'a mut Lane,
        inbox: &'a mut Inbox,
        steps: Vec<Step<UserRecord>>,
    ) -> Self {
        Self {
            run: Arc::clone(&lane.run),
            policy: lane.policy(),
            lane,
            inbox,
            steps,
            backoff: RETRY_BACKOFF,
            is_in_order: true,
            is_bisecting: false,
        }
    }

    pub(super) async fn run(mut self) -> Result<(), Stop> {
        while let Some(step) = self.next_step() {
            let mut part = match step {
                Step::DeadLetter(part, condition) if !inquiry::is_needed(self.lane, &part) => {
                    self.dead_letter(&part, condition).await?;
                    continue;
                }
                _ if self.run.tasks.stop.is_cancelled() => return Err(Stop::Stopped),
                Step::DeadLetter(part, _) => {
                    self.inquire(part).await?;
                    continue;
                }
                Step::Send(part) => part,
                Step::Retry(part) => {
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
                None if part.records.iter().any(misfits::is_marked) => {
                    self.judge_misfits(part).await;
                }
                None => self.send(part).await?,
            }
        }
        Ok(())
    }

    /// Takes the next step. A record that a trial has delivered is finished when its turn comes, without another request.
    fn next_step(&mut self) -> Option<Step<UserRecord>> {
        loop {
            let mut step = self.steps.pop()?;
            let records = &mut step.part_mut().records;
            let ahead = &self.lane.ahead;
            if ahead.is_empty() {
                return Some(step);
            }
            let is_ahead = |record: &UserRecord| ahead.contains(&Identity::of(record));
            let Some(offset) = records.iter().position(is_ahead) else {
                return Some(step);
            };

            self.send_next(Part::new(records.split_off(offset.max(1))));
            if offset > 0 {
                return Some(step);
            }
            self.lane.ahead.remove(&Identity::of(&records[0]));
            self.lane.delivered(records, self.is_in_order);
        }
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

        let is_old =
            |record: &&UserRecord| self.policy.is_expired(rejections, self.run.age(record));
        let old = part.records.iter().take_while(is_old).count();
        (old > 0).then(|| {
            let mut old = part.take_first(old);
            if rejections == 0 {
                "the record is older than retry.maxAge".clone_into(&mut old.verdict.reason);
            }
            Step::DeadLetter(old, FailureCondition::RecordAgeExceeded)
        })
    }

    async fn dead_letter(
        &mut self,
        part: &Part<UserRecord>,
        condition: FailureCondition,
    ) -> Result<(), Stop> {
        let stage = match self.lane.output {
            Output::Target => self.run.stage_at_target(),
            Output::Transform(..) => Stage::DECODED,
        };
        self.run
            .dead_letter(self.lane.place, part, condition, stage)
            .await?;
        if self.is_in_order {
            self.lane.pass(&part.records, &self.steps);
        }
        self.backoff.reset();
        Ok(())
    }

    /// Makes one attempt, and plans the steps that follow from its answer.
    async fn send(&mut self, mut part: Part<UserRecord>) -> Result<(), Stop> {
        self.lane.end_at_record(&mut part.records).await?;
        let sent = Instant::now();
        let Err(error) = self.lane.call(&part).await? else {
            self.finish(&part, sent);
            return Ok(());
        };

        let confirmed = error.confirmed().min(part.records.len().saturating_sub(1));
        if confirmed > 0 {
            self.delivered(&part.take_first(confirmed).records, sent);
            self.backoff.reset();
        }
        // An outage does not replace the reason of a rejection.
        if part.verdict.rejections == 0 || matches!(error, DeliveryError::Held { .. }) {
            part.verdict.reason = error.to_string();
        }
        match error {
            DeliveryError::Record(Rejection::Found(found)) if self.run.discards() => {
                // The columns can have changed since the feeder checked the records.
                for rejected in &found {
                    if let Some(record) = part.records.get_mut(rejected.offset) {
                        misfits::mark(record);
                    }
                }
                if misfits::recheck(&self.run, &mut part.records).is_empty() {
                    self.after_rejection(part, Rejection::Found(found), sent);
                } else {
                    self.send_next(part);
                }
            }
            DeliveryError::Record(rejection) => self.after_rejection(part, rejection, sent),
            DeliveryError::Unexplained { .. } if part.verdict.blame == Blame::Proven => {
                self.after_rejection(part, Rejection::Unknown(error.to_string()), sent);
            }
            DeliveryError::Superseded | DeliveryError::Gone(_) => self.wait(part, &error).await?,
            _ if self.is_skipped(&part) => self.skip_first(part),
            DeliveryError::Held { .. } => self.steps.push(Step::Retry(part)),
            DeliveryError::Unexplained { .. } => self.after_unexplained(part, &error).await?,
            _ => self.wait(part, &error).await?,
        }
        Ok(())
    }

    /// Rejects the marked records of `part` if another record fits, and otherwise lets them wait. See [`misfits`].
    async fn judge_misfits(&mut self, mut part: Part<UserRecord>) {
        let run = Arc::clone(&self.run);
        // If the columns cannot be read, the last known ones apply.
        let _ = within(run.capabilities.timeout, run.outputs.target.refresh()).await;
        let others_fit = misfits::sample_fits(&run) || {
            let fits = |record: &UserRecord| misfits::fits(&run, record);
            self.inbox.read_ahead(1, fits);
            let in_steps = self.steps.iter().flat_map(|step| &step.part().records);
            let in_batch = part.records.iter().chain(in_steps);
            in_batch.chain(self.inbox.batcher.waiting()).any(fits)
        };

        let found = misfits::recheck(&run, &mut part.records);
        match found.first() {
            None => {
                misfits::keep_sample(&run, &part.records);
                self.send_next(Part::new(part.records));
            }
            Some(_) if others_fit => {
                self.after_rejection(part, Rejection::Found(found), Instant::now());
            }
            // Deletions need not wait. Files must keep their records.
            Some(first) if first.offset > 0 && !self.lane.writes_files() => {
                self.send_next(Part::new(part.records.split_off(first.offset)));
                self.send_next(Part::new(part.records));
            }
            Some(first) => {
                part.verdict.rejections = self.policy.count_rejection(part.verdict.rejections);
                part.verdict.reason = undecided(&first.reason, &part.records[0].sequence_number);
                self.steps.push(Step::Retry(part));
            }
        }
    }

    /// Notes that the target has taken records in a request that was not sent before `sent`.
    fn delivered(&mut self, records: &[UserRecord], sent: Instant) {
        if records.is_empty() {
            return;
        }
        self.lane.note_success(records, sent);
        // The target has recovered, so an outage may explain the failed trials.
        self.lane.suspects = None;
        self.lane.delivered(records, self.is_in_order);
    }

    /// Notes that the target has taken a whole part.
    fn finish(&mut self, part: &Part<UserRecord>, sent: Instant) {
        if part.verdict.blame == Blame::Unexplained {
            self.lane.evidence().note_recovery(Instant::now());
        }
        self.delivered(&part.records, sent);
        self.lane.close_plan();
        self.run.report.clear(self.lane.place);
        self.backoff.reset();
    }

    fn after_rejection(&mut self, part: Part<UserRecord>, rejection: Rejection, sent: Instant) {
        self.is_in_order &= !matches!(rejection, Rejection::Only(_));
        let is_proven =
            part.verdict.blame == Blame::Proven || matches!(rejection, Rejection::Found(_));
        let mut remainder = self.policy.after_rejection(part, rejection);
        self.delivered(&remainder.delivered, sent);

        // A later record that has passed in the same request is evidence too.
        let is_write =
            |record: &&UserRecord| self.run.outputs.target.destination(record) != DELETIONS;
        let passed = remainder
            .delivered
            .iter()
            .rfind(is_write)
            .map(UserRecord::checkpoint);
        for Part { records, verdict } in remainder.steps.iter_mut().map(Step::part_mut) {
            if let [record] = &records[..]
                && verdict.rejections > 0
                && (is_proven || passed.as_ref().is_some_and(|end| end.covers(record)))
            {
                verdict.blame = Blame::Proven;
            }
        }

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

    /// Narrows the error down to one record, and looks for evidence as soon as that cannot harm the order.
    async fn after_unexplained(
        &mut self,
        mut part: Part<UserRecord>,
        error: &DeliveryError,
    ) -> Result<(), Stop> {
        if part.records.len() > 1 {
            // The endpoint may have taken the request, and would not know its halves as repetitions.
            let repeats = self.run.capabilities.confirmation == Confirmation::SameBatch;
            let persists = self.backoff.failures() >= Threshold::SPORADIC.before;
            self.is_bisecting |= repeats && persists && self.policy.has_limit();
            if repeats && !self.is_bisecting {
                return self.wait(part, error).await;
            }
            self.steps.extend(halves(part.records).into_iter().rev());
            return Ok(());
        }

        let Some(trial) = Trial::of(self.lane) else {
            return self.wait(part, error).await;
        };
        part.verdict.blame = Blame::Unexplained;
        part.verdict.rejections = self.policy.count_rejection(part.verdict.rejections);
        if trial == Trial::DryRun || self.policy.is_exhausted(part.verdict.rejections) {
            self.inquire(part).await
        } else {
            self.wait(part, error).await
        }
    }

    async fn inquire(&mut self, mut part: Part<UserRecord>) -> Result<(), Stop> {
        self.lane.end_at_record(&mut part.records).await?;
        let started = Instant::now();
        let inquiry = Inquiry::new(self.lane, self.inbox, &self.steps);
        let finding = inquiry.run(&mut part).await?;
        match finding {
            Finding::Delivered => self.finish(&part, started),
            Finding::DeliveredInPart(rejection) => self.after_rejection(part, rejection, started),
            Finding::Rejected
                if self.policy.is_exhausted(part.verdict.rejections) && !self.is_skipped(&part) =>
            {
                self.steps.push(exhausted(part));
            }
            Finding::Rejected => self.send_next(part),
        }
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
