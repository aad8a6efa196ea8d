//! Runs the pipes of a group together with the other workers of the group. Never waits for a pipe, except at its own end.
//!
//! The owner of a pipe's lease decides which workers share its shards. Before a worker changes the lease, it removes the layout, and
//! gives those workers time to store their positions. That only avoids duplicates: the lease fences them in any case.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::CallError;
use anabranch_crds::desired_pipe::is_in_future;
use anabranch_crds::refusal::RESET_TO_FUTURE;
use anabranch_pipe_api::pipe_state::{HEALTH, PipeEntries, PipeLease, SHARES};
use anabranch_pipes_targets::Environment;
use anabranch_wire::versioned_json::Unreadable;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::configured::ConfiguredPipe;
use crate::memory::budget::Budget;
use crate::mirror::quota::DescribeQuotas;
use crate::model::assignment::{HEARTBEAT_INTERVAL, Liveness, Workers, assign, next_lease};
use crate::model::health::PipePhase;
use crate::model::spread::{Balancer, Layout, Member, Observation, checksum};
use crate::pipe::pipe_task::PipeTask;
use crate::pipe::shards::Membership;
use crate::read::expiry::OriginTask;
use crate::replay::listing;
use crate::run::services::Services;
use crate::state::pipe_state::{PipeState, SharedState, StoredLease, TakeOutcome, Takeover};
use crate::state::stored::ReplayOrder;
use crate::status::report::{PipeReport, PipeRole};
use crate::wiring::services::RealServices;

/// The most pipes that a worker releases or takes before its next heartbeat.
const CHANGES_MAX: usize = 100;
/// How often a worker reads the state while a pipe starts or moves to another worker.
const HANDOVER_INTERVAL: Duration = Duration::from_millis(500);
/// How often a worker with a mirror stores its heartbeat, and so the time from which the lag counts.
const MIRROR_INTERVAL: Duration = Duration::from_secs(1);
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
    quotas: Arc<DescribeQuotas>,
    tasks: JoinSet<()>,
    running: BTreeMap<String, Running>,
    /// The tasks that read a page of dead letters, by pipe.
    listings: BTreeMap<String, AbortHandle>,
    /// The leases that this worker has taken and not released.
    held: BTreeMap<String, Held>,
    /// Pipes that this worker would run if it could read their leases.
    blocked: BTreeSet<String>,
    /// Since when this worker has waited for the other workers of a pipe to stop.
    draining: BTreeMap<String, Instant>,
    reports: Reports,
    /// The state as it was last read.
    seen: Arc<SharedState>,
    /// The pipes that are paused in that state. The pipes in a loop watch them.
    paused: watch::Sender<BTreeSet<String>>,
    liveness: Liveness,
    /// The workers without a feature level that the log has named, as `GROUP/WORKER`.
    unsupported: BTreeSet<String>,
    last_reconcile: Instant,
    /// Until this time, the worker reads the state every [`HANDOVER_INTERVAL`].
    fast_poll_until: Instant,
    /// Whether the worker has sent a heartbeat. The first request creates the stream of the state.
    has_announced: bool,
}

/// What a worker has done for each pipe, by name. See [`PipeReport::role`].
pub type Reports = Arc<Mutex<BTreeMap<String, Arc<PipeReport>>>>;

type Pipes = BTreeMap<String, Arc<ConfiguredPipe>>;

/// A lease that this worker has.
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
        self.membership
            .as_ref()
            .is_none_or(|member| member.share == 0)
    }
}

impl Worker {
    pub fn new(settings: WorkerSettings) -> Self {
        let state = PipeState::new(Arc::clone(&settings.environment.kinesis));
        let budget = Budget::within(settings.environment.memory_limit);
        let services = Arc::new(RealServices::new(settings.environment));
        Self::with(
            settings.group,
            settings.id,
            settings.pipes,
            state,
            services,
            budget,
        )
    }

    pub(crate) fn with(
        group: String,
        id: String,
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
            quotas: Arc::default(),
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
            listings: BTreeMap::new(),
            held: BTreeMap::new(),
            blocked: BTreeSet::new(),
            draining: BTreeMap::new(),
            reports: Reports::default(),
            seen: Arc::default(),
            paused: watch::Sender::default(),
            liveness: Liveness::default(),
            unsupported: BTreeSet::new(),
            last_reconcile: Instant::now(),
            fast_poll_until: Instant::now(),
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
            match self.reconcile().await {
                Ok(true) => continue,
                Ok(false) => {}
                // Running pipes continue. They find out themselves if they lose their leases.
                Err(error) => warn!(%error, "cannot read the state of the pipes, retrying"),
            }

            let is_mirror = |running: &Running| running.pipe.pipe.source.is_some();
            let pause = if Instant::now() < self.fast_poll_until {
                HANDOVER_INTERVAL
            } else if self.running.values().any(is_mirror) {
                MIRROR_INTERVAL
            } else {
                HEARTBEAT_INTERVAL
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                Ok(()) = self.pipes.changed() => {}
                Some(_) = self.tasks.join_next() => {}
                () = sleep(pause) => {}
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
        let ending = self
            .state
            .heartbeat(&self.group, &self.id, None, PipeEntries::new());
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
            if running.is_some_and(|running| running.membership.is_some())
                || self.draining.contains_key(name)
            {
                is_spread = true;
                self.state.end_layout(name, &json!(held.lease)).await?;
            }
        }

        while self.tasks.join_next().await.is_some() {}
        // The owners of other pipes may wait until the shares of this worker are gone.
        let mut shared: PipeEntries = self
            .running
            .iter()
            .filter(|(_, running)| !running.is_owner())
            .map(|(name, _)| (format!("{SHARES}{name}/{}", self.id), Value::Null))
            .collect();
        for (name, running) in self
            .running
            .iter()
            .filter(|(_, running)| running.is_owner())
        {
            let report = self.report(name);
            if report.has_other_losses(self.seen.health.get(name)) {
                shared.insert(format!("{HEALTH}{name}"), report.stored(&running.pipe));
            }
        }

        if !shared.is_empty() {
            let now = Some(self.services.now());
            self.state
                .heartbeat(&self.group, &self.id, now, shared)
                .await?;
        }

        let workers = self.liveness.workers(&self.group);
        while is_spread && Instant::now() < deadline {
            let state = self.state.shared().await?;
            if !self.held.keys().any(|name| state.is_shared(name, &workers)) {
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

    /// Stores a heartbeat, reads the state, and starts and stops pipes to match it. Returns whether there is more to do at once.
    async fn reconcile(&mut self) -> Result<bool, CallError> {
        while self.tasks.try_join_next().is_some() {}
        self.running
            .retain(|_, running| !running.task.is_finished());

        let wanted = self.pipes.borrow_and_update().clone();
        let pipes: Pipes = wanted
            .into_iter()
            .map(|configured| (configured.pipe.name.clone(), configured))
            .collect();
        if pipes.is_empty() && self.held.is_empty() && self.reports.lock().is_empty() {
            return Ok(false);
        }

        self.has_announced = true;
        let now = Some(self.services.now());
        let reports = self.changed_reports(&pipes);
        // A task that ends after this line may have answered a query that the next read still shows.
        self.listings.retain(|_, task| !task.is_finished());
        self.state
            .heartbeat(&self.group, &self.id, now, reports)
            .await?;

        let mut state = self.state.shared().await?;
        state.pause_standby(pipes.values().map(|configured| &configured.pipe));
        let state = Arc::new(state);
        let before = std::mem::replace(&mut self.seen, Arc::clone(&state));
        if before.paused != state.paused {
            self.paused.send_replace(state.paused.clone());
        }
        let since = std::mem::replace(&mut self.last_reconcile, Instant::now());
        self.liveness
            .observe(&state.workers, self.last_reconcile - since);
        self.log_unsupported_workers(&before);

        let names = pipes.keys().map(String::as_str).collect();
        let workers = self.liveness.workers(&self.group);
        self.quotas.share_between(workers.all.len());
        let changes = assign(&self.id, &names, &state.leases, &workers);
        self.update_running(&pipes, &before, &changes.keep, &workers);
        self.join(&pipes, &workers);

        // The worker also takes the pipes that it has but does not run: after a change, or after the task has ended.
        let mut take: Vec<String> = changes.take.into_iter().chain(changes.keep).collect();
        self.block(
            take.iter()
                .filter_map(|name| Some((name, state.unreadable.get(name)?))),
        );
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
        self.answer_queries(&pipes);
        let forgotten = self.liveness.forgotten().next();
        if let Some((key, heartbeat)) =
            forgotten.map(|(key, heartbeat)| (key.clone(), heartbeat.clone()))
        {
            self.state.forget_worker(&key, heartbeat).await?;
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
                let reported: Vec<_> = others
                    .iter()
                    .map(|(worker, share)| Member {
                        worker,
                        has_reported: share.is_some(),
                    })
                    .collect();
                for (worker, share) in &mut others {
                    let is_silent =
                        workers.late.contains(*worker) || !workers.all.contains(*worker);
                    *share = share.filter(|_| !is_silent);
                }
                report.set_others(&others);
                let seen = Observation {
                    now: self.last_reconcile,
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

            pass_on(&state, name, &report);
            let order = state.replays.get(name);
            if running.replay.borrow().as_ref() != order {
                running.replay.send_replace(order.cloned());
            }
        }

        self.held.retain(|name, _| {
            let owner = state
                .leases
                .get(name)
                .and_then(|lease| lease.owner.as_ref());
            owner == Some(&self.id)
        });
    }

    /// Starts to read the pages of dead letters that gateways wait for.
    fn answer_queries(&mut self, pipes: &Pipes) {
        let state = Arc::clone(&self.seen);
        for (name, query) in &state.letter_queries {
            if let Some(pipe) = pipes.get(name)
                && self.held.contains_key(name)
                && !self.listings.contains_key(name)
            {
                let services = Arc::clone(&self.services);
                let answer = listing::answer(
                    services,
                    self.state.clone(),
                    Arc::clone(pipe),
                    query.clone(),
                );
                self.listings.insert(name.clone(), self.tasks.spawn(answer));
                // The query for the next page may follow.
                self.fast_poll_until = Instant::now() + HEARTBEAT_INTERVAL;
            }
        }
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
                self.start(pipe, state.leases[name].clone(), Some(share));
            }
        }
    }

    /// Keeps in the lists only the pipes that no worker runs any more, and asks the workers of the other pipes to stop.
    async fn drain(
        &mut self,
        lists: [&mut Vec<String>; 2],
        workers: &Workers,
    ) -> Result<(), CallError> {
        let state = Arc::clone(&self.seen);
        let now = self.last_reconcile;
        let mut draining = BTreeMap::new();
        let mut ending = Vec::new();
        for names in lists {
            names.retain(|name| {
                let running = self.running.get(name);
                if running.is_some_and(|running| !running.stop.is_cancelled()) {
                    return false;
                }
                let since = self.draining.get(name).copied().unwrap_or(now);
                let waits = state.is_shared(name, workers) && now - since < DRAIN_TIMEOUT;
                if state.is_shared(name, workers) {
                    draining.insert(name.clone(), since);
                    if state.layouts.contains_key(name) {
                        ending.push(name.clone());
                    }
                }
                !waits && running.is_none()
            });
        }
        self.draining = draining;
        for name in ending.iter().take(CHANGES_MAX) {
            self.state
                .end_layout(name, &state.stored_leases[name])
                .await?;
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
            self.report(name).cannot_take(error.to_string());
            self.blocked.insert(name.clone());
        }
    }

    /// Tells each report what this worker does for its pipe. A report outlasts its task, so that its counters do.
    fn update_roles(&mut self, pipes: &Pipes, workers: &Workers) {
        let mut waiting = BTreeSet::new();
        for name in pipes
            .keys()
            .filter(|name| !self.running.contains_key(*name))
        {
            let owner = self
                .seen
                .leases
                .get(name)
                .and_then(|lease| lease.owner.as_ref());
            if let Some(owner) = owner.filter(|owner| workers.foreign.contains(*owner)) {
                let problem = format!(
                    "the worker {owner}, which has other manifests, has a pipe with this name: stop it there"
                );
                self.report(name).cannot_take(problem);
                waiting.insert(name);
            }
        }

        let mut polls_fast = !self.draining.is_empty();
        self.reports.lock().retain(|name, report| {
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
            polls_fast |= role != PipeRole::None && report.health().phase == PipePhase::Starting;
            role != PipeRole::None || pipes.contains_key(name)
        });
        if polls_fast {
            self.fast_poll_until = Instant::now() + HEARTBEAT_INTERVAL;
        }
    }

    /// Names each running worker without a feature level once. The entry of a stopped one is the same as `before`.
    fn log_unsupported_workers(&mut self, before: &SharedState) {
        for (worker, heartbeat) in &self.seen.workers {
            let is_running = before.workers.get(worker).is_some_and(|it| it != heartbeat);
            let is_supported = self.seen.levels.contains(worker);
            if is_running && !is_supported && self.unsupported.insert(worker.clone()) {
                error!(
                    worker,
                    "a worker is too old to run beside this one: stop it, or upgrade through 0.6.0"
                );
            }
        }
    }

    /// The entries of health and shares that differ from the stored ones. An idle pipe writes nothing.
    fn changed_reports(&self, pipes: &Pipes) -> PipeEntries {
        let workers = self.liveness.workers(&self.group);
        let mut entries = PipeEntries::new();
        for (name, shares) in &self.seen.shares {
            let ended = shares
                .keys()
                .filter(|worker| **worker == self.id || !workers.all.contains(*worker));
            entries.extend(ended.map(|worker| (format!("{SHARES}{name}/{worker}"), Value::Null)));
        }

        for (name, report) in &*self.reports.lock() {
            if let Some(running) = self.running.get(name).filter(|running| !running.is_owner()) {
                let share = report.share(&running.pipe, running.lease.epoch);
                let key = format!("{SHARES}{name}/{}", self.id);
                let stored = self
                    .seen
                    .shares
                    .get(name)
                    .and_then(|shares| shares.get(&self.id));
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
            self.report(name).forget_totals();
            self.fast_poll_until = Instant::now() + HEARTBEAT_INTERVAL;
            return self.state.remove_pipe(name, uid).await;
        }
        let before = state.leases.get(name);
        let now = self.services.now();
        // `Latest` stands for the moment at which the user asked for it.
        let asked_at = pipe
            .latest_at
            .or(before.map_or(pipe.created_at, |_| pipe.applied_at));
        // Records have the time of the server, and the clock of this machine may be wrong.
        let at_server = self.state.store.now();
        let latest = asked_at.map_or(at_server, |time| time.min(at_server));
        let from = pipe.from.as_deref();
        // Kubernetes cannot reject a reset to the future. The lease notes the value, so that it does not apply when its time comes.
        let rejected_from = from.filter(|from| {
            before.is_some_and(|before| before.from != *from) && is_in_future(from, at_server)
        });
        let lease = match rejected_from {
            Some(from) => PipeLease {
                from: from.to_owned(),
                ..next_lease(&self.id, None, latest, before, now)
            },
            None => next_lease(&self.id, from, latest, before, now),
        };

        let is_paused = pipe.is_paused || state.paused.contains(name);
        let held = self.held.get(name).filter(|_| !is_paused);
        let chosen = held
            .filter(|_| pipe.source.is_none())
            .map(|held| held.balancer.workers(name, &self.id, workers));

        let report = self.report(name);
        report.set_others(&[]);
        report.stopping();
        report.takes(pipe);
        if held.is_none() {
            report.stopped(None);
            report.resume(
                pipe.local_stream(),
                state.health.get(name),
                &state.totals(name),
            );
        }
        if before.is_none() {
            report.forget_totals();
        }
        report.totals.lock().started_at = now;
        report.add_stored(&state.totals(name));
        report.resume_mirror(pipe, lease.generation, state.health.get(name));
        if pipe.may_replace(uid) {
            report.warning(name, UNKNOWN_SCOPE);
        }
        if rejected_from.is_some() {
            let what = format!("the pipe has kept its position despite `from`: {RESET_TO_FUTURE}");
            report.warning(name, &what);
        }

        let takeover = Takeover {
            before: before
                .zip(state.stored_leases.get(name))
                .map(|(lease, stored)| StoredLease { lease, stored }),
            layout: Layout::new(&lease, checksum(pipe), chosen.unwrap_or_default()),
            lease: &lease,
            uid: pipe.uid.as_deref(),
            health: report.stored(configured),
            is_paused,
            now,
        };
        let TakeOutcome::Taken(layout) = self.state.take(name, takeover).await? else {
            return Ok(());
        };

        if let Some(layout) = &layout {
            let others = layout.shares[1..]
                .iter()
                .map(|share| (&*share.worker, None));
            report.set_others(&others.collect::<Vec<_>>());
        }
        self.start(configured, lease.clone(), layout.map(|_| 0));
        let balancer = self
            .held
            .remove(name)
            .map(|it| it.balancer)
            .unwrap_or_default();
        self.held.insert(name.clone(), Held { lease, balancer });
        Ok(())
    }

    /// Starts the task of a pipe. `share` is the index of this worker's share, if several workers have the pipe.
    fn start(&mut self, configured: &Arc<ConfiguredPipe>, lease: PipeLease, share: Option<usize>) {
        let name = &configured.pipe.name;
        let state = &self.seen;
        let report = self.report(name);
        if share > Some(0) {
            report.joined();
        }
        pass_on(state, name, &report);

        let stop = CancellationToken::new();
        let (replay, orders) = watch::channel(state.replays.get(name).cloned());
        let is_paused = state.paused.contains(name);
        let membership = share.map(|share| Membership {
            share,
            changed: Arc::default(),
        });

        // The owner stores the origin. A mirror does that when it has reached its source.
        let has_origin = share.unwrap_or(0) == 0 && configured.pipe.source.is_none();
        let origin = has_origin.then(|| OriginTask {
            configured: Arc::clone(configured),
            lease: lease.clone(),
            state: self.state.clone(),
            services: Arc::clone(&self.services),
            report: Arc::clone(&report),
        });

        let work: BoxFuture<'static, ()> = if configured.pipe.is_paused || is_paused {
            report.paused();
            Box::pin(stop.clone().cancelled_owned())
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
                quotas: Arc::clone(&self.quotas),
                report,
                replay: orders,
                paused: self.paused.subscribe(),
            };
            Box::pin(task.run(stop.clone()))
        };
        let task = match origin {
            Some(origin) => self.tasks.spawn(origin.beside(work)),
            None => self.tasks.spawn(work),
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
        self.fast_poll_until = Instant::now() + HEARTBEAT_INTERVAL;
    }

    fn report(&self, name: &str) -> Arc<PipeReport> {
        Arc::clone(self.reports.lock().entry(name.to_owned()).or_default())
    }
}

/// Tells the tasks of a pipe what users and other workers have stored.
fn pass_on(state: &SharedState, pipe: &str, report: &PipeReport) {
    report.skip(state.skipped.get(pipe));
    report.add_stored(&state.totals(pipe));
    report
        .letters
        .raise(state.replay_ends.get(pipe).copied().unwrap_or(0));
    if let Some(&before) = state.handled_before.get(pipe) {
        // With a clock that is behind, a new dead letter would count as handled.
        report.letters.raise(before);
        report.totals.lock().forget_letters_before(before);
    }
}
