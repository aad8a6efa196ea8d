//! Hands the user records of one shard to one lane. Holds back those that the target could never take.

use std::sync::Arc;

use anabranch_wire::Text;
use tokio_util::sync::CancellationToken;

use super::intake::Decoded;
use super::queue::{Sender, Signal};
use super::run::{Run, Stop, within};
use crate::batch::{Batch, Checkpoint, PlannedFiles, UserRecord};
use crate::dead_letters::Stage;
use crate::report::Place;
use crate::retry::{Backoff, GiveUpReason, Part};

#[derive(Debug)]
pub(super) struct Feeder {
    pub(super) run: Arc<Run>,
    pub(super) shard: Text,
    pub(super) place: Place,
    pub(super) lane: Sender,
    /// An earlier worker has finished the records up to here.
    pub(super) done: Option<Checkpoint>,
    /// The end of the batch that it was sending.
    pub(super) planned_end: Option<Checkpoint>,
    /// Cancelled when that batch is finished, if it is one for all shards.
    pub(super) plan_done: Option<CancellationToken>,
    pub(super) planned_files: Option<PlannedFiles>,
    /// The last record that was transformed, and how many of its parts the transformation has dropped.
    pub(super) dropped: (Text, u32),
}

impl Feeder {
    pub(super) async fn feed(&mut self, records: Vec<Decoded>) -> Result<(), Stop> {
        let mut checked = Vec::with_capacity(records.len());
        let mut is_refreshed = false;
        for Decoded { mut record, error } in records {
            if self.done.as_ref().is_some_and(|done| done.covers(&record)) {
                self.run.journal.ledger().replace(&record, 0);
                continue;
            }
            self.done = None;
            let is_planned = (self.planned_end.as_ref()).is_some_and(|end| end.covers(&record));
            if !is_planned && (self.planned_end.is_some() || self.plan_done.is_some()) {
                self.lane.send(std::mem::take(&mut checked)).await?;
                self.pass()?;
                self.wait_for_plan().await?;
            }
            if error.is_none() && self.run.outputs.target.check(&mut record).is_ok() {
                checked.push(record);
                continue;
            }
            if record.is_blank() || (is_planned && self.has_file(&record).await?) {
                self.run.journal.ledger().replace(&record, 0);
                continue;
            }
            // Those before it do not wait for it, unless their batch would store a checkpoint inside the record.
            let waits = |it: &UserRecord| self.run.stores_ends() && it.is_followed_by(&record);
            let waiting = checked.split_off(checked.partition_point(|it| !waits(it)));
            self.lane
                .send(std::mem::replace(&mut checked, waiting))
                .await?;
            let rejected = Decoded { record, error };
            let is_fresh = std::mem::replace(&mut is_refreshed, true);
            let stage = self.run.stage_at_target();
            checked.extend(hold(&self.run, self.place, rejected, stage, is_fresh).await?);
        }
        self.lane.send(checked).await
    }

    /// Corrects [`UserRecord::kept_before`] in the pieces that a transformation has made of `record`.
    pub(super) fn renumber(&mut self, record: &UserRecord, pieces: &mut [Decoded]) {
        if self.dropped.0 != record.sequence_number {
            self.dropped = (record.sequence_number.clone(), 0);
        }
        self.dropped.1 += u32::from(pieces.is_empty());
        for piece in pieces {
            piece.record.kept_before = record.kept_before.saturating_sub(self.dropped.1);
        }
    }

    /// See [`crate::targets::Target::has_file`].
    async fn has_file(&self, record: &UserRecord) -> Result<bool, Stop> {
        let (run, Some(files)) = (&self.run, &self.planned_files) else {
            return Ok(false);
        };
        let batch = Batch::of_files(&run.source, std::slice::from_ref(record), files);
        let mut backoff = Backoff::default();
        loop {
            match within(
                run.capabilities.timeout,
                run.outputs.target.has_file(&batch),
            )
            .await
            {
                Ok(has_file) => {
                    run.report.clear(self.place);
                    return Ok(has_file);
                }
                Err(error) => run.outage(self.place, &error, &mut backoff).await?,
            }
        }
    }

    pub(super) async fn signal(&mut self, signal: Signal) -> Result<(), Stop> {
        self.pass()?;
        if matches!(signal, Signal::End(_)) {
            self.wait_for_plan().await?;
        }
        self.lane.signal(signal)
    }

    /// Tells the lane that the shard has no more records in the batch of the last worker.
    fn pass(&mut self) -> Result<(), Stop> {
        match self.planned_end.take() {
            Some(_) => self.lane.signal(Signal::Passed(self.shard.clone())),
            None => Ok(()),
        }
    }

    async fn wait_for_plan(&mut self) -> Result<(), Stop> {
        match self.plan_done.take() {
            Some(done) => self.run.tasks.unless_stopped(done.cancelled()).await,
            None => Ok(()),
        }
    }
}

/// Waits until a rejected record passes the check of the target, or is dead-lettered. `is_fresh`: the target has read its
/// columns since the record was read.
pub(super) async fn hold(
    run: &Run,
    place: Place,
    Decoded { mut record, error }: Decoded,
    stage: Stage,
    mut is_fresh: bool,
) -> Result<Option<UserRecord>, Stop> {
    let target = &run.outputs.target;
    let policy = run.policy();
    let mut part = Part::new(Vec::new());
    let mut backoff = Backoff::default();
    let reason = loop {
        if !std::mem::take(&mut is_fresh)
            && error.is_none()
            && let Err(error) = within(run.capabilities.timeout, target.refresh()).await
        {
            run.outage(place, &error, &mut backoff).await?;
            continue;
        }
        let checked = error.clone().map_or_else(|| target.check(&mut record), Err);
        let Err(reason) = checked else {
            run.report.clear(place);
            return Ok(Some(record));
        };
        let rejections = policy.count_rejection(part.verdict.rejections);
        part.verdict.rejections = rejections;
        part.verdict.reason = reason.into();
        if policy.is_exhausted(rejections) || run.report.is_skipped(&record.sequence_number) {
            break GiveUpReason::RetryAttemptsExhausted;
        }
        if policy.is_expired(rejections, run.age(&record)) {
            break GiveUpReason::RecordAgeExceeded;
        }
        let number = &record.sequence_number;
        run.blocked(place, &record.shard, number, &part.verdict.reason);
        run.pause(&mut backoff).await?;
    };
    part.records.push(record);
    let stage = Stage {
        is_decoded: error.is_none(),
        ..stage
    };
    run.give_up(place, &part, reason, stage).await?;
    Ok(None)
}
