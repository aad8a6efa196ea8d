//! Runs one pipe, or this worker's share of it: opens the target, stores the positions, and starts again after an error.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use anabranch_client::Position;
use anabranch_crds::DesiredPipe;
use anabranch_crds::desired_pipe::Target as Spec;
use anabranch_crds::pipe::PipeSource;
use anabranch_domain::copy_mark::OriginId;
use anabranch_formats::Format;
use anabranch_pipe_api::pipe_state::{PipeEntries, PipeLease};
use anabranch_pipes_records::{DeliveryError, RunKind, Source};
use anabranch_wire::shapes::StreamDescriptionSummary;
use futures_util::TryFutureExt as _;
use futures_util::future::try_join;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::configured::ConfiguredPipe;
use crate::memory::budget::Budget;
use crate::mirror::creation::create_target;
use crate::mirror::positions::{carry_positions, search_originals};
use crate::mirror::quota::DescribeQuotas;
use crate::mirror::{
    SourceDescription, SourceWatch, identify_target, read_failure, returned_copies,
};
use crate::model::assignment::parse_start;
use crate::model::intake::Intake;
use crate::model::retry::RETRY_BACKOFF;
use crate::pipe::copies::keep_protected;
use crate::pipe::shards::{Membership, OPEN_TIMEOUT, Shards};
use crate::progress::journal::{Counter, Journal, Owner, STORE_INTERVAL};
use crate::progress::ledger::Ledger;
use crate::read::expiry::OriginTask;
use crate::replay::discards;
use crate::replay::orders::Replays;
use crate::run::format::{format_for, watch_format};
use crate::run::other_sites::OtherSites;
use crate::run::purge::PurgeWatch;
use crate::run::services::{Outputs, Services};
use crate::run::standby_gate::StandbyGate;
use crate::run::{Run, within};
use crate::state::pipe_state::{PipeState, TOTALS};
use crate::state::stored::{PositionBuilder, ReplayOrder, input_key};
use crate::status::report::{Cause, PipeReport};
use crate::tasks::{Stop, Tasks};

/// How often a target that stores checkpoints is asked whether it still has them.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);
/// How often a pipe checks whether its target stream or table still exists. The response of a catalog lists all snapshots.
const EXISTENCE_INTERVAL: Duration = Duration::from_secs(20);
/// How long a stop waits for batches that are being sent.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// A start that takes longer is reported.
const START_QUIET: Duration = Duration::from_secs(2);
/// The pause after an error, before the pipe starts again.
const BACKOFF: Duration = Duration::from_secs(2);

pub(crate) struct PipeTask {
    pub(crate) configured: Arc<ConfiguredPipe>,
    pub(crate) worker: String,
    pub(crate) lease: PipeLease,
    /// `None` if this worker has all shards.
    pub(crate) membership: Option<Membership>,
    pub(crate) state: PipeState,
    pub(crate) services: Arc<dyn Services>,
    pub(crate) budget: Arc<Budget>,
    pub(crate) quotas: Arc<DescribeQuotas>,
    pub(crate) report: Arc<PipeReport>,
    pub(crate) replay: watch::Receiver<Option<ReplayOrder>>,
    /// The pipes that are paused by command.
    pub(crate) paused: watch::Receiver<BTreeSet<String>>,
}

/// A run that has started, and its shards.
struct Started {
    run: Arc<Run>,
    shards: Shards,
}

/// The stream that a run reads.
struct Input {
    /// The services with the streams of its server.
    services: Arc<dyn Services>,
    summary: StreamDescriptionSummary,
    /// See [`PositionBuilder::stream`].
    key: String,
}

impl PipeTask {
    /// Runs the pipe until `stop` is cancelled or the lease is lost.
    pub(crate) async fn run(self, stop: CancellationToken) {
        let pipe = &self.configured.pipe.name;
        self.report.reads(self.configured.pipe.local_stream());
        self.report.set_secrets(self.configured.secret_mask());
        let mut is_restart = false;
        loop {
            let problem = match self.run_once(&stop, is_restart).await {
                _ if stop.is_cancelled() => break,
                Stop::LeaseLost => {
                    info!(pipe, "another worker runs the pipe, or it was moved");
                    break;
                }
                Stop::Reassigned => break,
                change @ (Stop::Purged | Stop::NewFormat) => {
                    info!(pipe, ?change, "stream changed, reading it again");
                    self.report.stopped(None);
                    is_restart = true;
                    continue;
                }
                Stop::Superseded => "the target has another position than expected".to_owned(),
                Stop::Stopped => "a task has ended early".to_owned(),
                Stop::Problem(problem) => self.report.without_secrets(&problem),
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

    /// Starts the pipe, and runs it until it stops. Stores its last positions, and returns why it has stopped.
    async fn run_once(&self, stop: &CancellationToken, is_restart: bool) -> Stop {
        let tasks = Tasks::new(stop);
        let _aborts = tasks.abort.clone().drop_guard();
        let mut started = None;
        let running = async {
            let Started { run, shards } = self.start_reporting_delay(&tasks, is_restart).await?;
            started = Some(Arc::clone(&run));
            self.report.starts.started(run.pipe());
            let window = run.pipe().batch.window;
            let reporting = shards
                .counted_expired()
                .map_ok(|()| self.report.started(window));
            try_join(reporting, shards.follow()).await.map(drop)
        };
        if let Err(error) = tasks.unless_stopped(running).await.flatten() {
            tasks.fail(error);
        }
        tasks.shut_down(STOP_TIMEOUT).await;
        let failure = tasks.take_failure().unwrap_or(Stop::Stopped);
        match started.filter(|_| !matches!(failure, Stop::LeaseLost)) {
            Some(run) => match run.journal.flush().await {
                Ok(()) | Err(Stop::Stopped) => failure,
                Err(error) => error,
            },
            None => failure,
        }
    }

    /// Starts the pipe, and reports it if that takes long.
    async fn start_reporting_delay(
        &self,
        tasks: &Arc<Tasks>,
        is_restart: bool,
    ) -> Result<Started, Stop> {
        // The start of a mirror describes its source. The wait for that turn is no trouble.
        if let Some(source) = &self.configured.pipe.source {
            self.quotas.of(source).turn().await;
        }
        let mut starting = Box::pin(self.start(tasks, is_restart));
        if let Ok(started) = timeout(START_QUIET, &mut starting).await {
            return started;
        }
        let place = self.report.new_place();
        let cause = match self.configured.pipe.source {
            Some(_) => Cause::Source,
            None => Cause::Target,
        };
        self.report.slow_start(place, cause);
        let started = starting.await;
        self.report.clear(place);
        started
    }

    async fn start(&self, tasks: &Arc<Tasks>, is_restart: bool) -> Result<Started, Stop> {
        let pipe = &self.configured.pipe;
        if self.configured.problem.is_some() {
            let mut paused = self.paused.clone();
            check_loop(&self.configured, &mut paused)?;
            tasks.spawn(watch_loop(
                Arc::clone(&self.configured),
                paused,
                Arc::clone(tasks),
            ));
        }
        anabranch_pipes_records::Filter::parse(&pipe.filter)
            .map_err(|error| Stop::Problem(error.to_string()))?;
        let input = self.input().await?;
        if input.summary.stream_status == "CREATING" {
            // The stream does not have all of its shards yet.
            let problem = format!("the stream {} is being created", pipe.stream);
            return Err(Stop::Problem(problem));
        }

        let share = self.membership.as_ref().map(|member| member.share);
        let owner = Owner {
            state: self.state.clone(),
            pipe: pipe.name.clone(),
            lease: self.lease.clone(),
            share,
        };
        let mut revision = Value::Null;
        let is_owner = share.unwrap_or(0) == 0;
        if is_restart || !is_owner {
            // A write of the last run may still be on its way, with the same lease.
            owner.write(&mut revision, None, PipeEntries::new()).await?;
        }

        let builder = PositionBuilder {
            pipe: pipe.name.clone(),
            worker: self.worker.clone(),
            stream: input.key.clone(),
        };
        let ledger = Ledger::new(builder.clone(), None);
        let counter = self.counter(share.unwrap_or(0)).await?;
        let mut journal = Journal::new(owner, ledger, counter, revision);
        if pipe.source.is_some() {
            journal.resume_witnesses().await?;
        }
        let run = self.open(&input, Arc::new(journal), tasks).await?;

        let start = parse_start(&self.lease.start).map_err(Stop::Problem)?;
        let mirrored = match &pipe.source {
            Some(source) => Some(self.start_mirror(&run, source, &input, &start).await?),
            None => None,
        };
        let mut shards = Shards::new(
            Arc::clone(&run),
            self.state.clone(),
            builder.clone(),
            self.lease.clone(),
            start,
            self.membership.clone(),
        );
        shards.resume().await?;
        // Positions are stored by a task of their own, so that nothing else delays them.
        tasks.spawn(store_positions(Arc::clone(&run)));
        watch_format(&run);
        if run.checkpoint_target().is_some() {
            tasks.spawn(watch_target(Arc::clone(&run)));
        }
        let can_vanish = match pipe.target {
            Spec::Iceberg(_) => pipe.channel_revision.is_some(),
            Spec::Stream(_) => pipe.source.is_none(),
            _ => false,
        };
        if is_owner && can_vanish {
            tasks.spawn(watch_existence(Arc::clone(&run)));
        }
        if is_owner {
            let replays = Replays {
                builder,
                lease: self.lease.clone(),
                state: self.state.clone(),
                orders: self.replay.clone(),
            };
            tasks.spawn(keep_protected(Arc::clone(&run), input.summary, mirrored));
            tasks.spawn(discards::keep_up(Arc::clone(&run), self.state.clone()));
            tasks.spawn(replays.run(Arc::clone(&run)));
        }
        Ok(Started { run, shards })
    }

    /// Prepares the target of a mirror, and starts the tasks that only a mirror has.
    async fn start_mirror(
        &self,
        run: &Arc<Run>,
        source: &PipeSource,
        input: &Input,
        start: &Position,
    ) -> Result<Arc<SourceDescription>, Stop> {
        create_target(run, &input.summary).await?;
        identify_target(run, &input.summary).await?;
        returned_copies::decide(run)
            .await
            .map_err(|error| read_failure(run.pipe(), error))?;
        let watch = SourceWatch::new(run, self.quotas.of(source), input.summary.clone(), start);
        let description = watch.description();
        run.tasks.spawn(watch.run());
        run.tasks.spawn(search_originals(Arc::clone(run)));
        if input.summary.origin_id.is_some() {
            let origin = OriginTask {
                configured: Arc::clone(&self.configured),
                lease: self.lease.clone(),
                state: self.state.clone(),
                services: Arc::clone(&run.services),
                report: Arc::clone(&self.report),
            };
            origin.once(&input.summary).await;
            run.standby_gate.close();
            run.tasks.spawn(carry_positions(Arc::clone(run)));
        }
        Ok(description)
    }

    async fn input(&self) -> Result<Input, Stop> {
        let pipe = &self.configured.pipe;
        let Some(source) = &pipe.source else {
            let summary = self.services.summary(&pipe.stream).await?;
            return Ok(Input {
                services: Arc::clone(&self.services),
                key: input_key(pipe, &summary),
                summary,
            });
        };
        let connecting = self.services.of_source(&self.configured, source);
        let services = within(OPEN_TIMEOUT, connecting)
            .await
            .map_err(|error| Stop::Problem(error.to_string()))?;
        let described = services.summary(&source.arn).await;
        let summary = described.map_err(|error| read_failure(pipe, error))?;
        services
            .check_elsewhere(&summary)
            .await
            .map_err(Stop::Problem)?;
        Ok(Input {
            services,
            key: input_key(pipe, &summary),
            summary,
        })
    }

    /// Continues the stored counts of a share. No earlier write may be on its way.
    async fn counter(&self, share: usize) -> Result<Counter, Stop> {
        let pipe = &self.configured.pipe.name;
        let stored = self.state.totals(pipe).await?;
        self.report.add_stored(&stored);
        self.report.totals.lock().own_share = share;
        Ok(Counter {
            report: Arc::clone(&self.report),
            key: format!("{TOTALS}{pipe}/{share}"),
        })
    }

    async fn open(
        &self,
        input: &Input,
        journal: Arc<Journal>,
        tasks: &Arc<Tasks>,
    ) -> Result<Arc<Run>, Stop> {
        let source = Source {
            origin_id: origin_of_copies(&self.configured.pipe, &input.summary),
            ..Source::new(&self.configured.pipe, &input.summary)
        };
        let format = format_for(&*self.services, &self.configured.pipe).await;
        let format = format.map_err(Stop::Problem)?;
        let outputs = within(
            OPEN_TIMEOUT,
            self.open_outputs(&source, &journal, format.as_deref()),
        )
        .await
        .map_err(|error| {
            self.report.starts.failed(&self.configured, &error);
            Stop::Problem(error.to_string())
        })?;
        let pipe = &self.configured.pipe;
        let purge = input.services.purge(&pipe.stream).await;
        let purge = purge.map_err(|error| read_failure(pipe, error))?;
        let capabilities = outputs.target.capabilities();
        let intake = Intake::new(&self.configured.pipe, capabilities.unit, format);
        Ok(Arc::new(Run {
            configured: Arc::clone(&self.configured),
            source,
            services: Arc::clone(&input.services),
            budget: Arc::clone(&self.budget),
            report: Arc::clone(&self.report),
            outputs,
            capabilities,
            intake: Arc::new(intake.map_err(Stop::Problem)?),
            journal,
            tasks: Arc::clone(tasks),
            kind: RunKind::Live,
            delivered: AtomicU64::new(0),
            given_up: AtomicU64::new(0),
            standby_gate: StandbyGate::default(),
            purges: Arc::new(PurgeWatch::new(purge.purged_before)),
            other_sites: (pipe.target.upserts())
                .then(|| OtherSites::new(self.state.clone(), &pipe.name)),
        }))
    }

    async fn open_outputs(
        &self,
        source: &Source,
        journal: &Arc<Journal>,
        format: Option<&Format>,
    ) -> Result<Outputs, DeliveryError> {
        let configured = &self.configured;
        let outputs = self
            .services
            .open(configured, journal.clone(), format)
            .await?;
        if self
            .membership
            .as_ref()
            .is_some_and(|member| member.share > 0)
        {
            return Ok(outputs);
        }
        let has_started = self.report.starts.has_started(&configured.pipe);
        // A new channel would otherwise be active for minutes before its first write fails.
        if configured.pipe.channel_revision.is_some() && !has_started {
            self.services.check_buckets(configured).await?;
        }
        outputs.target.prepare(source, has_started).await?;
        Ok(outputs)
    }
}

/// A transformation makes new records, which may enter any stream. But a failover has to recognise all records of a mirror.
fn origin_of_copies(pipe: &DesiredPipe, input: &StreamDescriptionSummary) -> Option<i64> {
    match &pipe.source {
        Some(source) => {
            (input.origin_id).or_else(|| Some(OriginId::of_arn(&source.arn).to_number()))
        }
        None => input.origin_id.filter(|_| pipe.transform.is_none()),
    }
}

/// Fails if the pipe is in a loop with pipes that are not paused.
fn check_loop(
    configured: &ConfiguredPipe,
    paused: &mut watch::Receiver<BTreeSet<String>>,
) -> Result<(), Stop> {
    let problem = configured.problem_without(&paused.borrow_and_update());
    problem.map_or(Ok(()), |problem| Err(Stop::Problem(problem)))
}

/// Stops the pipe when another pipe of its loop is resumed.
async fn watch_loop(
    configured: Arc<ConfiguredPipe>,
    mut paused: watch::Receiver<BTreeSet<String>>,
    tasks: Arc<Tasks>,
) -> Result<(), Stop> {
    loop {
        tasks
            .unless_stopped(paused.changed())
            .await?
            .map_err(|_| Stop::Stopped)?;
        check_loop(&configured, &mut paused)?;
    }
}

async fn store_positions(run: Arc<Run>) -> Result<(), Stop> {
    let mut ticks = interval(STORE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        run.tasks.unless_stopped(ticks.tick()).await?;
        let floor = run.report.letters.floor();
        run.journal.flush().await?;
        run.report.letters.note_stored(floor);
    }
}

/// Restarts the pipe after a failover, which a shard without new records would not notice.
async fn watch_target(run: Arc<Run>) -> Result<(), Stop> {
    loop {
        run.tasks.unless_stopped(sleep(WATCH_INTERVAL)).await?;
        let asking = within(run.capabilities.timeout, run.outputs.target.has_lost());
        // An outage matters only to records, and their lanes report it.
        if matches!(run.tasks.unless_stopped(asking).await?, Ok(true)) {
            return Err(Stop::Superseded);
        }
    }
}

/// Reports that the target stream or the table of a channel is gone, which the next batch might notice only much later.
async fn watch_existence(run: Arc<Run>) -> Result<(), Stop> {
    let place = run.report.new_place();
    loop {
        run.tasks.unless_stopped(sleep(EXISTENCE_INTERVAL)).await?;
        let mut backoff = RETRY_BACKOFF;
        let ask = || within(run.capabilities.timeout, run.outputs.target.refresh());
        while let Err(error) = run.tasks.unless_stopped(ask()).await? {
            run.outage(place, &error, &mut backoff).await?;
        }
        run.report.clear(place);
    }
}
