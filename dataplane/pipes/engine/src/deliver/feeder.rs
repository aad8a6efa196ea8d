//! Hands the user records of one shard to one lane. Holds back those that the target could never take.

use std::sync::Arc;

use anabranch_pipes_records::{Batch, Checkpoint, PlannedFiles, UserRecord};
use anabranch_wire::Text;
use tokio_util::sync::CancellationToken;

use crate::dead_letters::Stage;
use crate::deliver::holder::{Checked, Fault, Holder};
use crate::deliver::queue::{Sender, Signal};
use crate::model::intake::Decoded;
use crate::run::Run;
use crate::tasks::Stop;

#[derive(Debug)]
pub(crate) struct Feeder {
    pub(crate) run: Arc<Run>,
    pub(crate) shard: Text,
    pub(crate) lane: Sender,
    pub(crate) holder: Holder,
    /// An earlier worker has finished the records up to here.
    pub(crate) done: Option<Checkpoint>,
    /// The end of the batch that the earlier worker was sending.
    pub(crate) planned_end: Option<Checkpoint>,
    /// Cancelled when that batch is finished, if it is one for all shards.
    pub(crate) plan_done: Option<CancellationToken>,
    pub(crate) planned_files: Option<PlannedFiles>,
    pub(crate) dropped: DroppedParts,
}

/// How many parts of the last transformed record the transformation has dropped.
#[derive(Debug, Default)]
pub(crate) struct DroppedParts {
    sequence_number: Text,
    count: u32,
}

impl Feeder {
    /// Checks the records, and queues those that pass. The records behind a rejected one wait until it passes or is dead-lettered.
    pub(crate) async fn feed(&mut self, records: Vec<Decoded>) -> Result<(), Stop> {
        let mut checked = Vec::with_capacity(records.len());
        for Decoded { mut record, error } in records {
            if self.done.as_ref().is_some_and(|done| done.covers(&record)) {
                self.run.journal.ledger().replace(&record, 0);
                continue;
            }
            self.done = None;

            let is_planned = self
                .planned_end
                .as_ref()
                .is_some_and(|end| end.covers(&record));
            if !is_planned && (self.planned_end.is_some() || self.plan_done.is_some()) {
                self.holder
                    .hand_over(&self.lane, std::mem::take(&mut checked))
                    .await?;
                self.pass().await?;
                self.wait_for_plan().await?;
            }

            let stage = Stage {
                is_decoded: error.is_none(),
                ..self.run.stage_at_target()
            };
            let error = error.or_else(|| self.run.outputs.target.check(&mut record).err());
            if error.is_some()
                && (record.is_blank() || (is_planned && self.has_file(&record).await?))
            {
                self.run.journal.ledger().replace(&record, 0);
                continue;
            }
            let fault = error.map(|error| Fault {
                reason: error.into(),
                stage,
            });
            checked.push(Checked { record, fault });
        }
        self.holder.hand_over(&self.lane, checked).await
    }

    /// Corrects [`UserRecord::kept_before`] in the pieces that a transformation has made of `record`.
    pub(crate) fn renumber(&mut self, record: &UserRecord, pieces: &mut [Decoded]) {
        if self.dropped.sequence_number != record.sequence_number {
            self.dropped = DroppedParts {
                sequence_number: record.sequence_number.clone(),
                count: 0,
            };
        }
        self.dropped.count += u32::from(pieces.is_empty());
        for piece in pieces {
            piece.record.kept_before = record.kept_before.saturating_sub(self.dropped.count);
        }
    }

    /// See [`anabranch_pipes_records::Target::has_file`].
    async fn has_file(&self, record: &UserRecord) -> Result<bool, Stop> {
        let Some(files) = &self.planned_files else {
            return Ok(false);
        };
        let run = &self.run;
        let batch = Batch::of_files(&run.source, std::slice::from_ref(record), files);
        run.wait_for_target(|| run.outputs.target.has_file(&batch))
            .await
    }

    pub(crate) async fn signal(&mut self, signal: Signal) -> Result<(), Stop> {
        self.pass().await?;
        if matches!(signal, Signal::End(_)) {
            self.wait_for_plan().await?;
        }
        self.lane.signal(signal)
    }

    /// Tells the lane that the shard has no more records in the batch of the last worker.
    async fn pass(&mut self) -> Result<(), Stop> {
        self.holder.finish().await?;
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
