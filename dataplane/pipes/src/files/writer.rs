//! Collects the records of all shards, and writes them to files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_consumers::Lease as ShardPosition;
use anabranch_crds::desired_pipe::BatchLimits;
use anabranch_wire::Blob;
use anabranch_wire::pipe_state::PipeLease;
use anabranch_wire::shapes::Record;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::target::{FileTarget, Folders};
use crate::batch::unpack;
use crate::engine::lane::Done;
use crate::engine::shard_context::{Interrupted, ShardContext};
use crate::state::{PipeState, PositionBuilder, ProgressEntry, WriteError};

const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

pub(crate) enum FileInput {
    Record(FileRecord),
    /// A shard has no more records in the plan of the last worker.
    PlannedEnd {
        shard: String,
    },
    /// Writes what is there.
    Flush,
}

pub(crate) struct FileRecord {
    pub(crate) shard: Arc<ShardContext>,
    pub(crate) number: u64,
    pub(crate) record: Record,
    pub(crate) done: Done,
}

/// Which records are in the files that are being written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Plan {
    /// Part of the name of each file.
    pub(crate) name: String,
    /// The last record of each shard.
    pub(crate) ends: BTreeMap<String, String>,
}

impl ProgressEntry for Plan {
    fn sequence_numbers(&self) -> impl Iterator<Item = &str> {
        self.ends.values().map(String::as_str)
    }
}

/// What the writer of a pipe needs.
pub(crate) struct WriterContext {
    pub(crate) lease: PipeLease,
    pub(crate) state: PipeState,
    pub(crate) positions: PositionBuilder,
    pub(crate) limits: BatchLimits,
}

pub(crate) struct FileWriter {
    context: Arc<WriterContext>,
    target: Arc<FileTarget>,
    /// The plan of the last worker, with the shards whose records are not all there.
    unfinished: Option<(Plan, BTreeSet<String>)>,
    is_plan_done: watch::Sender<bool>,
}

/// Records for the next files.
#[derive(Default)]
struct Collected {
    by_folder: BTreeMap<String, Vec<Blob>>,
    shards: BTreeMap<String, CollectedShard>,
    bytes: usize,
    count: usize,
}

struct CollectedShard {
    context: Arc<ShardContext>,
    done: Done,
    numbers: Vec<u64>,
    last: String,
}

impl FileWriter {
    /// `plan` is that of the last worker, and `ready` are the shards that are read first.
    pub(crate) fn new(
        target: Arc<FileTarget>,
        context: WriterContext,
        plan: Option<Plan>,
        ready: &[String],
    ) -> Self {
        let mut plan = plan.unwrap_or_default();
        // The records of other shards have expired.
        plan.ends.retain(|shard, _| ready.contains(shard));
        let shards: BTreeSet<String> = plan.ends.keys().cloned().collect();
        let unfinished = (!shards.is_empty()).then_some((plan, shards));
        let (is_plan_done, _) = watch::channel(unfinished.is_none());
        Self {
            target,
            context: Arc::new(context),
            unfinished,
            is_plan_done,
        }
    }

    pub(crate) fn plan_done(&self) -> watch::Receiver<bool> {
        self.is_plan_done.subscribe()
    }

    /// The files that the last worker was writing.
    pub(crate) fn plan(&self) -> Plan {
        let plan = self.unfinished.as_ref().map(|(plan, _)| plan.clone());
        plan.unwrap_or_default()
    }

    /// Writes files until all senders of `inputs` are gone.
    pub(crate) async fn run(mut self, mut inputs: mpsc::Receiver<FileInput>) {
        let mut collected = Collected::default();
        let mut writing = JoinSet::new();
        let mut deadline = Instant::now() + self.context.limits.window;
        let mut flushes = false;
        loop {
            let limits = &self.context.limits;
            let is_full =
                collected.bytes >= limits.bytes_max || collected.count >= limits.records_max;
            let is_due = is_full || flushes || Instant::now() >= deadline;
            if collected.count > 0 && is_due && writing.is_empty() && self.unfinished.is_none() {
                let plan = Plan {
                    name: file_name(),
                    ends: collected.ends(),
                };
                self.write(std::mem::take(&mut collected), plan, &mut writing);
                flushes = false;
                deadline = Instant::now() + self.context.limits.window;
                continue;
            }
            tokio::select! {
                input = inputs.recv(), if !is_full || self.unfinished.is_some() => match input {
                    None => return,
                    Some(FileInput::Record(record)) => {
                        if collected.count == 0 {
                            deadline = Instant::now() + self.context.limits.window;
                        }
                        collected.add(record, &self.target);
                    }
                    Some(FileInput::Flush) => flushes = collected.count > 0,
                    Some(FileInput::PlannedEnd { shard }) => {
                        let (_, missing) = self.unfinished.as_mut().expect("only with a plan");
                        missing.remove(&shard);
                        if missing.is_empty() {
                            let (plan, _) = self.unfinished.take().expect("checked above");
                            self.write(std::mem::take(&mut collected), plan, &mut writing);
                        }
                    }
                },
                Some(_) = writing.join_next() => {
                    let _ = self.is_plan_done.send_replace(true);
                }
                () = sleep_until(deadline), if collected.count > 0 && writing.is_empty() => {}
            }
        }
    }

    /// Writes the files in the background.
    fn write(&self, collected: Collected, plan: Plan, writing: &mut JoinSet<()>) {
        let (context, target) = (Arc::clone(&self.context), Arc::clone(&self.target));
        writing.spawn(async move {
            let Collected {
                by_folder, shards, ..
            } = collected;
            let folders = by_folder.into_iter();
            let folders = folders.map(|(folder, records)| (folder, Arc::new(records)));
            let written = context
                .write(&target, &folders.collect(), &shards, &plan)
                .await;
            for (id, shard) in shards {
                let result = written.map(|()| {
                    shard.context.report.sent(&id, shard.numbers.len());
                    shard.numbers
                });
                // The shard's task may have stopped.
                let _ = shard.done.send(result);
            }
        });
    }
}

impl Collected {
    fn add(&mut self, input: FileRecord, target: &FileTarget) {
        let FileRecord {
            shard,
            number,
            record,
            done,
        } = input;
        self.bytes += record.data.len();
        self.count += 1;
        for data in unpack(&record.data) {
            let folder = target.folder(record.approximate_arrival_timestamp, data.as_ref());
            self.by_folder.entry(folder).or_default().push(data);
        }
        let of_shard = self.shards.entry(shard.id.clone());
        let of_shard = of_shard.or_insert_with(|| CollectedShard {
            context: shard,
            done,
            numbers: Vec::new(),
            last: String::new(),
        });
        of_shard.numbers.push(number);
        of_shard.last = record.sequence_number.to_string();
    }

    fn ends(&self) -> BTreeMap<String, String> {
        let ends = self.shards.iter();
        ends.map(|(id, shard)| (id.clone(), shard.last.clone()))
            .collect()
    }
}

impl WriterContext {
    /// Plans, writes and confirms the files.
    async fn write(
        &self,
        target: &FileTarget,
        folders: &Folders,
        shards: &BTreeMap<String, CollectedShard>,
        plan: &Plan,
    ) -> Result<(), Interrupted> {
        self.store(&[], json!(plan), shards).await?;
        let mut backoff = BACKOFF_MIN;
        while let Err(error) = target.write(&plan.name, folders).await {
            for (id, shard) in shards {
                let report = &shard.context.report;
                report.trouble(id, None, &format!("{error:#}"));
            }
            sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
        let ends = plan.ends.iter();
        let positions = ends.map(|(shard, last)| self.positions.position(shard, last));
        let positions: Vec<_> = positions.collect();
        self.store(&positions, Value::Null, shards).await
    }

    async fn store(
        &self,
        positions: &[ShardPosition],
        files: Value,
        shards: &BTreeMap<String, CollectedShard>,
    ) -> Result<(), Interrupted> {
        loop {
            let lease = (self.positions.pipe.as_str(), &self.lease);
            match self
                .state
                .store(lease, positions, Some(files.clone()))
                .await
            {
                Ok(()) => return Ok(()),
                Err(WriteError::LeaseLost) => return Err(Interrupted::Superseded),
                Err(WriteError::Call(error)) => {
                    for (id, shard) in shards {
                        shard.context.report.trouble(id, None, &error.to_string());
                    }
                    sleep(BACKOFF_MIN).await;
                }
            }
        }
    }
}

/// Sorts by time, and is different for each plan.
fn file_name() -> String {
    let now = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ");
    format!("{now}-{:08x}", fastrand::u32(..))
}
