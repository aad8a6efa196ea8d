//! Runs the pipes of a group together with the other workers of the group. Never waits for a pipe, except at its own end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_client::CallError;
use anabranch_wire::pipe_state::{PipeLease, StoredPipeHealth, WORKERS};
use anabranch_wire::versioned_json::Unreadable;
use futures_util::future::BoxFuture;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::budget::Budget;
use super::pipe_task::PipeTask;
use super::services::{RealServices, Services};
use crate::assignment::{BEAT_INTERVAL, Liveness, assign, next_lease};
use crate::configured::ConfiguredPipe;
use crate::environment::Environment;
use crate::report::PipeReport;
use crate::state::{PipeState, SharedState};
use crate::stored::ReplayOrder;

/// Pipes that a worker releases or takes before it shows again that it runs.
const CHANGES_MAX: usize = 100;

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
    held: BTreeMap<String, PipeLease>,
    /// Pipes that this worker would run if it could read their leases.
    blocked: BTreeSet<String>,
    reports: Reports,
    /// What the server knows about the pipes of this worker.
    stored_health: BTreeMap<String, StoredPipeHealth>,
    liveness: Liveness,
    looked: Instant,
}

/// What the pipes of a worker do, by name.
pub type Reports = Arc<Mutex<BTreeMap<String, Arc<PipeReport>>>>;

type Pipes = BTreeMap<String, Arc<ConfiguredPipe>>;

struct Running {
    pipe: Arc<ConfiguredPipe>,
    is_paused: bool,
    stop: CancellationToken,
    task: AbortHandle,
    replay: watch::Sender<Option<ReplayOrder>>,
}

impl Worker {
    pub fn new(settings: WorkerSettings) -> Self {
        let state = PipeState::new(Arc::clone(&settings.environment.kinesis));
        let services = Arc::new(RealServices(settings.environment));
        let names = (settings.group, settings.id);
        Self::with(names, settings.pipes, state, services, Budget::of_process())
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
            reports: Reports::default(),
            stored_health: BTreeMap::new(),
            liveness: Liveness::default(),
            looked: Instant::now(),
        }
    }

    /// What the pipes of this worker do.
    pub fn reports(&self) -> Reports {
        Arc::clone(&self.reports)
    }

    /// Runs pipes until `stop` is cancelled. Boxed, so that the crate of the program does not compile all pipes again.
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
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                Ok(()) = self.pipes.changed() => {}
                Some(_) = self.tasks.join_next() => {}
                () = sleep(BEAT_INTERVAL) => {}
            }
        }
        for running in self.running.values() {
            running.stop.cancel();
        }
        // A panic is in the log.
        while self.tasks.join_next().await.is_some() {}
        // So that another worker can take them at once.
        for (name, lease) in std::mem::take(&mut self.held) {
            if let Err(error) = self.release(&name, &lease, &json!(lease)).await {
                warn!(pipe = name, %error, "pipes not released: another worker takes them later");
                break;
            }
        }
        let health = BTreeMap::new();
        if let Err(error) = self.state.beat(&self.group, &self.id, None, &health).await {
            warn!(%error, "the other workers notice the end of this one later");
        }
    }

    /// Returns whether there is more to do at once.
    async fn look(&mut self) -> Result<bool, CallError> {
        while self.tasks.try_join_next().is_some() {}
        self.running.retain(|_, it| !it.task.is_finished());
        let pipes = self.pipes.borrow_and_update().clone();
        let pipes = pipes.into_iter().map(|it| (it.pipe.name.clone(), it));
        let pipes: Pipes = pipes.collect();
        if pipes.is_empty() && self.held.is_empty() && self.blocked.is_empty() {
            return Ok(false);
        }
        let health = self.changed_health(&pipes);
        let now = Some(self.services.now());
        self.state.beat(&self.group, &self.id, now, &health).await?;
        self.stored_health.extend(health);
        let state = self.state.shared().await?;
        let since = std::mem::replace(&mut self.looked, Instant::now());
        self.liveness.observe(&state.workers, self.looked - since);
        let names = pipes.keys().map(String::as_str).collect();
        let workers = self.liveness.workers(&self.group);
        let changes = assign(&self.id, &names, &state.leases, &workers);
        self.update_running(&pipes, &state, &changes.keep);

        // Also those that this worker has, but does not run: after a change, or after the task has ended.
        let mut take: Vec<String> = changes.take.into_iter().chain(changes.keep).collect();
        let unreadable = take.iter();
        self.block(unreadable.filter_map(|name| Some((name, state.unreadable.get(name)?))));
        take.retain(|name| !self.blocked.contains(name) && !self.running.contains_key(name));
        let mut release = changes.release;
        release.retain(|name| !self.running.contains_key(name));
        let has_more = take.len().max(release.len()) > CHANGES_MAX;
        for name in release.iter().take(CHANGES_MAX) {
            let (lease, stored) = (&state.leases[name], &state.stored_leases[name]);
            self.release(name, lease, stored).await?;
            self.held.remove(name);
        }
        for name in take.iter().take(CHANGES_MAX) {
            self.take(&pipes[name], &state).await?;
        }
        self.lock_reports()
            .retain(|name, _| self.held.contains_key(name) || self.blocked.contains(name));
        let forgotten = self.liveness.forgotten().next();
        if let Some((key, beat)) = forgotten.map(|(key, beat)| (key.clone(), beat.clone())) {
            let key = format!("{WORKERS}{key}");
            self.state.replace(key, beat, Value::Null).await?;
        }
        Ok(has_more)
    }

    /// Stops the pipes that are not kept, or whose manifest or lease has changed. Passes on the commands of users.
    fn update_running(&mut self, pipes: &Pipes, state: &SharedState, keep: &[String]) {
        for (name, running) in &self.running {
            let is_current = keep.binary_search(name).is_ok()
                && pipes.get(name) == Some(&running.pipe)
                && state.leases.get(name) == self.held.get(name)
                && running.is_paused == state.paused.contains(name);
            if !is_current {
                running.stop.cancel();
            }
            let order = state.replays.get(name);
            if running.replay.borrow().as_ref() != order {
                running.replay.send_replace(order.cloned());
            }
        }
        self.held.retain(|name, _| {
            let owner = state.leases.get(name).and_then(|it| it.owner.as_ref());
            owner == Some(&self.id) || self.running.contains_key(name)
        });
        for (pipe, report) in &*self.lock_reports() {
            report.skip(state.skipped.get(pipe));
        }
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

    /// What the pipes do, where it has changed. An idle pipe writes nothing.
    fn changed_health(&mut self, pipes: &Pipes) -> BTreeMap<String, StoredPipeHealth> {
        let reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        self.stored_health
            .retain(|pipe, _| reports.contains_key(pipe));
        let current = reports.iter().filter_map(|(name, report)| {
            let configured = pipes.get(name)?;
            let is_stopping = (self.running.get(name)).is_none_or(|it| it.stop.is_cancelled());
            if is_stopping && !self.blocked.contains(name) {
                // Another worker may report on it already.
                return None;
            }
            let health = report.health();
            let health = StoredPipeHealth {
                stream: configured.pipe.stream.clone(),
                target: configured.target_name().to_owned(),
                is_ready: health.is_ready(),
                state: health.state,
                rate: health.rate,
                last_error: health.last_error,
                blocked: health.blocked,
                unmapped: None,
            };
            let is_changed = self.stored_health.get(name) != Some(&health);
            is_changed.then(|| (name.clone(), health))
        });
        current.collect()
    }

    /// Takes the lease of a pipe, and runs it.
    async fn take(
        &mut self,
        configured: &Arc<ConfiguredPipe>,
        state: &SharedState,
    ) -> Result<(), CallError> {
        let (pipe, name) = (&configured.pipe, &configured.pipe.name);
        let (before, stored) = (state.leases.get(name), state.stored_leases.get(name));
        let lease = next_lease(&self.id, &pipe.from, before, self.services.now());
        let has_moved = before.is_some_and(|before| before.generation != lease.generation);
        let is_mine = if has_moved {
            self.state.restart_pipe(name, stored, &lease).await?
        } else {
            self.state.replace_lease(name, stored, &lease).await?
        };
        if !is_mine {
            return Ok(());
        }
        // Another worker may have reported on it meanwhile.
        self.stored_health.remove(name);
        let report = self.report(name);
        report.skip(state.skipped.get(name));
        let stop = CancellationToken::new();
        let (replay, orders) = watch::channel(state.replays.get(name).cloned());
        let is_paused = state.paused.contains(name);
        let task = if pipe.is_paused || is_paused {
            report.paused();
            self.tasks.spawn(stop.clone().cancelled_owned())
        } else {
            info!(pipe = name, "pipe started");
            let task = PipeTask {
                configured: Arc::clone(configured),
                worker: self.id.clone(),
                lease: lease.clone(),
                state: self.state.clone(),
                services: Arc::clone(&self.services),
                budget: Arc::clone(&self.budget),
                report,
                replay: orders,
            };
            self.tasks.spawn(task.run(stop.clone()))
        };
        let running = Running {
            pipe: Arc::clone(configured),
            is_paused,
            stop,
            task,
            replay,
        };
        self.running.insert(name.clone(), running);
        self.held.insert(name.clone(), lease);
        Ok(())
    }

    async fn release(
        &self,
        name: &str,
        lease: &PipeLease,
        stored: &Value,
    ) -> Result<(), CallError> {
        let free = PipeLease {
            owner: None,
            ..lease.clone()
        };
        let released = self.state.replace_lease(name, Some(stored), &free);
        released.await.map(drop)
    }

    fn report(&self, name: &str) -> Arc<PipeReport> {
        Arc::clone(self.lock_reports().entry(name.to_owned()).or_default())
    }

    fn lock_reports(&self) -> MutexGuard<'_, BTreeMap<String, Arc<PipeReport>>> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
