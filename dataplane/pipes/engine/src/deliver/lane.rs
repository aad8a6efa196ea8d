//! A lane sends one batch after the other, until each record is delivered or dead-lettered.

mod commit;
mod delivery;
mod judge;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anabranch_crds::desired_pipe::BatchLimits;
use anabranch_pipe_api::pipe_state::RecordId;
use anabranch_pipes_records::{
    Batch, Confirmation, DeliveryError, Origin, PlannedFiles, RejectedRecord, Rejection, RunKind,
    Transform, Transformed, Unit, UserRecord,
};
use anabranch_wire::Text;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use self::commit::{Attempt, commit};
use self::delivery::Delivery;
use self::judge::Judge;
use crate::dead_letters::Stage;
use crate::deliver::batcher::{Batcher, Decision, Limits, Moment, Shape};
use crate::deliver::feeder::Feeder;
use crate::deliver::queue::{Receiver, Signal};
use crate::model::part_limit::PartLimit;
use crate::model::retry::{Part, Policy, Scope, Step};
use crate::run::{Run, record_id, within};
use crate::state::stored::Plan;
use crate::status::report::Place;
use crate::tasks::Stop;

/// The records of one call of a transformation, as in Amazon Data Firehose.
const TRANSFORM_LIMITS: BatchLimits = BatchLimits {
    records_max: 500,
    bytes_max: 3 << 20,
    window: Duration::ZERO,
};

/// How often a worker tries to store its plan while another one writes files.
const PLAN_RETRY_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Lane {
    run: Arc<Run>,
    /// The ID and the key are empty if the lane takes records of all shards.
    shard: ShardHandle,
    /// The number of the lane among those of its shard.
    index: usize,
    place: Place,
    output: Output,
    /// The files that are being written.
    files: Option<PlannedFiles>,
    /// Whether the target has rejected records of the last commit.
    was_rejected: bool,
    /// When the pauses of the last record began that has used up its attempts. See [`Policy::waited_age`].
    waited_since: Option<i64>,
    part_limit: PartLimit,
}

/// What a lane knows of its shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct ShardHandle {
    pub(crate) id: Text,
    /// See [`Batch::shard_key`].
    pub(crate) key: String,
    /// Makes the reader ask the server whether the shard has more records.
    pub(crate) ask: Arc<Notify>,
}

/// Where a lane sends its batches.
#[derive(Debug)]
pub(crate) enum Output {
    Target,
    /// The batches go to a transformation, and its results to the feeder of the next lane.
    Transform(Arc<dyn Transform>, Box<Feeder>),
}

/// The batch that the last worker was sending.
#[derive(Debug)]
pub(crate) struct Unfinished {
    pub(crate) shards: BTreeSet<Text>,
    pub(crate) files: Option<ResumedFiles>,
}

/// The files that the last worker was writing.
#[derive(Clone, Debug)]
pub(crate) struct ResumedFiles {
    pub(crate) plan: Plan,
    /// Cancelled when the files are written, which lets the shards continue.
    pub(crate) done: CancellationToken,
}

impl Shape for Lane {
    fn size(&self, record: &UserRecord) -> usize {
        match &self.output {
            Output::Target => self.run.outputs.target.size(record),
            Output::Transform(transform, _) => transform.size(record),
        }
    }

    fn window_of(&self, record: &UserRecord) -> Option<Range<i64>> {
        self.run.outputs.target.window_of(record)
    }
}

impl Lane {
    pub(crate) fn new(run: &Arc<Run>, shard: ShardHandle, index: usize, output: Output) -> Self {
        Self {
            place: run.report.new_place(),
            run: Arc::clone(run),
            shard,
            index,
            output,
            files: None,
            was_rejected: false,
            waited_since: None,
            part_limit: PartLimit::NONE,
        }
    }

    /// Sends the records of `queue`, until its shard ends or the pipe stops.
    pub(crate) async fn run(
        mut self,
        mut queue: Receiver,
        unfinished: Option<Unfinished>,
    ) -> Result<(), Stop> {
        let (planned, mut files) = match unfinished {
            Some(Unfinished { shards, files }) => (Some(shards), files),
            None => (None, None),
        };
        let mut batcher = Batcher::new(self.limits(), planned);

        while !self.run.tasks.stop.is_cancelled() {
            let moment = Moment {
                now: Instant::now(),
                millis: self.run.services.now(),
                has_more: !queue.is_empty(),
                memory_max: queue.batch_memory_max(),
                open_window: self.run.outputs.target.open_window(&self.shard.key),
            };
            match batcher.decide(&self, &moment) {
                Decision::Send(records) => {
                    self.count_fill(&records);
                    self.process(records).await?;
                    queue.keep(batcher.memory());
                    self.yield_to_other_workers().await?;
                }
                Decision::Resume(records) => {
                    self.resume(records, files.take()).await?;
                    queue.keep(batcher.memory());
                }
                Decision::EndWindow => self.process(Vec::new()).await?,
                Decision::Ask => self.shard.ask.notify_one(),
                Decision::Reached(signal) => {
                    let is_last = matches!(signal, Signal::End(_)) && !self.shard.id.is_empty();
                    self.reached(signal).await?;
                    if is_last {
                        return Ok(());
                    }
                }
                Decision::Wait(until) => {
                    let next = self.run.tasks.unless_stopped(queue.recv());
                    let next = match until {
                        Some(until) => timeout_at(until, next).await.ok(),
                        None => Some(next.await),
                    };
                    if let Some(item) = next {
                        batcher.push(item?.ok_or(Stop::Stopped)?);
                    }
                }
            }
        }
        Err(Stop::Stopped)
    }

    fn limits(&self) -> Limits {
        let (batch, takes) = match &self.output {
            Output::Target => (self.run.pipe().batch, self.run.capabilities),
            Output::Transform(transform, _) => (TRANSFORM_LIMITS, transform.capabilities()),
        };
        Limits {
            batch: BatchLimits {
                records_max: batch.records_max.min(takes.records_max),
                ..batch
            },
            size_max: takes.bytes_max,
            keeps_records: self.run.stores_ends() && self.run.capabilities.unit == Unit::UserRecord,
        }
    }

    async fn reached(&mut self, signal: Signal) -> Result<(), Stop> {
        match (&mut self.output, signal) {
            (Output::Transform(_, feeder), signal) => feeder.signal(signal).await?,
            // The shard's task may have stopped.
            (Output::Target, Signal::End(answer)) => answer.send(()).unwrap_or_default(),
            (Output::Target, _) => {}
        }
        Ok(())
    }

    /// Sends the batch of the last worker again.
    async fn resume(
        &mut self,
        records: Vec<UserRecord>,
        files: Option<ResumedFiles>,
    ) -> Result<(), Stop> {
        self.files = files.as_ref().map(|files| files.plan.files(records.len()));
        if records.is_empty() {
            self.close_plan();
        } else {
            self.process(records).await?;
        }
        if let Some(files) = files {
            files.done.cancel();
        }
        Ok(())
    }

    /// Sends a batch until each record is delivered or dead-lettered. A batch without records ends the open window.
    #[tracing::instrument(name = "batch", skip_all, fields(pipe = self.run.source.pipe, shard = &*self.shard.id, records = records.len()))]
    async fn process(&mut self, records: Vec<UserRecord>) -> Result<(), Stop> {
        let run = Arc::clone(&self.run);
        let needs_function = run.calls_function() || matches!(self.output, Output::Transform(..));
        let _counted = needs_function.then(|| run.report.batch());
        let steps = self.first_steps(records);
        // Only a lane that sends needs the memory of this large future.
        Box::pin(Delivery::new(self, steps).run()).await?;
        self.close_plan();
        Ok(())
    }

    fn policy(&self) -> Policy {
        let policy = match self.output {
            // As in AWS Lambda, each record gets all attempts. A handler also fails while its own dependencies are down.
            Output::Target if self.run.calls_function() => return self.run.policy(),
            Output::Target => self.run.policy(),
            Output::Transform(..) => self.run.transform_policy(),
        };
        Policy {
            waited_age: self.waited_since.map(|time| self.run.elapsed_since(time)),
            ..policy
        }
    }

    fn stage(&self) -> Stage {
        match self.output {
            Output::Target => self.run.stage_at_target(),
            Output::Transform(..) => Stage::DECODED,
        }
    }

    /// Divides a batch into its first parts. A replay can mix records for the function with records that the function has transformed
    /// already, and each part must have only one kind.
    fn first_steps(&self, mut records: Vec<UserRecord>) -> Vec<Step<UserRecord>> {
        let mut steps = Vec::new();
        while matches!(self.output, Output::Transform(..))
            && let Some(kind) = records.last().map(|last| last.is_transformed)
            && let Some(other) = records
                .iter()
                .rposition(|record| record.is_transformed != kind)
        {
            steps.push(Step::Send(Part::new(records.split_off(other + 1))));
        }
        steps.push(Step::Send(Part::new(records)));
        steps
    }

    /// Lets a batch end at a whole record if it can.
    fn end_at_record(&self, records: &mut [UserRecord]) {
        if self.run.stores_ends() && matches!(self.output, Output::Target) {
            self.run.journal.ledger().mark_last(records);
        }
    }

    fn writes_files(&self) -> bool {
        self.run.writes_files() && matches!(self.output, Output::Target)
    }

    /// Reports how full a batch of files is. A file pipe gets more workers only if they would fill their batches.
    fn count_fill(&self, records: &[UserRecord]) {
        if self.writes_files() && self.run.kind == RunKind::Live {
            let limits = self.limits().batch;
            let bytes: usize = records.iter().map(|record| record.data.len()).sum();
            let by_size = bytes * 100 / limits.bytes_max.max(1);
            let by_count = records.len() * 100 / limits.records_max.max(1);
            self.run.report.filled(by_size.max(by_count));
        }
    }

    /// Lets another worker write its files, even if this worker has more to write.
    async fn yield_to_other_workers(&self) -> Result<(), Stop> {
        if self.writes_files() && self.run.journal.is_shared() {
            self.run.journal.flush().await?;
            self.run
                .tasks
                .unless_stopped(sleep(PLAN_RETRY_INTERVAL * 2))
                .await?;
        }
        Ok(())
    }

    /// Keeps dead-lettered records out of the batch that a later worker resumes, which it would bisect in other places.
    fn pass(&self, last: &UserRecord, steps: &[Step<UserRecord>]) {
        if !matches!(self.output, Output::Target) {
            return;
        }

        let next_part = steps.iter().rev().find_map(|step| match step {
            Step::Send(part) | Step::Retry(part) => Some(&part.records[..]),
            Step::DeadLetter(..) => None,
        });
        let next = next_part
            .unwrap_or_default()
            .iter()
            .find(|record| record.shard == last.shard);
        if next.is_none_or(|next| !last.checkpoint().covers(next)) {
            self.run.journal.ledger().passed(self.index, last);
        }
    }

    /// The record that the status shows while `part` waits, and that a user can skip.
    fn first_of(&self, part: &Part<UserRecord>) -> RecordId {
        let end_of_window = || RecordId {
            shard_id: self.shard.id.to_string(),
            sequence_number: self.window_name(),
        };
        part.records.first().map_or_else(end_of_window, record_id)
    }

    /// Stands for the end of the open window in the status and in `anabranch pipe skip`.
    fn window_name(&self) -> String {
        let window = self.run.outputs.target.open_window(&self.shard.key);
        let end = window.map_or(0, |window| window.end / 1000);
        format!("(end of a window, {end})")
    }

    /// Makes one attempt. The outer error ends the lane, and the inner error is the answer of the target. Removes the records from
    /// `part` that a commit has dead-lettered.
    async fn call(
        &mut self,
        part: &mut Part<UserRecord>,
    ) -> Result<Result<(), DeliveryError>, Stop> {
        let records = &part.records[..];
        if matches!(self.output, Output::Target) {
            if let Err(error) = self.find_earlier_files(records).await {
                return Ok(Err(error));
            }
            self.store_plan(records).await?;
        }
        self.run.wait_for_other_site(records).await?;
        self.run.check_purge().await?;

        let files = self.files.clone().unwrap_or_default();
        let run = Arc::clone(&self.run);
        let shard = self.shard.clone();
        let batch = Batch {
            shard: &shard.id,
            shard_key: &shard.key,
            run_kind: run.kind,
            ..Batch::of_files(&run.source, records, &files)
        };
        let judge = Judge {
            run: &run,
            policy: self.policy(),
            place: self.place,
            stage: self.stage(),
        };
        if let Output::Transform(transform, feeder) = &mut self.output {
            return transform_batch(&**transform, feeder, &batch, &judge).await;
        }

        let target = &run.outputs.target;
        let limit = run.capabilities.timeout;
        let is_rejected_end = records.is_empty() && part.verdict.rejections > 0;
        if is_rejected_end && run.report.is_skipped(&self.window_name()) {
            return Ok(within(limit, target.discard_window(&shard.key)).await);
        }
        if run.capabilities.confirmation == Confirmation::Checkpoint {
            let Attempt { answer, kept } = commit(&judge, &batch, self.was_rejected).await?;
            self.was_rejected = kept.is_some() || matches!(answer, Err(DeliveryError::Record(_)));
            if let Some(kept) = kept {
                part.records = kept;
            }
            return Ok(answer);
        }
        Ok(run
            .reporting_delay(within(limit, target.send(&batch)))
            .await)
    }

    /// If the files were planned with another layout, checks that the target can tell which records it has.
    async fn find_earlier_files(&self, records: &[UserRecord]) -> Result<(), DeliveryError> {
        let run = &self.run;
        let target = &self.run.outputs.target;
        let is_changed = |files: &&PlannedFiles| {
            files
                .layouts
                .last()
                .is_some_and(|layout| Some(layout) != target.layout().as_ref())
        };
        let Some(files) = self.files.as_ref().filter(is_changed) else {
            return Ok(());
        };
        let batch = Batch::of_files(&run.source, records, files);
        within(run.capabilities.timeout, target.find_earlier_files(&batch)).await
    }

    /// Stores which records the target is about to get, if a later worker has to send exactly these again.
    async fn store_plan(&mut self, records: &[UserRecord]) -> Result<(), Stop> {
        let journal = &self.run.journal;
        match self.run.capabilities.confirmation {
            Confirmation::Response | Confirmation::Checkpoint => return Ok(()),
            Confirmation::SameBatch => {
                let end = records.last().map(UserRecord::checkpoint);
                journal.ledger().sending(&self.shard.id, self.index, end);
            }
            Confirmation::Files => {
                let new = || PlannedFiles {
                    name: file_name(self.run.services.now()),
                    ..PlannedFiles::default()
                };
                let PlannedFiles {
                    name,
                    origin,
                    layouts,
                } = self.files.get_or_insert_with(new);
                let layout = self.run.outputs.target.layout();
                layouts.extend(layout.filter(|layout| layouts.last() != Some(layout)));
                let ends = records
                    .chunk_by(|a, b| a.shard == b.shard)
                    .filter_map(<[UserRecord]>::last)
                    .map(|last| (last.shard.to_string(), last.checkpoint()))
                    .collect();

                let plan = Plan {
                    name: name.clone(),
                    ends,
                    paths: (*origin != Origin::ResumedUnversioned).then_some(Plan::PATHS),
                    records: matches!(origin, Origin::New | Origin::Resumed)
                        .then_some(records.len()),
                    layouts: layouts.clone(),
                };
                while !journal.store_plan(&plan).await? {
                    self.run
                        .tasks
                        .unless_stopped(sleep(PLAN_RETRY_INTERVAL))
                        .await?;
                }
            }
        }
        journal.flush().await
    }

    fn close_plan(&mut self) {
        if self.writes_files() {
            self.files = None;
            self.run.journal.ledger().set_plan(None);
        }
    }

    /// Notes that the target has taken records. Transformed records are not finished here, but by the next lane.
    /// `sent` is the start of their attempt.
    fn delivered(&self, records: &[UserRecord], is_in_order: bool, sent: Instant) {
        if records.is_empty() || !matches!(self.output, Output::Target) {
            return;
        }
        let run = &self.run;
        let target = run.checkpoint_target();
        // The counts come first, because another task can store the position at any moment.
        run.delivered.fetch_add(records.len() as u64, Relaxed);
        run.report.sent(records.len() as u64, sent);
        run.journal
            .ledger()
            .delivered(self.index, records, is_in_order, target);
        if let Some(summary) = run.outputs.target.unmapped() {
            run.report.unmapped(summary);
        }
    }
}

/// Transforms a batch, and feeds the results to the next lane. It stops at the first failed record that gets another
/// attempt, so that the order stays.
async fn transform_batch(
    transform: &dyn Transform,
    feeder: &mut Feeder,
    batch: &Batch<'_>,
    judge: &Judge<'_>,
) -> Result<Result<(), DeliveryError>, Stop> {
    if batch
        .records
        .first()
        .is_some_and(|first| first.is_transformed)
    {
        let records = batch.records.iter().cloned().map(Into::into);
        return feeder.feed(records.collect()).await.map(Ok);
    }

    let limit = transform.capabilities().timeout;
    let mut results = match within(limit, transform.transform(batch)).await {
        Ok(results) => results,
        Err(error) => return Ok(Err(error)),
    };

    let missing = Transformed::Failed("the function returned no result".to_owned());
    results.resize(batch.records.len(), missing);
    let failed = results
        .iter()
        .enumerate()
        .filter_map(|(offset, result)| match result {
            Transformed::Failed(reason) => Some(RejectedRecord {
                offset,
                reason: reason.clone(),
            }),
            _ => None,
        });
    let failed: Vec<RejectedRecord> = failed.collect();
    // The dead letters come first, because the next lane can store a checkpoint behind them.
    let is_final = judge
        .dead_letter_if_final(batch.records, &failed, Scope::Record)
        .await?;

    let mut changed = Vec::new();
    let mut answer = Ok(());
    for (offset, (record, result)) in batch.records.iter().zip(results).enumerate() {
        let mut pieces = match result {
            Transformed::Failed(_) if is_final => continue,
            Transformed::Data {
                data,
                folder_values,
            } => {
                let intake = &feeder.run.intake;
                intake.split_transformed(record, data, folder_values.as_ref())
            }
            Transformed::Dropped => {
                feeder.run.report.filtered(1);
                Vec::new()
            }
            Transformed::Failed(reason) => {
                answer = Err(DeliveryError::Record(Rejection::From { offset, reason }));
                break;
            }
        };
        pieces.retain(|piece| is_wanted(record, piece.record.piece));
        feeder.renumber(record, &mut pieces);
        if pieces.len() != 1 {
            feeder.run.journal.ledger().replace(record, pieces.len());
        }
        changed.extend(pieces);
    }
    feeder.feed(changed).await?;
    Ok(answer)
}

/// Whether the pipe delivers this piece of `record`. See [`UserRecord::wanted_pieces`].
fn is_wanted(record: &UserRecord, piece: u32) -> bool {
    let wanted = &record.wanted_pieces;
    wanted.is_empty() || wanted.iter().any(|pieces| pieces.contains(&piece))
}

/// The name of new files. Names sort by time, and each plan gets another one.
fn file_name(now: i64) -> String {
    let timestamp = jiff::Timestamp::from_millisecond(now).unwrap_or_default();
    let time = timestamp.strftime("%Y%m%dT%H%M%SZ");
    format!("{time}-{:08x}", fastrand::u32(..))
}
