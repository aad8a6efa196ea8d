//! Runs the pipes in the catalog of a single server, and follows its changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anabranch_catalog::pipes::{CurrentPipes, LocalPipeCatalog, PipeCatalog, PipeObject};
use anabranch_client::Kinesis;
use anabranch_crds::Secrets;
use anabranch_pipes::local::{LocalFunctions, LocalWorker, follow_health};
use anabranch_pipes::{ConfiguredPipe, PipePhase, PipeRole};
use anabranch_process::Tasks;
use prometheus::Registry;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{info, warn};

use crate::pipes::{DeletedPipes, metrics};

/// The pause before a pipe that cannot start is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);
/// The group and the ID of the server's worker. A data directory has one server, so after a crash the next one takes the leases at
/// once.
const WORKER: &str = "standalone";

pub(super) struct PipeRunner {
    pub(super) catalog: Arc<LocalPipeCatalog>,
    pub(super) kinesis: Arc<Kinesis>,
    pub(super) functions: LocalFunctions,
    pub(super) registry: Registry,
    pub(super) update_metrics: Arc<OnceLock<metrics::Update>>,
    pub(super) tasks: Tasks,
    /// The worker starts with the first pipe, so that its requirements do not apply to a server without pipes.
    pub(super) worker: Option<RunningWorker>,
}

pub(super) struct RunningWorker {
    worker: LocalWorker,
    /// Tells the cleanup of deleted pipes which names the catalog has.
    names: watch::Sender<BTreeSet<String>>,
}

impl PipeRunner {
    /// Fails if a pipe of `--manifests` cannot start. An applied pipe never keeps the server from starting.
    pub(super) async fn start(mut self) -> anyhow::Result<()> {
        let current = self.catalog.current();
        let problems = self.update(&current.pipes, &current.secrets).await;
        // Only applied pipes have a UID.
        let problem_of_file = current
            .pipes
            .iter()
            .filter_map(|object| object.desired.as_ref().ok())
            .filter(|pipe| pipe.uid.is_none())
            .find_map(|pipe| problems.get(&pipe.name));
        if let Some(problem) = problem_of_file {
            anyhow::bail!("{problem}");
        }

        let tasks = self.tasks.clone();
        tasks.spawn("pipe watch", self.follow());
        Ok(())
    }

    /// Applies each change of the catalog, retries pipes that cannot start, and reports their problems to the catalog.
    async fn follow(mut self) {
        let catalog = Arc::clone(&self.catalog);
        let (sender, mut changes) = watch::channel(Arc::new(CurrentPipes {
            pipes: Vec::new(),
            secrets: Secrets::new(),
        }));
        let observer = move |pipes, secrets| {
            sender.send_replace(Arc::new(CurrentPipes { pipes, secrets }));
        };
        let updating = async {
            let mut reported = BTreeMap::new();
            loop {
                let is_changed = timeout(RETRY_INTERVAL, changes.changed()).await.is_ok();
                if is_changed || !reported.is_empty() {
                    let current = Arc::clone(&changes.borrow_and_update());
                    let problems = self.update(&current.pipes, &current.secrets).await;
                    for (pipe, problem) in &problems {
                        if reported.get(pipe) != Some(problem) {
                            warn!(pipe, problem, "pipe cannot start");
                        }
                    }
                    reported = problems;
                }
                let worker = self.worker.as_ref();
                let mut problems = worker
                    .map(|running| waiting(&running.worker))
                    .unwrap_or_default();
                problems.extend(reported.clone());
                catalog.set_problems(problems).await;
            }
        };
        tokio::select! {
            () = catalog.follow(&observer) => {}
            () = updating => {}
        }
    }

    /// Starts, restarts and stops pipes. An unchanged pipe goes on. Returns why pipes do not run.
    async fn update(
        &mut self,
        objects: &[PipeObject],
        secrets: &Secrets,
    ) -> BTreeMap<String, String> {
        self.close_unused_runtime_apis(objects).await;

        let mut pipes = Vec::new();
        let mut problems = BTreeMap::new();
        for object in objects {
            let problem = match &object.desired {
                Ok(pipe) => match self.functions.open(pipe, port(object)).await {
                    Ok(()) => {
                        pipes.push(pipe.clone());
                        continue;
                    }
                    Err(error) => format!("{error:#}"),
                },
                Err(error) => error.clone(),
            };
            problems.insert(object.name.clone(), problem);
        }

        if self.worker.is_none()
            && !objects.is_empty()
            && let Err(error) = self.start_worker()
        {
            let problem = |object: &PipeObject| (object.name.clone(), format!("{error:#}"));
            problems.extend(objects.iter().map(problem));
        }
        if let Some(RunningWorker { worker, names }) = &self.worker {
            worker.replace(ConfiguredPipe::all(&pipes, secrets));
            names.send_replace(objects.iter().map(|object| object.name.clone()).collect());
        }
        problems
    }

    /// Closes each Runtime API whose function is gone, or wants another port.
    async fn close_unused_runtime_apis(&mut self, objects: &[PipeObject]) {
        let wanted_ports: BTreeMap<_, _> = objects
            .iter()
            .filter(|object| needs_runtime_api(object))
            .map(|object| (object.name.as_str(), port(object)))
            .collect();
        let is_needed = |pipe: &str, open_port: u16| match wanted_ports.get(pipe) {
            None => false,
            Some(None | Some(0)) => true,
            Some(Some(wanted)) => *wanted == open_port,
        };
        self.functions.retain(is_needed).await;
    }

    fn start_worker(&mut self) -> anyhow::Result<()> {
        let environment = self.functions.environment(&self.kinesis)?;
        let worker = LocalWorker::start(WORKER, WORKER.to_owned(), environment, &self.tasks);
        let reports = || Arc::clone(&worker.reports);
        let update = metrics::register(&self.registry, reports())?;
        self.update_metrics.get_or_init(|| update);
        let logging = follow_health(reports(), |pipe, health| {
            let state = health.state_without_content();
            if health.is_ready() || health.phase == PipePhase::Starting {
                info!(pipe, state, "pipe");
            } else {
                warn!(pipe, state, "pipe");
            }
        });
        let (sender, names) = watch::channel(BTreeSet::new());
        let deleted = DeletedPipes {
            catalog: Arc::clone(&self.catalog) as Arc<dyn PipeCatalog>,
            kinesis: Arc::clone(&self.kinesis),
            reports: reports(),
            names,
        };
        self.tasks.spawn("pipe log", logging);
        // This task ends with the runner, also if the start of the server fails.
        self.tasks
            .spawn_finite("cleanup of deleted pipes", deleted.run());
        self.worker = Some(RunningWorker {
            worker,
            names: sender,
        });
        Ok(())
    }
}

/// Why pipes wait for a worker with other manifests, by name.
fn waiting(worker: &LocalWorker) -> BTreeMap<String, String> {
    worker
        .reports
        .lock()
        .iter()
        .filter(|(_, report)| report.role() == PipeRole::Waiting)
        .map(|(name, report)| (name.clone(), report.health().state))
        .collect()
}

/// Whether the pipe has a function that does not listen on a port of its own.
fn needs_runtime_api(object: &PipeObject) -> bool {
    let function = object
        .desired
        .as_ref()
        .ok()
        .and_then(|pipe| pipe.function());
    function.is_some_and(|function| function.port.is_none())
}

/// The port of the pipe's Runtime API. `None` for the pipe of a file, which takes the next port. With 0, the system chooses one.
fn port(object: &PipeObject) -> Option<u16> {
    let is_applied = object.desired.as_ref().is_ok_and(|pipe| pipe.uid.is_some());
    is_applied.then(|| object.runtime_api_port().unwrap_or(0))
}
