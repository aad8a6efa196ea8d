//! Runs one pipe: follows the shards of its stream through splits and merges, and stores the positions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_client::{
    CallError, Position, ReadOptions, ReadOrder, ShardReader, StreamStart, list_shards,
    select_shards, stream_summary,
};
use anabranch_consumers::Lease as ShardPosition;
use anabranch_crds::{DesiredPipe, pipe};
use anabranch_wire::pipe_state::PipeLease;
use anabranch_wire::shapes::{ChildShard, Shard, StreamDescriptionSummary};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::failure::FailureStream;
use super::lane::LaneContext;
use super::shard_context::{Interrupted, ShardContext};
use super::shard_task::{self, ShardEnd, ShardTask, Sink, Transformation};
use crate::batch::Source;
use crate::configured::ConfiguredPipe;
use crate::environment::Environment;
use crate::files::{
    FileInput, FileLane, FileTarget, FileWriter, PLAN_TIMEOUT, Plan, TRANSFORMED_PLAN_TIMEOUT,
    WriterContext,
};
use crate::filter::Filter;
use crate::report::PipeReport;
use crate::state::{AT_TIMESTAMP, PipeState, PositionBuilder, ReadError, TRIM_HORIZON, WriteError};
use crate::targets::{BatchTarget, FunctionTarget, WindowTarget};

/// How often changed positions are stored. After a crash, at most this much is sent again.
const STORE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a stop waits for batches that are being sent.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after an error, before the pipe starts again.
const BACKOFF: Duration = Duration::from_secs(2);
/// Records of all shards that wait for the writer of files.
const FILE_INPUTS: usize = 1_000;

pub(super) struct PipeTask {
    pub(super) configured: Arc<ConfiguredPipe>,
    pub(super) worker: String,
    pub(super) lease: PipeLease,
    pub(super) state: PipeState,
    pub(super) environment: Arc<Environment>,
    pub(super) report: Arc<PipeReport>,
}

/// Why a pipe does not run.
#[derive(Debug)]
enum Stop {
    /// Another worker has the pipe, or it was moved.
    LeaseLost,
    /// The text says what to do.
    Problem(String),
}

impl From<CallError> for Stop {
    fn from(error: CallError) -> Self {
        let hint = error.hint().map(|hint| format!(" ({hint})"));
        Self::Problem(format!("{error}{}", hint.unwrap_or_default()))
    }
}

impl From<ReadError> for Stop {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Unreadable(_) => Self::Problem(error.to_string()),
            ReadError::Call(error) => error.into(),
        }
    }
}

impl From<WriteError> for Stop {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::LeaseLost => Self::LeaseLost,
            WriteError::Call(error) => error.into(),
        }
    }
}

/// The shards of the stream, and how far each is processed.
struct Shards {
    source: Arc<Source>,
    builder: PositionBuilder,
    start: StreamStart,
    order: ReadOrder,
    positions: BTreeMap<String, ShardPosition>,
    /// Shards whose position has changed since it was stored.
    changed: BTreeSet<String>,
    /// Whether the writer of files stores the positions, together with its plans.
    has_file_writer: bool,
}

impl PipeTask {
    /// Runs the pipe until `stop` is cancelled or the lease is lost.
    pub(super) async fn run(self, stop: CancellationToken) {
        loop {
            let ended = self.run_once(&stop).await;
            match ended {
                Ok(()) => return self.report.stopped(None),
                Err(Stop::LeaseLost) => {
                    info!(
                        pipe = self.pipe().name,
                        "another worker runs the pipe, or it was moved"
                    );
                    return self.report.stopped(None);
                }
                Err(Stop::Problem(problem)) => {
                    warn!(pipe = self.pipe().name, problem, "pipe stopped, retrying");
                    self.report.stopped(Some(problem));
                }
            }
            if stop.run_until_cancelled(sleep(BACKOFF)).await.is_none() {
                return;
            }
        }
    }

    fn pipe(&self) -> &DesiredPipe {
        &self.configured.pipe
    }

    async fn run_once(&self, stop: &CancellationToken) -> Result<(), Stop> {
        let filter = Filter::parse(&self.pipe().filter).map_err(Stop::Problem)?;
        let filter = Arc::new(filter);
        let kinesis = &self.environment.kinesis;
        let summary = stream_summary(kinesis, &self.pipe().stream).await?;
        if summary.stream_status == "CREATING" {
            // It does not have all of its shards yet.
            let problem = format!("the stream {} is being created", self.pipe().stream);
            return Err(Stop::Problem(problem));
        }
        let known = list_shards(kinesis, &self.pipe().stream).await?;
        let mut shards = self.shards(&summary).await?;
        let (positions, mut processed) = mpsc::unbounded_channel();
        let mut tasks = JoinSet::new();
        let ready = shards
            .order
            .start(&select_shards(shards.start.position(), &known));
        let mut ready = shards.skip_finished(ready, &known);
        let destination = self.destination(&shards, &ready).await?;
        shards.has_file_writer = matches!(destination, Destination::Files { .. });
        // From now on, the pipe is a consumer with a lag.
        shards.set_starts(&ready);
        self.store(&mut shards).await?;
        let mut ticks = interval(STORE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut is_running = false;
        loop {
            // No shard starts, and the pipe is not reported as running, until the positions of all were read.
            let mut starting = Vec::new();
            for shard in std::mem::take(&mut ready) {
                let context = Arc::new(self.context(&shards, &shard, stop));
                let task = ShardTask {
                    reader: self.read(&shards, &context, &destination).await?,
                    filter: Arc::clone(&filter),
                    transformation: self.transformation(&context),
                    sink: destination.sink(self.pipe(), &context),
                    shard: context,
                    positions: positions.clone(),
                };
                starting.push((shard, task));
            }
            if !std::mem::replace(&mut is_running, true) {
                self.report.stopped(None);
            }
            for (shard, task) in starting {
                tasks.spawn(async move { (shard, task.run().await) });
            }
            tokio::select! {
                () = stop.cancelled() => {
                    // The batches that are being sent can end.
                    let ending = async { while tasks.join_next().await.is_some() {} };
                    let _ = timeout(STOP_TIMEOUT, ending).await;
                    shards.advance(&mut processed);
                    return self.store(&mut shards).await;
                }
                _ = ticks.tick() => {
                    shards.advance(&mut processed);
                    self.store(&mut shards).await?;
                }
                Some(ended) = tasks.join_next() => {
                    let (shard, end) = ended.map_err(|error| Stop::Problem(error.to_string()))?;
                    match end {
                        ShardEnd::Finished(children) => {
                            shards.advance(&mut processed);
                            shards.set(&shard, ShardPosition::SHARD_END);
                            // Before its children, whose lag counts only from here on.
                            self.store(&mut shards).await?;
                            ready = shards.order.finish(&shard, &children);
                        }
                        ShardEnd::Interrupted(Interrupted::Superseded) => return Err(Stop::LeaseLost),
                        ShardEnd::Interrupted(Interrupted::Stopped) if stop.is_cancelled() => {}
                        ShardEnd::Interrupted(Interrupted::Stopped) => {
                            let problem = format!("the task of {shard} has failed: see the log");
                            return Err(Stop::Problem(problem));
                        }
                        ShardEnd::Failed(error) => return Err(error.into()),
                    }
                }
            }
        }
    }

    async fn shards(&self, summary: &StreamDescriptionSummary) -> Result<Shards, Stop> {
        let source = Source::new(self.pipe(), summary);
        let account = summary.stream_arn.split(':').nth(4).unwrap_or_default();
        let created = summary.stream_creation_timestamp.as_millis() / 1000;
        let builder = PositionBuilder {
            pipe: self.pipe().name.clone(),
            worker: self.worker.clone(),
            stream: format!("{account}:{}:{created}", self.pipe().stream),
        };
        let positions = self.state.positions(&self.pipe().name).await?;
        let by_shard = positions.into_iter().filter_map(|position| {
            let (stream, shard) = position.key.rsplit_once(':')?;
            // Those of a deleted stream with the same name mean nothing here.
            (stream == builder.stream).then(|| (shard.to_owned(), position.clone()))
        });
        let start = parse_start(&self.lease.start).map_err(Stop::Problem)?;
        Ok(Shards {
            positions: by_shard.collect(),
            source: Arc::new(source),
            builder,
            start: StreamStart::new(&self.pipe().stream, start),
            order: ReadOrder::default(),
            changed: BTreeSet::new(),
            has_file_writer: false,
        })
    }

    /// Starts to read a shard after its last processed record.
    async fn read(
        &self,
        shards: &Shards,
        context: &ShardContext,
        destination: &Destination,
    ) -> Result<ShardReader, Stop> {
        let shard = context.id.as_str();
        let written = match destination {
            Destination::Batches(target) => target.position(&context.key).await,
            Destination::Files { .. } => Ok(None),
        };
        let written = written.map_err(|error| Stop::Problem(error.to_string()))?;
        let stored = shards.positions.get(shard);
        let stored = stored.map(|position| position.checkpoint.clone());
        let stored =
            stored.filter(|checkpoint| checkpoint.starts_with(|it: char| it.is_ascii_digit()));
        // Both have the same number of digits. The target knows better what it has, except for records that were given up.
        let position = match written.max(stored) {
            Some(number) => Position::After(number),
            None => {
                shards
                    .start
                    .in_shard(&self.environment.kinesis, shard)
                    .await?
            }
        };
        let options = ReadOptions {
            stream: self.pipe().stream.clone(),
            from: position,
            follow: true,
            // The server pushes the records.
            poll_interval: Duration::ZERO,
            // The creation time 0 stands for a pipe, which needs no registration.
            consumer_arn: Some(format!(
                "{}/consumer/{}:0",
                shards.source.stream_arn,
                self.pipe().name
            )),
        };
        let kinesis = Arc::clone(&self.environment.kinesis);
        Ok(ShardReader::start(kinesis, options, shard))
    }

    fn context(&self, shards: &Shards, shard: &str, stop: &CancellationToken) -> ShardContext {
        let failures = self.pipe().failure_stream.as_ref();
        ShardContext {
            source: Arc::clone(&shards.source),
            id: shard.to_owned(),
            report_key: shard.to_owned(),
            key: format!("{}#{}", shards.builder.key(shard), self.lease.generation),
            failures: failures.map(|stream| FailureStream {
                kinesis: Arc::clone(&self.environment.kinesis),
                stream: stream.clone(),
            }),
            report: Arc::clone(&self.report),
            stop: stop.clone(),
        }
    }

    fn transformation(&self, shard: &ShardContext) -> Option<Transformation> {
        let function = self.pipe().transform.as_ref()?;
        Some(Transformation {
            shard: shard.for_transformation(),
            retry: self.pipe().retry,
            function: FunctionTarget::new(self.pipe(), function, &self.environment),
        })
    }

    /// Opens the target. `ready` are the shards that are read first.
    async fn destination(&self, shards: &Shards, ready: &[String]) -> Result<Destination, Stop> {
        let files = FileTarget::open(&self.configured).await;
        let Some(target) = files.map_err(Stop::Problem)? else {
            let target = BatchTarget::new(&self.configured, &self.environment);
            let target = self.with_windows(target.map_err(Stop::Problem)?);
            return Ok(Destination::Batches(Arc::new(target)));
        };
        let context = WriterContext {
            lease: self.lease.clone(),
            state: self.state.clone(),
            positions: shards.builder.clone(),
            limits: self.pipe().batch,
        };
        let plan = self.state.files(&self.pipe().name).await?;
        let target = Arc::new(target);
        let writer = FileWriter::new(Arc::clone(&target), context, plan, ready);
        let (inputs, receiver) = mpsc::channel(FILE_INPUTS);
        let (plan, is_plan_done) = (writer.plan(), writer.plan_done());
        let mut task = JoinSet::new();
        task.spawn(writer.run(receiver));
        Ok(Destination::Files {
            target,
            inputs,
            plan,
            is_plan_done,
            _task: task,
        })
    }

    /// Adds the tumbling window of the function.
    fn with_windows(&self, target: BatchTarget) -> BatchTarget {
        let length = self
            .pipe()
            .function()
            .and_then(pipe::FunctionTarget::window);
        match (target, length) {
            (BatchTarget::Function(function), Some(length)) => {
                BatchTarget::Window(Box::new(WindowTarget {
                    function,
                    length,
                    pipe: self.pipe().name.clone(),
                    lease: self.lease.clone(),
                    state: self.state.clone(),
                    shards: Mutex::default(),
                }))
            }
            (target, _) => target,
        }
    }

    /// Stores the positions that have changed.
    async fn store(&self, shards: &mut Shards) -> Result<(), Stop> {
        if shards.changed.is_empty() {
            return Ok(());
        }
        let changed: Vec<_> = shards
            .changed
            .iter()
            .filter_map(|shard| shards.positions.get(shard).cloned())
            .collect();
        let lease = (self.pipe().name.as_str(), &self.lease);
        self.state.store(lease, &changed, None).await?;
        shards.changed.clear();
        Ok(())
    }
}

/// The target of a running pipe.
enum Destination {
    Batches(Arc<BatchTarget>),
    Files {
        target: Arc<FileTarget>,
        inputs: mpsc::Sender<FileInput>,
        /// The files that the last worker was writing.
        plan: Plan,
        is_plan_done: watch::Receiver<bool>,
        /// Stops the writer with the pipe.
        _task: JoinSet<()>,
    },
}

impl Destination {
    fn sink(&self, pipe: &DesiredPipe, shard: &Arc<ShardContext>) -> Sink {
        match self {
            Self::Batches(target) => Sink::Batches {
                lane: LaneContext {
                    shard: Arc::clone(shard),
                    limits: pipe.batch,
                    retry: pipe.retry,
                    target: Arc::clone(target),
                },
                parallelism: pipe.parallelism,
            },
            Self::Files {
                target,
                inputs,
                plan,
                is_plan_done,
                ..
            } => Sink::Files(Box::new(FileLane {
                shard: Arc::clone(shard),
                target: Arc::clone(target),
                retry: pipe.retry,
                writer: inputs.clone(),
                planned_end: plan.ends.get(&shard.id).cloned(),
                plan_timeout: match pipe.transform {
                    Some(_) => TRANSFORMED_PLAN_TIMEOUT,
                    None => PLAN_TIMEOUT,
                },
                is_plan_done: is_plan_done.clone(),
            })),
        }
    }
}

impl Shards {
    /// Takes the new positions of all shards.
    fn advance(&mut self, processed: &mut mpsc::UnboundedReceiver<shard_task::Position>) {
        while let Ok(position) = processed.try_recv() {
            // The writer may have stored a later one already.
            if !self.has_file_writer {
                self.set(&position.shard, &position.sequence_number);
            }
        }
    }

    fn set(&mut self, shard: &str, checkpoint: &str) {
        let position = self.builder.position(shard, checkpoint);
        self.positions.insert(shard.to_owned(), position);
        self.changed.insert(shard.to_owned());
    }

    /// Notes that these shards have not been processed yet, unless they have.
    fn set_starts(&mut self, ready: &[String]) {
        let start = match self.start.position() {
            Position::TrimHorizon => TRIM_HORIZON,
            _ => AT_TIMESTAMP,
        };
        for shard in ready {
            if !self.positions.contains_key(shard) {
                self.set(shard, start);
            }
        }
    }

    /// Replaces shards that are processed to their ends by their children.
    fn skip_finished(&mut self, mut ready: Vec<String>, known: &[Shard]) -> Vec<String> {
        let mut unfinished = Vec::new();
        while let Some(shard) = ready.pop() {
            let position = self.positions.get(&shard);
            if position.is_some_and(|it| it.checkpoint == ShardPosition::SHARD_END) {
                ready.extend(self.order.finish(&shard, &children(known, &shard)));
            } else {
                unfinished.push(shard);
            }
        }
        unfinished
    }
}

fn children(known: &[Shard], parent: &str) -> Vec<ChildShard> {
    let children = known.iter().filter_map(|shard| {
        let parents = [&shard.parent_shard_id, &shard.adjacent_parent_shard_id];
        let parents: Vec<String> = parents.into_iter().flatten().cloned().collect();
        parents.iter().any(|it| it == parent).then(|| ChildShard {
            shard_id: shard.shard_id.clone(),
            parent_shards: parents,
            hash_key_range: shard.hash_key_range.clone(),
        })
    });
    children.collect()
}

/// Parses `start` of a lease.
pub(crate) fn parse_start(text: &str) -> Result<Position, String> {
    match text {
        "TrimHorizon" => Ok(Position::TrimHorizon),
        text => text.parse(),
    }
}
