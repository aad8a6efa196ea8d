//! Runs the pipes of a group together with the other workers of the group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use anabranch_client::{CallError, rfc3339, timestamp};
use anabranch_crds::DesiredPipe;
use anabranch_wire::pipe_state::{PipeLease, StoredPipeHealth};
use anabranch_wire::versioned_json::Unreadable;
use futures_util::future::BoxFuture;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::pipe_task::PipeTask;
use crate::assignment::assign;
use crate::configured::ConfiguredPipe;
use crate::environment::Environment;
use crate::report::PipeReport;
use crate::state::PipeState;

/// How often a worker shows that it runs, and looks at the others.
const BEAT_INTERVAL: Duration = Duration::from_secs(3);
/// A worker is lost if its time does not change for this long.
const LOST_AFTER: Duration = Duration::from_secs(10);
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
    settings: WorkerSettings,
    state: PipeState,
    running: BTreeMap<String, Running>,
    /// Pipes that this worker would run if it could read their leases.
    blocked: BTreeMap<String, Arc<ConfiguredPipe>>,
    reports: Reports,
    /// What the server knows about the pipes of this worker.
    stored_health: BTreeMap<String, StoredPipeHealth>,
    /// What each worker last showed, and when it changed.
    seen: BTreeMap<String, (Value, Instant)>,
}

/// What the pipes of a worker do, by name.
pub type Reports = Arc<Mutex<BTreeMap<String, Arc<PipeReport>>>>;

struct Running {
    pipe: Arc<ConfiguredPipe>,
    lease: PipeLease,
    is_paused: bool,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Worker {
    pub fn new(settings: WorkerSettings) -> Self {
        Self {
            state: PipeState::new(Arc::clone(&settings.environment.kinesis)),
            settings,
            running: BTreeMap::new(),
            blocked: BTreeMap::new(),
            reports: Reports::default(),
            stored_health: BTreeMap::new(),
            seen: BTreeMap::new(),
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
            let changed = self.settings.pipes.changed();
            let wait = timeout(BEAT_INTERVAL, changed);
            stop.run_until_cancelled(wait).await;
        }
        let pipes: Vec<String> = self.running.keys().cloned().collect();
        self.cancel(&pipes);
        for pipe in pipes {
            self.release(&pipe).await;
        }
        let WorkerSettings { group, id, .. } = &self.settings;
        if let Err(error) = self.state.beat(group, id, None, &BTreeMap::new()).await {
            warn!(%error, "the other workers notice the end of this one later");
        }
    }

    /// Returns whether there is more to do at once.
    async fn look(&mut self) -> Result<bool, CallError> {
        let pipes = self.settings.pipes.borrow_and_update().clone();
        if pipes.is_empty() && self.running.is_empty() && self.blocked.is_empty() {
            return Ok(false);
        }
        let health = self.changed_health();
        let WorkerSettings { group, id, .. } = &self.settings;
        let now = timestamp(SystemTime::now()).0;
        self.state.beat(group, id, Some(now), &health).await?;
        self.stored_health.extend(health);
        let state = self.state.group(group).await?;
        let (leases, paused) = (state.leases, state.paused);
        let workers = self.live(state.workers);
        for (pipe, report) in &*self.lock_reports() {
            report.skip(state.skipped.get(pipe));
        }
        let pipes: BTreeMap<String, _> = pipes
            .into_iter()
            .map(|pipe| (pipe.pipe.name.clone(), pipe))
            .collect();
        self.stop_changed(&pipes, &leases, &paused).await;
        let names = pipes.keys().map(String::as_str);
        let changes = assign(&self.settings.id, names, &leases, &workers);
        let mut release = changes.release;
        let mut has_more = release.len() > CHANGES_MAX;
        release.truncate(CHANGES_MAX);
        self.cancel(&release);
        for pipe in release {
            self.release(&pipe).await;
            self.lock_reports().remove(&pipe);
        }
        // Also those that this worker has, but does not run: after a change, or after its task has ended.
        let idle = pipes.iter().filter(|(name, _)| {
            let owner = leases.get(*name).and_then(|lease| lease.owner.as_ref());
            owner == Some(&self.settings.id) && !self.running.contains_key(*name)
        });
        let idle: Vec<String> = idle.map(|(name, _)| name.clone()).collect();
        let mut take: Vec<String> = changes.take.into_iter().chain(idle).collect();
        let blocked = take
            .iter()
            .filter_map(|name| Some((&pipes[name], state.unreadable.get(name)?)));
        self.block(blocked);
        take.retain(|name| !self.blocked.contains_key(name));
        has_more |= take.len() > CHANGES_MAX;
        for name in take.into_iter().take(CHANGES_MAX) {
            let before = (leases.get(&name), state.stored_leases.get(&name));
            self.take(&pipes[&name], before, paused.contains(&name))
                .await?;
        }
        Ok(has_more)
    }

    /// Replaces the blocked pipes, and reports why they do not run. Their leases stay as they are.
    fn block<'a>(
        &mut self,
        pipes: impl Iterator<Item = (&'a Arc<ConfiguredPipe>, &'a Unreadable)>,
    ) {
        let mut reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        let mut before = std::mem::take(&mut self.blocked);
        for (configured, error) in pipes {
            let name = &configured.pipe.name;
            if before.remove(name).is_none() {
                warn!(pipe = name, %error, "pipe blocked");
            }
            reports
                .entry(name.clone())
                .or_default()
                .stopped(Some(error.to_string()));
            self.blocked.insert(name.clone(), Arc::clone(configured));
        }
        reports.retain(|name, _| !before.contains_key(name));
    }

    /// What the pipes do, where it has changed. An idle pipe writes nothing.
    fn changed_health(&mut self) -> BTreeMap<String, StoredPipeHealth> {
        let (running, blocked) = (&self.running, &self.blocked);
        self.stored_health
            .retain(|pipe, _| running.contains_key(pipe) || blocked.contains_key(pipe));
        let reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        let pipes = running.iter().map(|(name, running)| (name, &running.pipe));
        let current = pipes.chain(blocked).filter_map(|(name, configured)| {
            let health = reports.get(name)?.health();
            let health = StoredPipeHealth {
                stream: configured.pipe.stream.clone(),
                target: configured.target_name().to_owned(),
                is_ready: health.is_ready(),
                state: health.state,
                rate: health.rate,
                last_error: health.last_error,
                blocked: health.blocked,
            };
            let is_changed = self.stored_health.get(name) != Some(&health);
            is_changed.then(|| (name.clone(), health))
        });
        current.collect()
    }

    /// Lets all of these pipes end at the same time.
    fn cancel(&self, pipes: &[String]) {
        for running in pipes.iter().filter_map(|pipe| self.running.get(pipe)) {
            running.stop.cancel();
        }
    }

    /// The workers that have lately shown that they run.
    fn live(&mut self, workers: BTreeMap<String, Value>) -> BTreeSet<String> {
        let now = Instant::now();
        self.seen.retain(|worker, _| workers.contains_key(worker));
        for (worker, beat) in workers {
            match self.seen.get(&worker) {
                Some((before, _)) if *before == beat => {}
                _ => {
                    self.seen.insert(worker, (beat, now));
                }
            }
        }
        let live = self.seen.iter();
        let live = live.filter(|(_, (_, changed))| now - *changed < LOST_AFTER);
        live.map(|(worker, _)| worker.clone()).collect()
    }

    /// Stops pipes whose manifest or lease has changed, and those without a manifest.
    async fn stop_changed(
        &mut self,
        pipes: &BTreeMap<String, Arc<ConfiguredPipe>>,
        leases: &BTreeMap<String, PipeLease>,
        paused: &BTreeSet<String>,
    ) {
        let is_current = |name: &String, running: &Running| {
            pipes.get(name) == Some(&running.pipe)
                && leases.get(name) == Some(&running.lease)
                && running.is_paused == paused.contains(name)
                && !running.task.is_finished()
        };
        let changed = self.running.iter();
        let changed = changed.filter(|(name, running)| !is_current(name, running));
        let changed: Vec<String> = changed.map(|(name, _)| name.clone()).collect();
        self.cancel(&changed);
        for name in changed {
            self.stop(&name).await;
            let owner = leases.get(&name).and_then(|lease| lease.owner.as_ref());
            let is_mine = pipes.contains_key(&name) && owner == Some(&self.settings.id);
            if !is_mine {
                self.lock_reports().remove(&name);
            }
        }
    }

    /// Takes the lease of a pipe, and runs it.
    async fn take(
        &mut self,
        configured: &Arc<ConfiguredPipe>,
        (before, stored): (Option<&PipeLease>, Option<&Value>),
        is_paused: bool,
    ) -> Result<(), CallError> {
        let pipe = &configured.pipe;
        let lease = self.next_lease(pipe, before);
        let has_moved = before.is_some_and(|before| before.generation != lease.generation);
        let is_mine = if has_moved {
            self.state.restart_pipe(&pipe.name, stored, &lease).await?
        } else {
            self.state.replace_lease(&pipe.name, stored, &lease).await?
        };
        if !is_mine {
            return Ok(());
        }
        let report = Arc::clone(self.lock_reports().entry(pipe.name.clone()).or_default());
        let stop = CancellationToken::new();
        let task = if pipe.is_paused || is_paused {
            report.paused();
            let stop = stop.clone();
            tokio::spawn(async move { stop.cancelled().await })
        } else {
            info!(pipe = pipe.name, "pipe started");
            let task = PipeTask {
                configured: Arc::clone(configured),
                worker: self.settings.id.clone(),
                lease: lease.clone(),
                state: self.state.clone(),
                environment: Arc::clone(&self.settings.environment),
                report,
            };
            tokio::spawn(task.run(stop.clone()))
        };
        let running = Running {
            pipe: Arc::clone(configured),
            lease,
            is_paused,
            stop,
            task,
        };
        self.running.insert(pipe.name.clone(), running);
        Ok(())
    }

    fn next_lease(&self, pipe: &DesiredPipe, before: Option<&PipeLease>) -> PipeLease {
        let owner = Some(self.settings.id.clone());
        // `Latest` must stay the same moment after a restart.
        let start = match pipe.from.as_str() {
            "Latest" => rfc3339(timestamp(SystemTime::now())),
            from => from.to_owned(),
        };
        match before {
            Some(before) if before.from == pipe.from => PipeLease {
                owner,
                epoch: before.epoch + 1,
                ..before.clone()
            },
            before => PipeLease {
                owner,
                epoch: before.map_or(0, |before| before.epoch + 1),
                generation: before.map_or(0, |before| before.generation + 1),
                from: pipe.from.clone(),
                start,
                unknown: before
                    .map(|before| before.unknown.clone())
                    .unwrap_or_default(),
            },
        }
    }

    /// Stops a pipe and stores its positions.
    async fn stop(&mut self, name: &str) -> Option<PipeLease> {
        let running = self.running.remove(name)?;
        running.stop.cancel();
        // A panic is in the log.
        let _ = running.task.await;
        Some(running.lease)
    }

    /// Stops a pipe, so that another worker can take it at once.
    async fn release(&mut self, name: &str) {
        let Some(lease) = self.stop(name).await else {
            return;
        };
        let free = PipeLease {
            owner: None,
            ..lease.clone()
        };
        let stored = json!(lease);
        let released = self.state.replace_lease(name, Some(&stored), &free);
        if let Err(error) = released.await {
            warn!(pipe = name, %error, "pipe not released: another worker takes it later");
        }
    }

    fn lock_reports(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Arc<PipeReport>>> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
