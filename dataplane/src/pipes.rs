//! Runs pipes in this process: for `anabranch standalone` and `anabranch pipe`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anabranch_client::Kinesis;
use anabranch_crds::{DesiredPipe, Secrets};
use anabranch_pipes::{
    ConfiguredPipe, Environment, FunctionHost, FunctionSettings, PipeHealth, Reports, Runtimes,
    Worker, WorkerSettings, http_client,
};
use anyhow::Context as _;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};

/// How often the state of the pipes is logged if it has changed.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// Pipes from manifests, and how to run them.
pub(crate) struct LocalPipes {
    pub(crate) kinesis: Arc<Kinesis>,
    pub(crate) pipes: Vec<DesiredPipe>,
    pub(crate) secrets: Secrets,
    /// The Runtime API of the first function. Each further one uses the next port.
    pub(crate) runtime_api: SocketAddr,
    /// Processes with the same group share the pipes.
    pub(crate) group: String,
}

/// The pipes of this process, while they run.
pub(crate) struct RunningPipes {
    pub(crate) reports: Reports,
    pipes: watch::Sender<Vec<Arc<ConfiguredPipe>>>,
    functions: LocalFunctions,
}

/// The Runtime APIs of this process. Each stays open until it stops, so that a function keeps its address.
struct LocalFunctions {
    next: SocketAddr,
    hosts: BTreeMap<String, (SocketAddr, Arc<FunctionHost>)>,
    /// Where each pipe calls its function.
    addresses: Arc<Mutex<BTreeMap<String, SocketAddr>>>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl LocalPipes {
    /// Starts all pipes. They run until `stop` is cancelled.
    pub(crate) async fn start(
        self,
        tasks: &TaskTracker,
        stop: CancellationToken,
    ) -> anyhow::Result<RunningPipes> {
        let (environment, functions) = self.open(tasks, &stop).await?;
        let (sender, pipes) = watch::channel(configure(self.pipes, &self.secrets));
        let worker = Worker::new(WorkerSettings {
            group: self.group,
            id: format!("{}-{:08x}", hostname(), fastrand::u32(..)),
            environment: Arc::new(environment),
            pipes,
        });
        let running = RunningPipes {
            reports: worker.reports(),
            pipes: sender.clone(),
            functions,
        };
        tasks.spawn(async move {
            worker.run(stop).await;
            drop(sender);
        });
        Ok(running)
    }

    /// Opens the Runtime API of each function, until `stop` is cancelled.
    pub(crate) async fn environment(
        &self,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) -> anyhow::Result<Environment> {
        Ok(self.open(tasks, stop).await?.0)
    }

    async fn open(
        &self,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) -> anyhow::Result<(Environment, LocalFunctions)> {
        let mut functions = LocalFunctions {
            next: self.runtime_api,
            hosts: BTreeMap::new(),
            addresses: Arc::default(),
            tasks: tasks.clone(),
            stop: stop.clone(),
        };
        functions.open(&self.pipes).await?;
        let addresses = Arc::clone(&functions.addresses);
        let environment = Environment {
            kinesis: Arc::clone(&self.kinesis),
            http: http_client()?,
            connections: anabranch_pipes::Connections::from_process(),
            function_url: Box::new(move |pipe| {
                let addresses = addresses.lock().unwrap_or_else(PoisonError::into_inner);
                let address = addresses.get(pipe);
                address.map_or_else(String::new, |address| format!("http://{address}"))
            }),
        };
        Ok((environment, functions))
    }
}

impl RunningPipes {
    /// Starts, restarts and stops pipes, so that these run. An unchanged pipe goes on.
    pub(crate) async fn replace(
        &mut self,
        pipes: Vec<DesiredPipe>,
        secrets: &Secrets,
    ) -> anyhow::Result<()> {
        self.functions.open(&pipes).await?;
        self.pipes.send_replace(configure(pipes, secrets));
        Ok(())
    }
}

fn configure(pipes: Vec<DesiredPipe>, secrets: &Secrets) -> Vec<Arc<ConfiguredPipe>> {
    let configure = |pipe| Arc::new(ConfiguredPipe::new(pipe, secrets));
    pipes.into_iter().map(configure).collect()
}

impl LocalFunctions {
    async fn open(&mut self, pipes: &[DesiredPipe]) -> anyhow::Result<()> {
        for pipe in pipes {
            let Some(function) = pipe.function() else {
                continue;
            };
            let address = match function.port {
                Some(port) => SocketAddr::from(([127, 0, 0, 1], port)),
                None => self.host(&pipe.name, function.call_timeout()).await?,
            };
            let addresses = self.addresses.lock();
            let mut addresses = addresses.unwrap_or_else(PoisonError::into_inner);
            addresses.insert(pipe.name.clone(), address);
        }
        Ok(())
    }

    /// Returns the address of the function's Runtime API, and opens it if it is new.
    async fn host(&mut self, name: &str, timeout: Duration) -> anyhow::Result<SocketAddr> {
        if let Some((address, host)) = self.hosts.get(name) {
            host.set_timeout(timeout);
            return Ok(*address);
        }
        let next = self.next;
        let listener = TcpListener::bind(next).await;
        let listener =
            listener.with_context(|| format!("listen on {next} for the function of {name}"))?;
        let address = listener.local_addr()?;
        let host = FunctionHost::new(FunctionSettings {
            name: name.to_owned(),
            timeout,
            runtimes: Runtimes::Many,
            // Each call names the real ones.
            account_id: "000000000000".to_owned(),
            region: "us-east-1".to_owned(),
        });
        let serving = Arc::clone(&host).serve(listener, None);
        let serving = self.stop.clone().run_until_cancelled_owned(serving);
        self.tasks.spawn(async move {
            if let Some(Err(error)) = serving.await {
                warn!(%error, "the Runtime API has stopped");
            }
        });
        info!(
            pipe = name,
            "start the function with AWS_LAMBDA_RUNTIME_API={address}"
        );
        self.hosts.insert(name.to_owned(), (address, host));
        self.next = SocketAddr::new(address.ip(), address.port().saturating_add(1));
        Ok(address)
    }
}

fn hostname() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname");
    name.map_or_else(|_| "local".to_owned(), |name| name.trim().to_owned())
}

/// Calls `show` when the state of a pipe changes.
pub(crate) async fn follow_health(reports: Reports, mut show: impl FnMut(&str, &PipeHealth)) {
    let mut shown = BTreeMap::<String, String>::new();
    loop {
        let current: Vec<_> = {
            let reports = reports.lock().unwrap_or_else(PoisonError::into_inner);
            let current = reports.iter();
            current
                .map(|(name, report)| (name.clone(), report.health()))
                .collect()
        };
        for (name, health) in current {
            if shown.get(&name) != Some(&health.state) {
                show(&name, &health);
                shown.insert(name, health.state);
            }
        }
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}
