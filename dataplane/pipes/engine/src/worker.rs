//! Runs the pipes of a group together with the other workers of the group. Never waits for a pipe, except at its own end.
//!
//! The owner of a pipe's lease decides which workers share its shards. Before a worker changes the lease, it removes the layout, and
//! gives those workers time to store their positions. That only avoids duplicates: the lease fences them in any case.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anabranch_client::CallError;
use anabranch_wire::pipe_state::{HEALTH, PipeEntries, PipeLease, SHARES};
use anabranch_wire::versioned_json::Unreadable;
use futures_util::future::BoxFuture;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::budget::Budget;
use super::expiry::OriginTask;
use super::pipe_task::PipeTask;
use super::services::{RealServices, Services};
use super::shards::Membership;
use crate::assignment::{BEAT_INTERVAL, Liveness, Workers, assign, next_lease};
use crate::configured::ConfiguredPipe;
use crate::environment::Environment;
use crate::report::{PipePhase, PipeReport, PipeRole};
use crate::spread::{Balancer, Layout, Observation, checksum};
use crate::state::{PipeState, SharedState, Takeover};
use crate::stored::ReplayOrder;

/// Pipes that a worker releases or takes before it shows again that it runs.
const CHANGES_MAX: usize = 100;
/// How often a worker looks at the others while a pipe starts or changes hands.
const HANDOVER_INTERVAL: Duration = Duration::from_millis(500);
/// How long the other workers of a pipe get to notice that they have to stop, and to do so.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(9);

const UNKNOWN_SCOPE: &str = "the pipe continues at the position of an earlier Pipe with its name, because the worker may not create a \
    SelfSubjectReview: unless the Pipe was restored, reset it with `anabranch pipe move`";

/// Settings of a worker.
#[derive(Debug)]
pub struct WorkerSettings {
    /// Workers with the same group run the same pipes.
    pub group: String,
    /// A name that no other worker has.
    pub id: String,
    pub environment: Arc<Environment>,
    /// The pipes of the group. They can change at any time.
    pub pipes: watch::Receiver<Vec<Arc<ConfiguredPipe>>>,
}

/// Runs pipes.
pub struct Worker {
    group: String,
    id: String,
    pipes: watch::Receiver<Vec<Arc<ConfiguredPipe>>>,
    state: PipeState,
    services: Arc<dyn Services>,
    budget: Arc<Budget>,
    tasks: JoinSet<()>,
    running: BTreeMap<String, Running>,
    /// The leases that this worker has taken and not released.
    held: BTreeMap<String, Held>,
    /// Pipes that this worker would run if it could read their leases.
    blocked: BTreeSet<String>,
    /// Since when it waits for the other workers of a pipe to stop.
    draining: BTreeMap<String, Instant>,
    reports: Reports,
    /// The state at the last look.
    seen: Arc<SharedState>,
    /// Its paused pipes, for the pipes in a loop.
    paused: watch::Sender<BTreeSet<String>>,
    liveness: Liveness,
    looked: Instant,
    /// Until then, it looks more often.
    hurries: Instant,
    /// Whether it has sent a heartbeat. The first request creates the stream of the state.
    has_announced: bool,
}

/// What a worker has done for each pipe, by name. See [`PipeReport::role`].
pub type Reports = Arc<Mutex<BTreeMap<String, Arc<PipeReport>>>>;

type Pipes = BTreeMap<String, Arc<ConfiguredPipe>>;

struct Held {
    lease: PipeLease,
    balancer: Balancer,
}

/// The task for a whole pipe, or for a share of it.
struct Running {
    pipe: Arc<ConfiguredPipe>,
    lease: PipeLease,
    membership: Option<Membership>,
    is_paused: bool,
    stop: CancellationToken,
    task: AbortHandle,
    replay: watch::Sender<Option<ReplayOrder>>,
}

impl Running {
    fn is_owner(&self) -> bool {
        self.membership.as_ref().is_none_or(|it| it.share == 0)
    }
}

impl Worker {
    pub fn new(settings: WorkerSettings) -> Self {
        let state = PipeState::new(Arc::clone(&settings.environment.kinesis));
        let budget = Budget::within(settings.environment.memory_limit);
        let services = Arc::new(RealServices(settings.environment));
        let names = (settings.group, settings.id);
        Self::with(names, settings.pipes, state, services, budget)
    }

    pub(super) fn with(
        (group, id): (String, String),
        pipes: watch::Receiver<Vec<Arc<ConfiguredPipe>>>,
        state: PipeState,
        services: Arc<dyn Services>,
        budget: Budget,
    ) -> Self {
        Self {
            group,
            id,
            pipes,
            state,
            services,
            budget: Arc::new(budget),
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
            held: BTreeMap::new(),
            blocked: BTreeSet::new(),
            draining: BTreeMap::new(),
            reports: Reports::default(),
            seen: Arc::default(),
            paused: watch::Sender::default(),
            liveness: Liveness::default(),
            looked: Instant::now(),
            hurries: Instant::now(),
            has_announced: false,
        }
    }

    /// What the pipes of this worker do.
    pub fn reports(&self) -> Reports {
        Arc::clone(&self.reports)
    }

    /// Runs pipes until `stop` is cancelled. Boxed, so that the crate of the binary does not compile all pipes again.
    pub fn run(self, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(self.run_until(stop))
    }

    async fn run_until(mut self, stop: CancellationToken) {
        while !stop.is_cancelled() {
            match self.look().await {
                Ok(true) => continue,
                Ok(false) => {}
                // Running pipes continue. They find out themselves if they lose their leases.
                Err(error) => warn!(%error, "cannot read the state of the pipes, retrying"),
            }
            let hurries = Instant::now() < self.hurries;
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                Ok(()) = self.pipes.changed() => {}
                Some(_) = self.tasks.join_next() => {}
                () = sleep(if hurries { HANDOVER_INTERVAL } else { BEAT_INTERVAL }) => {}
            }
        }
        if !self.has_announced {
            return;
        }
        for running in self.running.values() {
            running.stop.cancel();
        }
        if let Err(error) = self.hand_over().await {
            warn!(%error, "pipes not released: another worker takes them later");
        }
        // A panic is in the log.
        while self.tasks.join_next().await.is_some() {}
        let ending = (self.state).beat(&self.group, &self.id, None, PipeEntries::new());
        if let Err(error) = ending.await {
            warn!(%error, "the other workers notice the end of this one later");
        }
    }

    /// Releases the leases, so that another worker can take them at once.
    async fn hand_over(&mut self) -> Result<(), CallError> {
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        let mut is_spread = false;
        for (name, held) in &self.held {
            let running = self.running.get(name);
            if running.is_some_and(|it| it.membership.is_some()) || self.draining.contains_key(name)
            {
                is_spread = true;
                self.state.end_layout(name, &json!(held.lease)).await?;
            }
        }
        while self.tasks.join_next().await.is_some() {}
        // The owners of other pipes may wait for this worker.
        let shared = self.running.iter().filter(|(_, it)| !it.is_owner());
        let shared = shared.map(|(name, _)| (format!("{SHARES}{name}/{}", self.id), Value::Null));
        let mut shared: PipeEntries = shared.collect();
        for (name, running) in self.running.iter().filter(|(_, it)| it.is_owner()) {
            let report = self.report(name);
            if report.has_other_losses(self.seen.health.get(name)) {
                shared.insert(format!("{HEALTH}{name}"), report.stored(&running.pipe));
            }
        }
        if !shared.is_empty() {
            let now = Some(self.services.now());
            self.state.beat(&self.group, &self.id, now, shared).await?;
        }
        let workers = self.liveness.workers(&self.group, &self.seen.levels);
        while is_spread && Instant::now() < deadline {
            let state = self.state.shared().await?;
            if !(self.held.keys()).any(|name| state.is_shared(name, &workers)) {
                break;
            }
            sleep(HANDOVER_INTERVAL).await;
        }
        for (name, held) in std::mem::take(&mut self.held) {
            let stored = json!(held.lease);
            self.state.release(&name, &held.lease, &stored).await?;
        }
        Ok(())
    }

    /// Returns whether there is more to do at once.
    async fn look(&mut self) -> Result<bool, CallError> {
        while self.tasks.try_join_next().is_some() {}
        self.running.retain(|_, it| !it.task.is_finished());
        let pipes = self.pipes.borrow_and_update().clone();
        let pipes = pipes.into_iter().map(|it| (it.pipe.name.clone(), it));
        let pipes: Pipes = pipes.collect();
        if pipes.is_empty() && self.held.is_empty() && self.lock_reports().is_empty() {
            return Ok(false);
        }
        self.has_announced = true;
        let now = Some(self.services.now());
        let reports = self.changed_reports(&pipes);
        self.state.beat(&self.group, &self.id, now, reports).await?;
        let state = Arc::new(self.state.shared().await?);
        let before = std::mem::replace(&mut self.seen, Arc::clone(&state));
        if before.paused != state.paused {
            self.paused.send_replace(state.paused.clone());
        }
        let since = std::mem::replace(&mut self.looked, Instant::now());
        self.liveness.observe(&state.workers, self.looked - since);
        let names = pipes.keys().map(String::as_str).collect();
        let workers = self.liveness.workers(&self.group, &state.levels);
        let changes = assign(&self.id, &names, &state.leases, &workers);
        self.update_running(&pipes, &before, &changes.keep, &workers);
        self.join(&pipes, &workers);

        // Also those that this worker has, but does not run: after a change, or after the task has ended.
        let mut take: Vec<String> = changes.take.into_iter().chain(changes.keep).collect();
        let unreadable = take.iter();
        self.block(unreadable.filter_map(|name| Some((name, state.unreadable.get(name)?))));
        take.retain(|name| !self.blocked.contains(name));
        let mut release = changes.release;
        self.drain([&mut take, &mut release], &workers).await?;
        let has_more = take.len().max(release.len()) > CHANGES_MAX;
        for name in release.iter().take(CHANGES_MAX) {
            let lease = &state.leases[name];
            let stored = &state.stored_leases[name];
            self.state.release(name, lease, stored).await?;
            self.held.remove(name);
        }
        for name in take.iter().take(CHANGES_MAX) {
            self.take(&pipes[name], &workers).await?;
        }
        self.update_roles(&pipes, &workers);
        let forgotten = self.liveness.forgotten().next();
        if let Some((key, beat)) = forgotten.map(|(key, beat)| (key.clone(), beat.clone())) {
            self.state.forget_worker(&key, beat).await?;
        }
        Ok(has_more)
    }

    /// Stops the tasks whose manifest, lease or layout has changed. Passes on the commands of users.
    fn update_running(
        &mut self,
        pipes: &Pipes,
        before: &SharedState,
        keep: &[String],
        workers: &Workers,
    ) {
        let state = Arc::clone(&self.seen);
        for (name, running) in &self.running {
            let report = self.report(name);
            let layout = state.layouts.get(name);
            let mut is_current = pipes.get(name) == Some(&running.pipe)
                && state.leases.get(name) == Some(&running.lease)
                && running.is_paused == state.paused.contains(name)
                && running.membership.is_some() == layout.is_some();
            if !running.is_owner() {
                is_current &= state.has_owner(name, workers);
            } else if let Some(held) = self.held.get_mut(name).filter(|_| is_current) {
                let mut others = state.other_shares(name);
                let reported = others.iter().map(|(worker, it)| (*worker, it.is_some()));
                let reported: Vec<_> = reported.collect();
                for (worker, share) in &mut others {
                    let is_silent =
                        workers.late.contains(*worker) || !workers.all.contains(*worker);
                    *share = share.filter(|_| !is_silent);
                }
                report.set_others(&others);
                let seen = Observation {
                    now: self.looked,
                    workers,
                    others: &reported,
                    load: report.load(),
                    is_replaying: state.replays.contains_key(name),
                };
                is_current = keep.binary_search(name).is_ok()
                    && (running.stop.is_cancelled()
                        || !held.balancer.observe(name, &self.id, &seen));
            }
            if !is_current {
                report.stopping();
                running.stop.cancel();
            }
            if let Some(membership) = &running.membership
                && layout != before.layouts.get(name)
            {
                membership.changed.notify_one();
            }
            pass_on(&state, name, workers, &report);
            let order = state.replays.get(name);
            if running.replay.borrow().as_ref() != order {
                running.replay.send_replace(order.cloned());
            }
        }
        self.held.retain(|name, _| {
            let owner = state.leases.get(name).and_then(|it| it.owner.as_ref());
            owner == Some(&self.id)
        });
    }

    /// Starts the shares that other workers have given to this one.
    fn join(&mut self, pipes: &Pipes, workers: &Workers) {
        let state = Arc::clone(&self.seen);
        for (name, layout) in &state.layouts {
            let share = layout.share_of_worker(&self.id).filter(|share| *share > 0);
            if let Some((share, pipe)) = share.zip(pipes.get(name))
                && !self.running.contains_key(name)
                && !state.paused.contains(name)
                && state.has_owner(name, workers)
                && layout.manifest == checksum(&pipe.pipe)
            {
                self.start(pipe, state.leases[name].clone(), Some(share), workers);
            }
        }
    }

    /// Keeps the pipes that no worker runs any more, and asks the workers of the others to stop.
    async fn drain(
        &mut self,
        lists: [&mut Vec<String>; 2],
        workers: &Workers,
    ) -> Result<(), CallError> {
        let state = Arc::clone(&self.seen);
        let now = self.looked;
        let mut draining = BTreeMap::new();
        let mut ending = Vec::new();
        for names in lists {
            names.retain(|name| {
                let running = self.running.get(name);
                if running.is_some_and(|it| !it.stop.is_cancelled()) {
                    return false;
                }
                let since = self.draining.get(name).copied().unwrap_or(now);
                let waits = state.is_shared(name, workers) && now - since < DRAIN_TIMEOUT;
                if state.is_shared(name, workers) {
                    draining.insert(name.clone(), since);
                    ending.extend(state.layouts.contains_key(name).then(|| name.clone()));
                }
                !waits && running.is_none()
            });
        }
        self.draining = draining;
        for name in ending.iter().take(CHANGES_MAX) {
            (self.state.end_layout(name, &state.stored_leases[name])).await?;
        }
        Ok(())
    }

    /// Replaces the blocked pipes, and reports why they do not run. Their leases stay as they are.
    fn block<'a>(&mut self, pipes: impl Iterator<Item = (&'a String, &'a Unreadable)>) {
        let before = std::mem::take(&mut self.blocked);
        for (name, error) in pipes {
            if !before.contains(name) {
                warn!(pipe = name, %error, "pipe blocked");
            }
            self.report(name).stopped(Some(error.to_string()));
            self.blocked.insert(name.clone());
        }
    }

    /// A report outlasts its task, so that its counters do.
    fn update_roles(&mut self, pipes: &Pipes, workers: &Workers) {
        let mut waiting = BTreeSet::new();
        for name in pipes.keys().filter(|it| !self.running.contains_key(*it)) {
            let owner = self.seen.leases.get(name).and_then(|it| it.owner.as_ref());
            if let Some(owner) = owner.filter(|it| workers.foreign.contains(*it)) {
                let problem = format!(
                    "the worker {owner}, which has other manifests, has a pipe with this name: stop it there"
                );
                self.report(name).stopped(Some(problem));
                waiting.insert(name);
            }
        }
        let mut hurries = !self.draining.is_empty();
        self.lock_reports().retain(|name, report| {
            let role = if self.held.contains_key(name) || self.blocked.contains(name) {
                PipeRole::Owner
            } else if self.running.contains_key(name) {
                PipeRole::Member
            } else if waiting.contains(name) {
                PipeRole::Waiting
            } else {
                PipeRole::None
            };
            report.set_role(role);
            hurries |= role != PipeRole::None && report.health().phase == PipePhase::Starting;
            role != PipeRole::None || pipes.contains_key(name)
        });
        if hurries {
            self.hurries = Instant::now() + BEAT_INTERVAL;
        }
    }

    /// What the pipes do, where the state says something else. An idle pipe writes nothing.
    fn changed_reports(&self, pipes: &Pipes) -> PipeEntries {
        let workers = self.liveness.workers(&self.group, &self.seen.levels);
        let mut entries = PipeEntries::new();
        for (name, shares) in &self.seen.shares {
            let ended = shares.keys();
            let ended = ended.filter(|it| **it == self.id || !workers.all.contains(*it));
            entries.extend(ended.map(|it| (format!("{SHARES}{name}/{it}"), Value::Null)));
        }
        for (name, report) in &*self.lock_reports() {
            if let Some(running) = self.running.get(name).filter(|it| !it.is_owner()) {
                let share = report.share(&running.pipe, running.lease.epoch);
                let key = format!("{SHARES}{name}/{}", self.id);
                let stored = self.seen.shares.get(name).and_then(|it| it.get(&self.id));
                if stored.and_then(Option::as_ref) == Some(&share) {
                    entries.remove(&key);
                } else {
                    entries.insert(key, json!(share));
                }
            } else if let Some(pipe) = pipes.get(name)
                && (self.held.contains_key(name) || self.blocked.contains(name))
            {
                let health = report.stored(pipe);
                if self.seen.health.get(name) != Some(&health) {
                    entries.insert(format!("{HEALTH}{name}"), health);
                }
            }
        }
        entries
    }

    /// Takes the lease of a pipe, and runs it.
    async fn take(
        &mut self,
        configured: &Arc<ConfiguredPipe>,
        workers: &Workers,
    ) -> Result<(), CallError> {
        let pipe = &configured.pipe;
        let name = &configured.pipe.name;
        let state = &self.seen;
        let uid = state.uids.get(name).map(String::as_str);
        if pipe.replaces(uid) {
            info!(pipe = name, "pipe created again, removing its old position");
            self.hurries = Instant::now() + BEAT_INTERVAL;
            return self.state.remove_pipe(name, uid).await;
        }
        let before = state.leases.get(name);
        let now = self.services.now();
        let latest = (pipe.latest_at).or(before.map_or(pipe.created_at, |_| pipe.applied_at));
        let from = (pipe.from.as_str(), latest.map_or(now, |it| it.min(now)));
        let lease = next_lease(&self.id, from, before, now);
        let is_paused = pipe.is_paused || state.paused.contains(name);
        let held = self.held.get(name).filter(|_| !is_paused);
        let chosen = held.map(|it| it.balancer.workers(name, &self.id, workers));
        let report = self.report(name);
        report.set_others(&[]);
        report.stopping();
        if held.is_none() {
            report.stopped(None);
            report.resume(&pipe.stream, state.health.get(name));
        }
        if pipe.may_replace(uid) {
            report.warning(name, UNKNOWN_SCOPE);
        }
        let takeover = Takeover {
            before: before.zip(state.stored_leases.get(name)),
            layout: Layout::new(&lease, checksum(pipe), chosen.unwrap_or_default()),
            lease: &lease,
            uid: pipe.uid.as_deref(),
            health: report.stored(configured),
        };
        let Some(layout) = self.state.take(name, takeover).await? else {
            return Ok(());
        };
        if let Some(layout) = &layout {
            let others = layout.shares[1..].iter().map(|it| (&*it.worker, None));
            report.set_others(&others.collect::<Vec<_>>());
        }
        self.start(configured, lease.clone(), layout.map(|_| 0), workers);
        let balancer = self.held.remove(name).map(|it| it.balancer);
        let balancer = balancer.unwrap_or_default();
        self.held.insert(name.clone(), Held { lease, balancer });
        Ok(())
    }

    fn start(
        &mut self,
        configured: &Arc<ConfiguredPipe>,
        lease: PipeLease,
        share: Option<usize>,
        workers: &Workers,
    ) {
        let name = &configured.pipe.name;
        let state = &self.seen;
        let report = self.report(name);
        if share > Some(0) {
            report.joined();
        }
        pass_on(state, name, workers, &report);
        let stop = CancellationToken::new();
        let (replay, orders) = watch::channel(state.replays.get(name).cloned());
        let is_paused = state.paused.contains(name);
        let membership = share.map(|share| Membership {
            share,
            changed: Arc::default(),
        });
        let origin = OriginTask {
            pipe: name.clone(),
            stream: configured.pipe.stream.clone(),
            lease: lease.clone(),
            state: self.state.clone(),
            services: Arc::clone(&self.services),
            report: Arc::clone(&report),
        };
        let task = if configured.pipe.is_paused || is_paused {
            report.paused();
            self.tasks
                .spawn(origin.beside(stop.clone().cancelled_owned()))
        } else {
            info!(pipe = name, share, "pipe started");
            let task = PipeTask {
                configured: Arc::clone(configured),
                worker: self.id.clone(),
                lease: lease.clone(),
                membership: membership.clone(),
                state: self.state.clone(),
                services: Arc::clone(&self.services),
                budget: Arc::clone(&self.budget),
                report,
                replay: orders,
                paused: self.paused.subscribe(),
            };
            let running = Box::pin(task.run(stop.clone()));
            match share {
                Some(1..) => self.tasks.spawn(running),
                _ => self.tasks.spawn(origin.beside(running)),
            }
        };
        let running = Running {
            pipe: Arc::clone(configured),
            lease,
            membership,
            is_paused,
            stop,
            task,
            replay,
        };
        self.running.insert(name.clone(), running);
        self.hurries = Instant::now() + BEAT_INTERVAL;
    }

    fn report(&self, name: &str) -> Arc<PipeReport> {
        Arc::clone(self.lock_reports().entry(name.to_owned()).or_default())
    }

    fn lock_reports(&self) -> MutexGuard<'_, BTreeMap<String, Arc<PipeReport>>> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Tells the tasks of a pipe what users and other workers have stored.
fn pass_on(state: &SharedState, pipe: &str, workers: &Workers, report: &PipeReport) {
    report.skip(state.skipped.get(pipe));
    report.set_has_old_workers(workers.has_old);
    (report.letters).raise(state.replay_ends.get(pipe).copied().unwrap_or(0));
}
