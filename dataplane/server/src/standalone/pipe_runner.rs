//! Runs the pipes in the catalog of a single server, and follows its changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, PoisonError};
use std::time::Duration;

use anabranch_catalog::pipes::{LocalPipeCatalog, PipeCatalog, PipeObject};
use anabranch_client::Kinesis;
use anabranch_crds::Secrets;
use anabranch_pipes::{ConfiguredPipe, PipePhase, PipeRole};
use anabranch_process::Tasks;
use prometheus::Registry;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{info, warn};

use crate::cluster::pipe_metrics;
use crate::pipes::{DeletedPipes, LocalFunctions, LocalWorker, follow_health};

/// The pause before a pipe that cannot start is tried again.
const BACKOFF: Duration = Duration::from_secs(3);
/// The group and the ID of the server's worker. A data directory has one server, so after a crash the next one takes the leases at
/// once.
const WORKER: &str = "standalone";

pub(super) struct PipeRunner {
    pub(super) catalog: Arc<LocalPipeCatalog>,
    pub(super) kinesis: Arc<Kinesis>,
    pub(super) functions: LocalFunctions,
    pub(super) registry: Registry,
    pub(super) update_metrics: Arc<OnceLock<pipe_metrics::Update>>,
    pub(super) tasks: Tasks,
    /// Starts with the first pipe, so that a server without pipes needs nothing that they need.
    pub(super) worker: Option<(LocalWorker, watch::Sender<BTreeSet<String>>)>,
}

impl PipeRunner {
    /// Fails if a pipe of `--manifests` cannot start. An applied pipe never keeps the server from starting.
    pub(super) async fn start(mut self) -> anyhow::Result<()> {
        let (objects, secrets) = self.catalog.current();
        let problems = self.update(&objects, &secrets).await;
        let pipes = objects.iter().filter_map(|it| it.desired.as_ref().ok());
        let mut of_files = pipes.filter(|pipe| pipe.uid.is_none());
        if let Some(problem) = of_files.find_map(|pipe| problems.get(&pipe.name)) {
            anyhow::bail!("{problem}");
        }
        let tasks = self.tasks.clone();
        tasks.spawn("pipe watch", self.follow());
        Ok(())
    }

    async fn follow(mut self) {
        let catalog = Arc::clone(&self.catalog);
        let (sender, mut changes) = watch::channel(Arc::new((Vec::new(), Secrets::new())));
        let observer = move |objects, secrets| {
            sender.send_replace(Arc::new((objects, secrets)));
        };
        let updating = async {
            let mut reported = BTreeMap::new();
            loop {
                let is_changed = timeout(BACKOFF, changes.changed()).await.is_ok();
                if is_changed || !reported.is_empty() {
                    let current = Arc::clone(&changes.borrow_and_update());
                    let problems = self.update(&current.0, &current.1).await;
                    for (pipe, problem) in &problems {
                        if reported.get(pipe) != Some(problem) {
                            warn!(pipe, problem, "pipe cannot start");
                        }
                    }
                    reported = problems;
                }
                let worker = self.worker.as_ref();
                let mut problems = worker.map(|(it, _)| waiting(it)).unwrap_or_default();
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
        let hosted = objects.iter().filter(|object| {
            let function = object.desired.as_ref().ok().and_then(|it| it.function());
            function.is_some_and(|it| it.port.is_none())
        });
        let ports: BTreeMap<_, _> = (hosted.map(|it| (it.name.as_str(), port(it)))).collect();
        let is_needed = |pipe: &str, open: u16| {
            (ports.get(pipe)).is_some_and(|wanted| wanted.is_none_or(|it| it == 0 || it == open))
        };
        self.functions.retain(is_needed).await;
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
            let problem = |it: &PipeObject| (it.name.clone(), format!("{error:#}"));
            problems.extend(objects.iter().map(problem));
        }
        if let Some((worker, names)) = &self.worker {
            worker.replace(ConfiguredPipe::all(&pipes, secrets));
            names.send_replace(objects.iter().map(|it| it.name.clone()).collect());
        }
        problems
    }

    fn start_worker(&mut self) -> anyhow::Result<()> {
        let environment = self.functions.environment(&self.kinesis)?;
        let worker = LocalWorker::start((WORKER, WORKER.to_owned()), environment, &self.tasks);
        let reports = || Arc::clone(&worker.reports);
        let update = pipe_metrics::register(&self.registry, reports())?;
        self.update_metrics.get_or_init(|| update);
        let logging = follow_health(reports(), |pipe, health| {
            if health.is_ready() || health.phase == PipePhase::Starting {
                info!(pipe, state = health.state, "pipe");
            } else {
                warn!(pipe, state = health.state, "pipe");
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
        // Ends with the runner, also if the start of the server fails.
        self.tasks
            .spawn_finite("cleanup of deleted pipes", deleted.run());
        self.worker = Some((worker, sender));
        Ok(())
    }
}

/// Why pipes wait for a worker with other manifests, by name.
fn waiting(worker: &LocalWorker) -> BTreeMap<String, String> {
    let reports = worker
        .reports
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    let waiting = reports
        .iter()
        .filter(|(_, it)| it.role() == PipeRole::Waiting);
    waiting
        .map(|(name, it)| (name.clone(), it.health().state))
        .collect()
}

/// `None` for the pipe of a file, which takes the next port. With 0, the system chooses one.
fn port(object: &PipeObject) -> Option<u16> {
    let is_applied = object.desired.as_ref().is_ok_and(|it| it.uid.is_some());
    is_applied.then(|| object.runtime_api_port().unwrap_or(0))
}
