//! Holds back the records that cannot be decoded or fail the check of the target, and all records behind them.
//!
//! The rejected records of one call share their attempts, their pauses and the write of their dead letters.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::Backoff;
use anabranch_pipes_records::UserRecord;
use futures_util::future::try_join;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::dead_letters::Stage;
use crate::deliver::queue::Sender;
use crate::memory::budget::{Use, memory};
use crate::model::retry::{FailureCondition, Policy, RETRY_BACKOFF, Scope, Step};
use crate::run::undeliverable::Undeliverable;
use crate::run::{Run, record_id, within};
use crate::status::report::Place;
use crate::tasks::Stop;

/// How long the records before a rejected one wait for those behind it, so that they need no batch of their own.
const JOINING_TIME_MAX: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Holder {
    run: Arc<Run>,
    place: Place,
    /// When the pauses of the last record began that has used up its attempts. See [`Policy::waited_age`].
    waited_since: Option<i64>,
    /// Gets the new `waited_since` when the task of [`Self::hand_over`] has succeeded.
    running: Option<oneshot::Receiver<Option<i64>>>,
}

/// A record on its way to a lane.
#[derive(Debug)]
pub(crate) struct Checked {
    pub(crate) record: UserRecord,
    pub(crate) fault: Option<Fault>,
}

/// Why a record is held back.
#[derive(Debug)]
pub(crate) struct Fault {
    pub(crate) reason: String,
    /// Only a decoded record can pass a later check.
    pub(crate) stage: Stage,
}

/// What the rejected records of one call have in common.
struct Attempts {
    backoff: Backoff,
    rejections: u32,
    /// When their first pause began, in milliseconds since 1970.
    pausing_since: Option<i64>,
}

/// Whether an attempt counts against the records that are still rejected.
#[derive(PartialEq, Eq)]
enum Outcome {
    Counted,
    NotCounted,
}

impl Holder {
    pub(crate) fn new(run: &Arc<Run>) -> Self {
        Self {
            run: Arc::clone(run),
            place: run.report.new_place(),
            waited_since: None,
            running: None,
        }
    }

    /// Queues the records in their order. Waits at a rejected record until it passes or is dead-lettered.
    pub(crate) async fn send(
        &mut self,
        lane: &Sender,
        mut records: Vec<Checked>,
    ) -> Result<(), Stop> {
        let run = Arc::clone(&self.run);
        let mut attempts = Attempts {
            backoff: RETRY_BACKOFF,
            rejections: 0,
            pausing_since: None,
        };
        loop {
            let mut passed = take_passed(&run, &mut records);
            let outcome = {
                let mut attempt = pin!(self.attempt(&mut records, &mut attempts));
                if let Ok(outcome) = timeout(JOINING_TIME_MAX, &mut attempt).await {
                    outcome?
                } else {
                    try_join(attempt, lane.send(std::mem::take(&mut passed)))
                        .await?
                        .0
                }
            };
            passed.extend(take_passed(&run, &mut records));
            lane.send(passed).await?;

            let Some(Checked {
                record,
                fault: Some(fault),
            }) = first_rejected(&records)
            else {
                return Ok(());
            };
            if outcome == Outcome::Counted {
                attempts.rejections = attempts.rejections.saturating_add(1);
                attempts
                    .pausing_since
                    .get_or_insert_with(|| run.services.now());
                run.blocked(self.place, record_id(record), &fault.reason);
                run.pause(&mut attempts.backoff).await?;
            }
        }
    }

    /// Checks the rejected records again, and dead-letters those that get no further attempt.
    async fn attempt(
        &mut self,
        records: &mut Vec<Checked>,
        attempts: &mut Attempts,
    ) -> Result<Outcome, Stop> {
        let run = Arc::clone(&self.run);
        let Some(first) = first_rejected(records).map(|first| record_id(&first.record)) else {
            return Ok(Outcome::NotCounted);
        };
        let is_skipped = run.report.is_skipped(&first.sequence_number);
        if !is_skipped
            && records.iter().any(Checked::may_pass_later)
            && let Err(error) = within(run.capabilities.timeout, run.outputs.target.refresh()).await
        {
            run.outage_at(self.place, first, &error, &mut attempts.backoff)
                .await?;
            return Ok(Outcome::NotCounted);
        }
        self.check_again(records);

        let skipped = is_skipped.then_some(first.sequence_number.as_str());
        let undeliverable = self.take_undeliverable(records, attempts.rejections, skipped);
        let is_last = run
            .policy()
            .is_exhausted(attempts.rejections.saturating_add(1));
        if is_last && !is_skipped && !undeliverable.is_empty() {
            self.waited_since = attempts.pausing_since.or(self.waited_since);
        }
        run.dead_letter(self.place, undeliverable).await?;
        if first_rejected(records).is_none_or(|next| record_id(&next.record) != first) {
            run.report.clear(self.place);
        }
        if is_skipped {
            attempts.backoff.reset();
            return Ok(Outcome::NotCounted);
        }
        Ok(Outcome::Counted)
    }

    /// Like [`Self::send`], but rejected records are handled in a task of their own, while the caller prepares the next ones. Call
    /// [`Self::finish`] before anything else goes to the lane.
    pub(crate) async fn hand_over(
        &mut self,
        lane: &Sender,
        records: Vec<Checked>,
    ) -> Result<(), Stop> {
        self.finish().await?;
        if first_rejected(&records).is_none() {
            return self.send(lane, records).await;
        }
        let run = Arc::clone(&self.run);
        let bytes = records.iter().map(|checked| memory(&checked.record)).sum();
        let held = run.budget.share(&run.source.pipe).hold(Use::Records, bytes);
        let lane = lane.clone();
        let mut holder = Self {
            run: Arc::clone(&run),
            running: None,
            ..*self
        };
        let (done, running) = oneshot::channel();
        self.running = Some(running);
        self.run.tasks.spawn(async move {
            run.tasks
                .unless_stopped(holder.send(&lane, records))
                .await??;
            drop(held);
            done.send(holder.waited_since).unwrap_or_default();
            Ok(())
        });
        Ok(())
    }

    /// Waits until the records of the last [`Self::hand_over`] are queued or dead-lettered.
    pub(crate) async fn finish(&mut self) -> Result<(), Stop> {
        if let Some(running) = self.running.take() {
            self.waited_since = running.await.map_err(|_| Stop::Stopped)?;
        }
        Ok(())
    }

    fn check_again(&self, records: &mut [Checked]) {
        for checked in records
            .iter_mut()
            .filter(|checked| checked.may_pass_later())
        {
            let error = self.run.outputs.target.check(&mut checked.record).err();
            checked.fault = checked.fault.take().zip(error).map(|(fault, error)| Fault {
                reason: error.into(),
                ..fault
            });
        }
    }

    /// Counts a rejection of the records, and removes those that get no further attempt. After a skip, removes only that record.
    fn take_undeliverable(
        &self,
        records: &mut Vec<Checked>,
        before: u32,
        skipped: Option<&str>,
    ) -> Vec<Undeliverable> {
        let run = &self.run;
        let policy = Policy {
            waited_age: self.waited_since.map(|time| run.elapsed_since(time)),
            ..run.policy()
        };
        let mut undeliverable = Vec::new();
        records.retain(|Checked { record, fault }| {
            let is_judged = skipped.is_none_or(|number| record.sequence_number.as_str() == number);
            let Some(Fault { reason, stage }) = fault.as_ref().filter(|_| is_judged) else {
                return true;
            };
            let age = |record: &UserRecord| run.age(record);
            let step =
                policy.judge_named(record.clone(), before, reason.clone(), Scope::Request, &age);
            let (part, condition) = match step {
                Step::DeadLetter(part, condition) => (part, condition),
                Step::Retry(part) if skipped.is_some() => {
                    (part, FailureCondition::RetryAttemptsExhausted)
                }
                _ => return true,
            };
            undeliverable.push(Undeliverable {
                part,
                condition,
                stage: *stage,
            });
            false
        });
        undeliverable
    }
}

impl Checked {
    fn may_pass_later(&self) -> bool {
        self.fault
            .as_ref()
            .is_some_and(|fault| fault.stage.is_decoded)
    }
}

/// Removes the records before the first rejected one, unless their batch would store a checkpoint inside its record.
fn take_passed(run: &Run, records: &mut Vec<Checked>) -> Vec<UserRecord> {
    let count = match records.iter().position(|checked| checked.fault.is_some()) {
        Some(first) if run.stores_ends() => {
            let rejected = &records[first].record;
            records[..first].partition_point(|earlier| !earlier.record.is_followed_by(rejected))
        }
        first => first.unwrap_or(records.len()),
    };
    records
        .drain(..count)
        .map(|checked| checked.record)
        .collect()
}

fn first_rejected(records: &[Checked]) -> Option<&Checked> {
    records.iter().find(|checked| checked.fault.is_some())
}
