//! The lanes of one shard. The records of a partition key always take the same one, so they stay in order.

use std::collections::BTreeSet;
use std::sync::Arc;

use anabranch_pipes_records::{Checkpoint, Confirmation, Piece, UserRecord};
use anabranch_wire::Text;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::dead_letters::Stage;
use crate::deliver::feeder::{DroppedParts, Feeder};
use crate::deliver::holder::{Checked, Fault, Holder};
use crate::deliver::lane::{Lane, Output, ResumedFiles, ShardHandle, Unfinished};
use crate::deliver::queue::{Sender, Signal, queue};
use crate::memory::budget::Share;
use crate::model::intake::Decoded;
use crate::run::Run;
use crate::state::stored::{LaneMarks, Plan};
use crate::tasks::Stop;

/// The memory of the records that wait for one lane of a shard.
const QUEUE_BYTES_MAX: usize = 8 << 20;

/// The lane that all shards of a file target share.
#[derive(Debug)]
pub(crate) struct FileLane {
    queue: Sender,
    resumed: Option<ResumedFiles>,
}

impl FileLane {
    /// `None` if the target takes no files.
    pub(crate) fn start(run: &Arc<Run>, plan: Option<Plan>) -> Option<Self> {
        if !run.writes_files() {
            return None;
        }
        // The next files fill while the last ones are written.
        let (queue, receiver) = queue(share(run), run.pipe().batch.bytes_max.max(QUEUE_BYTES_MAX));
        let resumed = plan.map(|plan| ResumedFiles {
            plan,
            done: CancellationToken::new(),
        });
        let unfinished = resumed.clone().map(|files| Unfinished {
            shards: files
                .plan
                .ends
                .keys()
                .map(|shard| Text::from(shard.as_str()))
                .collect(),
            files: Some(files),
        });
        let lane = Lane::new(run, ShardHandle::default(), 0, Output::Target);
        run.tasks.spawn(lane.run(receiver, unfinished));
        Some(Self { queue, resumed })
    }
}

/// Distributes the user records of one shard over its lanes.
#[derive(Debug)]
pub(crate) struct Route {
    run: Arc<Run>,
    holder: Holder,
    entries: Vec<Entry>,
    /// An earlier worker has finished the records of each lane up to here.
    done: Vec<Option<Checkpoint>>,
    /// The last record in the batches that the earlier worker was sending.
    pub(crate) planned_end: Option<Text>,
}

/// Where the records for one lane go first.
#[derive(Debug)]
enum Entry {
    Feeder(Box<Feeder>),
    /// A lane that transforms the records, and has the feeder.
    Transform(Sender),
}

impl Route {
    /// Starts one lane for each of `marks`.
    pub(crate) fn start(
        run: &Arc<Run>,
        shard: &ShardHandle,
        marks: Vec<LaneMarks>,
        files: Option<&FileLane>,
    ) -> Self {
        let is_skipped =
            |done: &Checkpoint| done.within.is_none() || !run.capabilities.counts_kept_parts;
        let mut route = Self {
            run: Arc::clone(run),
            holder: Holder::new(run),
            entries: Vec::new(),
            done: marks
                .iter()
                .map(|marks| marks.done.clone().filter(is_skipped))
                .collect(),
            planned_end: None,
        };

        for (index, marks) in marks.into_iter().enumerate() {
            let feeder = Box::new(feeder(run, shard, index, marks, files));
            let end = feeder.planned_end.as_ref();
            route.planned_end = route
                .planned_end
                .max(end.map(|end| end.sequence_number.clone()));
            let entry = match run.outputs.transform.clone() {
                None => Entry::Feeder(feeder),
                Some(transform) => {
                    let (queue, receiver) = queue(share(run), QUEUE_BYTES_MAX);
                    let output = Output::Transform(transform, feeder);
                    let lane = Lane::new(run, shard.clone(), index, output);
                    run.tasks.spawn(lane.run(receiver, None));
                    Entry::Transform(queue)
                }
            };
            route.entries.push(entry);
        }
        route
    }

    /// Waits until the lanes have room for the records.
    pub(crate) async fn send(&mut self, records: Vec<Decoded>) -> Result<(), Stop> {
        let count = self.entries.len();
        if count == 1 {
            return self.send_to(0, records).await;
        }

        let mut by_lane: Vec<Vec<Decoded>> = (0..count).map(|_| Vec::new()).collect();
        for decoded in records {
            let key = decoded.record.partition_key.as_deref().unwrap_or_default();
            by_lane[crc32fast::hash(key.as_bytes()) as usize % count].push(decoded);
        }
        for (index, records) in by_lane.into_iter().enumerate() {
            self.send_to(index, records).await?;
        }
        Ok(())
    }

    async fn send_to(&mut self, index: usize, records: Vec<Decoded>) -> Result<(), Stop> {
        let queue = match &mut self.entries[index] {
            Entry::Feeder(feeder) => return feeder.feed(records).await,
            Entry::Transform(queue) => queue,
        };

        let mut checked = Vec::with_capacity(records.len());
        for Decoded { record, error } in records {
            let has_no_document = error.is_some() && record.is_blank();
            if has_no_document || is_done(self.done[index].as_ref(), &record) {
                self.run.journal.ledger().replace(&record, 0);
                continue;
            }
            let stage = Stage {
                is_transformed: record.is_transformed,
                is_decoded: false,
            };
            let fault = error.map(|error| Fault {
                reason: error.into(),
                stage,
            });
            checked.push(Checked { record, fault });
        }
        self.holder.send(queue, checked).await
    }

    /// See [`Signal::CaughtUp`].
    pub(crate) async fn caught_up(&mut self, time: i64) -> Result<(), Stop> {
        self.planned_end = None;
        for entry in &mut self.entries {
            entry.signal(Signal::CaughtUp(time)).await?;
        }
        Ok(())
    }

    /// Returns when all records are finished.
    pub(crate) async fn end(mut self) -> Result<(), Stop> {
        let mut answers = Vec::new();
        for entry in &mut self.entries {
            let (answer, answered) = oneshot::channel();
            entry.signal(Signal::End(answer)).await?;
            answers.push(answered);
        }
        for answered in answers {
            answered.await.map_err(|_| Stop::Stopped)?;
        }
        Ok(())
    }
}

impl Entry {
    async fn signal(&mut self, signal: Signal) -> Result<(), Stop> {
        match self {
            Self::Feeder(feeder) => feeder.signal(signal).await,
            Self::Transform(queue) => queue.signal(signal),
        }
    }
}

pub(crate) fn share(run: &Run) -> Arc<Share> {
    run.budget.share(&run.source.pipe)
}

/// Whether everything that a transformation makes of `record` is finished.
fn is_done(done: Option<&Checkpoint>, record: &UserRecord) -> bool {
    done.is_some_and(|done| {
        let after_all_pieces = Checkpoint {
            sequence_number: record.sequence_number.clone(),
            within: Some(Piece {
                part: record.part,
                piece: u32::MAX,
            }),
        };
        *done >= after_all_pieces
    })
}

/// Creates a feeder, and starts its lane unless that is the shared lane for files.
fn feeder(
    run: &Arc<Run>,
    shard: &ShardHandle,
    index: usize,
    LaneMarks { done, sending }: LaneMarks,
    files: Option<&FileLane>,
) -> Feeder {
    let resumed = files.and_then(|files| files.resumed.as_ref());
    let (lane, planned_end) = if let Some(files) = files {
        let end = resumed.and_then(|resumed| resumed.plan.ends.get(shard.id.as_str()));
        (files.queue.clone(), end.cloned())
    } else {
        let repeats = run.capabilities.confirmation == Confirmation::SameBatch;
        let end = sending.filter(|end| repeats && Some(end) > done.as_ref());
        let unfinished = end.as_ref().map(|_| Unfinished {
            shards: BTreeSet::from([shard.id.clone()]),
            files: None,
        });
        let (queue, receiver) = queue(share(run), QUEUE_BYTES_MAX);
        let lane = Lane::new(run, shard.clone(), index, Output::Target);
        run.tasks.spawn(lane.run(receiver, unfinished));
        (queue, end)
    };

    Feeder {
        run: Arc::clone(run),
        shard: shard.id.clone(),
        lane,
        holder: Holder::new(run),
        done,
        planned_end,
        plan_done: resumed.map(|resumed| resumed.done.clone()),
        planned_files: resumed.map(|resumed| resumed.plan.files(0)),
        dropped: DroppedParts::default(),
    }
}
