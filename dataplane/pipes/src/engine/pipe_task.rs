//! Runs one pipe: follows the shards of its stream through splits and merges, and stores the positions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use anabranch_client::{Position, ReadOrder, StreamStart, select_shards};
use anabranch_consumers::PIPE_POSITIONS;
use anabranch_wire::Text;
use anabranch_wire::pipe_state::{PipeEntries, PipeLease, WINDOWS};
use anabranch_wire::shapes::{ChildShard, Shard};
use serde_json::Value;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::budget::Budget;
use super::intake::Intake;
use super::journal::{Journal, Owner};
use super::lane::ShardHandle;
use super::ledger::{InTarget, Ledger, Resume};
use super::replay_task;
use super::route::{FileLane, Route};
use super::run::{Run, Stop, Tasks, within};
use super::services::Services;
use super::shard_task::ShardTask;
use crate::batch::Source;
use crate::configured::ConfiguredPipe;
use crate::report::{Cause, PipeReport};
use crate::state::PipeState;
use crate::stored::{
    AT_TIMESTAMP, Plan, PositionBuilder, ReplayOrder, StoredPosition, TRIM_HORIZON,
};
use crate::targets::DeliveryError;

/// How often changed positions are stored. After a crash, at most this much is sent again.
const STORE_INTERVAL: Duration = Duration::from_secs(1);
/// How often the positions of expired shards are removed.
const PRUNE_INTERVAL: Duration = Duration::from_hours(1);
/// How long a stop waits for batches that are being sent.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a target may take to open, and to say what it has.
const OPEN_TIMEOUT: Duration = Duration::from_mins(2);
/// A start that takes longer is reported.
const START_QUIET: Duration = Duration::from_secs(2);
/// The pause after an error, before the pipe starts again.
const BACKOFF: Duration = Duration::from_secs(2);

pub(super) struct PipeTask {
    pub(super) configured: Arc<ConfiguredPipe>,
    pub(super) worker: String,
    pub(super) lease: PipeLease,
    pub(super) state: PipeState,
    pub(super) services: Arc<dyn Services>,
    pub(super) budget: Arc<Budget>,
    pub(super) report: Arc<PipeReport>,
    pub(super) replay: watch::Receiver<Option<ReplayOrder>>,
}

/// The shards of a running pipe.
struct Shards {
    run: Arc<Run>,
    builder: PositionBuilder,
    generation: u64,
    start: StreamStart,
    order: ReadOrder,
    /// What the last owner has left for the shards that have not started.
    stored: BTreeMap<String, StoredPosition>,
    files: Option<FileLane>,
    ended: mpsc::UnboundedSender<(Text, Vec<ChildShard>)>,
}

type Ended = mpsc::UnboundedReceiver<(Text, Vec<ChildShard>)>;

impl PipeTask {
    /// Runs the pipe until `stop` is cancelled or the lease is lost.
    pub(super) async fn run(self, stop: CancellationToken) {
        let pipe = &self.configured.pipe.name;
        let mut is_restart = false;
        loop {
            let problem = match self.run_once(&stop, is_restart).await {
                _ if stop.is_cancelled() => break,
                Stop::LeaseLost => {
                    info!(pipe, "another worker runs the pipe, or it was moved");
                    break;
                }
                Stop::Superseded => "the target has another position than expected".to_owned(),
                Stop::Stopped => "a task has ended early".to_owned(),
                Stop::Problem(problem) => problem,
            };
            warn!(pipe, problem, "pipe stopped, retrying");
            self.report.stopped(Some(problem));
            is_restart = true;
            if stop.run_until_cancelled(sleep(BACKOFF)).await.is_none() {
                return;
            }
        }
        self.report.stopped(None);
    }

    async fn run_once(&self, stop: &CancellationToken, is_restart: bool) -> Stop {
        let tasks = Tasks::new(stop);
        let _aborts = tasks.abort.clone().drop_guard();
        let mut journal = None;
        let running = async {
            let (shards, ended) = self.start_loudly(&tasks, is_restart).await?;
            journal = Some(Arc::clone(&shards.run.journal));
            self.report.started();
            shards.follow(ended).await
        };
        if let Err(error) = tasks.unless_stopped(running).await.and_then(|it| it) {
            tasks.fail(error);
        }
        // The batches that are being sent can end.
        tasks.tracker.close();
        let _ = timeout(STOP_TIMEOUT, tasks.tracker.wait()).await;
        tasks.abort.cancel();
        tasks.tracker.wait().await;
        let failure = tasks.take_failure().unwrap_or(Stop::Stopped);
        match journal.filter(|_| !matches!(failure, Stop::LeaseLost)) {
            Some(journal) => journal.flush().await.err().unwrap_or(failure),
            None => failure,
        }
    }

    /// Starts the pipe, and reports it if that takes long.
    async fn start_loudly(
        &self,
        tasks: &Arc<Tasks>,
        is_restart: bool,
    ) -> Result<(Shards, Ended), Stop> {
        let mut starting = Box::pin(self.start(tasks, is_restart));
        if let Ok(started) = timeout(START_QUIET, &mut starting).await {
            return started;
        }
        let place = self.report.new_place();
        (self.report).trouble(place, Cause::Target, "the pipe has not started yet");
        let started = starting.await;
        self.report.clear(place);
        started
    }

    async fn start(&self, tasks: &Arc<Tasks>, is_restart: bool) -> Result<(Shards, Ended), Stop> {
        let pipe = &self.configured.pipe;
        crate::filter::Filter::parse(&pipe.filter).map_err(Stop::Problem)?;
        let summary = self.services.summary(&pipe.stream).await?;
        if summary.stream_status == "CREATING" {
            // It does not have all of its shards yet.
            let problem = format!("the stream {} is being created", pipe.stream);
            return Err(Stop::Problem(problem));
        }
        let owner = Owner {
            state: self.state.clone(),
            pipe: pipe.name.clone(),
            lease: self.lease.clone(),
        };
        let mut revision = Value::Null;
        if is_restart {
            // A write of the last run may still be on its way, with the same lease.
            owner.write(&mut revision, PipeEntries::new()).await?;
        }
        let progress = self.state.progress(&pipe.name).await?;
        let known = self.services.shards(&pipe.stream).await?;
        let account = summary.stream_arn.split(':').nth(4).unwrap_or_default();
        let created = summary.stream_creation_timestamp.as_millis() / 1000;
        let builder = PositionBuilder {
            pipe: pipe.name.clone(),
            worker: self.worker.clone(),
            stream: format!("{account}:{}:{created}", pipe.stream),
        };
        let ledger = Ledger::new(builder.clone(), progress.plan.clone());
        let journal = Arc::new(Journal::new(Some(owner), ledger, revision));
        let run = self
            .open(Source::new(pipe, &summary), journal, tasks)
            .await?;
        let start = parse_start(&self.lease.start).map_err(Stop::Problem)?;
        let (sender, ended) = mpsc::unbounded_channel();
        let mut shards = Shards {
            run,
            builder,
            generation: self.lease.generation,
            start: StreamStart::new(&pipe.stream, start),
            order: ReadOrder::default(),
            stored: BTreeMap::new(),
            files: None,
            ended: sender,
        };
        let plan = shards.take_stored(progress.positions, progress.plan, &known);
        let roots = (shards.order).start(&select_shards(shards.start.position(), &known));
        // No shard starts until the positions of all were read.
        let ready = shards.prepare(roots, &known).await?;
        // The records of other shards have expired.
        let plan = plan.map(|mut plan| {
            (plan.ends).retain(|shard, _| ready.iter().any(|it| it.shard.id == shard.as_str()));
            plan
        });
        // From now on, the pipe is a consumer with a lag.
        shards.run.journal.flush().await?;
        shards.files = FileLane::start(&shards.run, plan);
        shards.read(ready);
        let run = Arc::clone(&shards.run);
        let replays = replay_task::Replays {
            builder: shards.builder.clone(),
            generation: self.lease.generation,
            state: self.state.clone(),
            orders: self.replay.clone(),
        };
        tasks.spawn(replays.run(run));
        Ok((shards, ended))
    }

    async fn open(
        &self,
        source: Source,
        journal: Arc<Journal>,
        tasks: &Arc<Tasks>,
    ) -> Result<Arc<Run>, Stop> {
        let opening = self.services.open(&self.configured, journal.clone());
        let outputs = within(OPEN_TIMEOUT, opening).await.map_err(problem)?;
        let capabilities = outputs.target.capabilities();
        let intake = Intake::new(&self.configured.pipe, capabilities.unit);
        Ok(Arc::new(Run {
            configured: Arc::clone(&self.configured),
            source,
            services: Arc::clone(&self.services),
            budget: Arc::clone(&self.budget),
            report: Arc::clone(&self.report),
            outputs,
            capabilities,
            intake: Arc::new(intake.map_err(Stop::Problem)?),
            journal,
            tasks: Arc::clone(tasks),
            is_replay: false,
            delivered: AtomicU64::new(0),
            given_up: AtomicU64::new(0),
        }))
    }
}

#[allow(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn problem(error: DeliveryError) -> Stop {
    Stop::Problem(error.to_string())
}

/// A shard whose position is known.
struct Ready {
    shard: ShardHandle,
    resume: Resume,
    position: Position,
}

impl Shards {
    /// Stores the positions, and starts the children of the shards that end.
    async fn follow(mut self, mut ended: Ended) -> Result<(), Stop> {
        let run = Arc::clone(&self.run);
        // A task of its own, so that nothing else delays it.
        run.tasks.spawn(store_positions(Arc::clone(&run)));
        let mut finished = BTreeSet::new();
        let mut pruned = Instant::now();
        loop {
            if let Ok(Some((shard, children))) = timeout(PRUNE_INTERVAL, ended.recv()).await {
                if !run.journal.ledger().end(&shard) {
                    let problem = format!("{shard} has ended with unfinished records");
                    return Err(Stop::Problem(problem));
                }
                // Before its children, whose lag counts only from here on.
                run.journal.flush().await?;
                let next = self.order.finish(&shard, &children);
                let is_known = next.iter().any(|it| self.stored.contains_key(it));
                let known = if is_known {
                    self.list().await?
                } else {
                    Vec::new()
                };
                let ready = self.prepare(next, &known).await?;
                self.read(ready);
                finished.insert(shard.to_string());
            }
            if pruned.elapsed() >= PRUNE_INTERVAL {
                pruned = Instant::now();
                // It is tried again later.
                let known = self.list().await.unwrap_or_default();
                for shard in finished.extract_if(.., |it| has_expired(it, &known)) {
                    self.remove(&self.builder.key(&shard));
                }
            }
        }
    }

    async fn list(&self) -> Result<Vec<Shard>, Stop> {
        Ok(self.run.services.shards(&self.run.pipe().stream).await?)
    }

    /// Keeps the positions in this stream, and removes those of expired shards and of deleted streams with its name. Returns
    /// the plan, unless it is one for another stream.
    fn take_stored(
        &mut self,
        positions: Vec<StoredPosition>,
        plan: Option<Plan>,
        known: &[Shard],
    ) -> Option<Plan> {
        let without_time = |stream: &str| stream.rsplit_once(':').map(|it| it.0.to_owned());
        let name = without_time(&self.builder.stream);
        let has_positions = !positions.is_empty();
        for position in positions {
            let key = position.position.key.clone();
            let (stream, shard) = key.rsplit_once(':').unwrap_or_default();
            if stream == self.builder.stream && !has_expired(shard, known) {
                self.stored.insert(shard.to_owned(), position);
            } else if without_time(stream) == name {
                self.remove(&key);
            }
        }
        let is_current = self.run.writes_files() && !(has_positions && self.stored.is_empty());
        let plan = plan.filter(|_| is_current);
        self.run.journal.ledger().set_plan(plan.clone());
        plan
    }

    /// Removes the entries for the shard with this lease key.
    fn remove(&self, key: &str) {
        let (pipe, generation) = (&self.builder.pipe, self.generation);
        let mut ledger = self.run.journal.ledger();
        ledger.set(format!("{PIPE_POSITIONS}{pipe}/{key}"), Value::Null);
        ledger.set(format!("{WINDOWS}{pipe}/{key}#{generation}"), Value::Null);
    }

    /// Finds out where shards continue. Replaces those that are processed to their ends by their children.
    async fn prepare(
        &mut self,
        mut next: Vec<String>,
        known: &[Shard],
    ) -> Result<Vec<Ready>, Stop> {
        let run = Arc::clone(&self.run);
        let mut ready = Vec::new();
        while let Some(id) = next.pop() {
            let shard = ShardHandle {
                key: format!("{}#{}", self.builder.key(&id), self.generation),
                id: Text::from(id.as_str()),
                ask: Arc::default(),
            };
            let stored = self.stored.remove(&id);
            let in_target = match run.checkpoint_target() {
                None => None,
                Some(target) => {
                    let asking = run.outputs.target.checkpoint(&shard.key);
                    let checkpoint = within(OPEN_TIMEOUT, asking).await.map_err(problem)?;
                    Some(InTarget { checkpoint, target })
                }
            };
            let resume = Resume::of(stored.as_ref(), run.pipe().parallelism, in_target);
            if resume.is_ended {
                let children = children(known, &id);
                if children.is_empty() {
                    let problem = format!("the stream does not list the children of {id} yet");
                    return Err(Stop::Problem(problem));
                }
                next.extend(self.order.finish(&id, &children));
                continue;
            }
            let position = match resume.floor() {
                Some(floor) if floor.within.is_some() => {
                    Position::At(floor.sequence_number.to_string())
                }
                Some(floor) => Position::After(floor.sequence_number.to_string()),
                None => run.services.start_in(&self.start, &id).await?,
            };
            let start = match self.start.position() {
                Position::TrimHorizon => TRIM_HORIZON,
                _ => AT_TIMESTAMP,
            };
            (run.journal.ledger()).open(&shard.id, start, resume.clone(), stored.as_ref());
            ready.push(Ready {
                shard,
                resume,
                position,
            });
        }
        Ok(ready)
    }

    fn read(&self, ready: Vec<Ready>) {
        let run = &self.run;
        for ready in ready {
            let files = self.files.as_ref();
            let id = ready.shard.id.clone();
            let task = ShardTask {
                route: Route::start(run, &ready.shard, ready.resume.lanes, files, true),
                run: Arc::clone(run),
                shard: ready.shard,
                position: ready.position,
                place: run.report.new_place(),
            };
            let ended = self.ended.clone();
            run.tasks.spawn(async move {
                let children = task.run().await?;
                ended.send((id, children)).map_err(|_| Stop::Stopped)
            });
        }
    }
}

async fn store_positions(run: Arc<Run>) -> Result<(), Stop> {
    let mut ticks = interval(STORE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        run.tasks.unless_stopped(ticks.tick()).await?;
        run.journal.flush().await?;
    }
}

/// A list can lack the newest shards for a moment. Those have higher IDs than all that it has.
fn has_expired(shard: &str, known: &[Shard]) -> bool {
    known.iter().all(|it| it.shard_id != shard) && known.iter().any(|it| *it.shard_id > *shard)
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
