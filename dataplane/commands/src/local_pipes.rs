//! Runs pipes in this process: for `anabranch standalone` and `anabranch pipe`.

mod deleted;
mod functions;

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use anabranch_client::Kinesis;
use anabranch_pipes::{
    ConfiguredPipe, Environment, PipeHealth, PipeRole, Reports, Worker, WorkerSettings, http_client,
};
use anabranch_process::Tasks;
use tokio::sync::watch;

pub(crate) use deleted::DeletedPipes;
pub(crate) use functions::LocalFunctions;

/// How often the state of the pipes is logged if it has changed.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

impl LocalFunctions {
    /// The environment of pipes that call these functions.
    pub(crate) fn environment(&self, kinesis: &Arc<Kinesis>) -> anyhow::Result<Environment> {
        Ok(Environment {
            kinesis: Arc::clone(kinesis),
            http: http_client()?,
            connections: anabranch_pipes::Connections::from_process(),
            memory_limit: crate::memory_limit::of_pipes()?,
            function_url: self.urls(),
        })
    }
}

/// The worker of this process.
pub(crate) struct LocalWorker {
    pub(crate) reports: Reports,
    pipes: watch::Sender<Vec<Arc<ConfiguredPipe>>>,
}

impl LocalWorker {
    /// Runs until `tasks` stop, at first without pipes. Processes with the same group share their pipes.
    pub(crate) fn start(
        (group, id): (&str, String),
        environment: Environment,
        tasks: &Tasks,
    ) -> Self {
        let (sender, pipes) = watch::channel(Vec::new());
        let worker = Worker::new(WorkerSettings {
            group: group.to_owned(),
            id,
            environment: Arc::new(environment),
            pipes,
        });
        let reports = worker.reports();
        tasks.spawn_graceful("pipe worker", worker.run(tasks.stop_token()));
        Self {
            reports,
            pipes: sender,
        }
    }

    /// Starts, restarts and stops pipes, so that these run. An unchanged pipe goes on.
    pub(crate) fn replace(&self, pipes: Vec<Arc<ConfiguredPipe>>) {
        self.pipes.send_if_modified(|current| {
            let is_changed = *current != pipes;
            *current = pipes;
            is_changed
        });
    }
}

/// A name that no other process has.
pub(crate) fn new_worker_id() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname");
    let host = host.as_deref().map_or("local", str::trim);
    format!("{host}-{:08x}", fastrand::u32(..))
}

/// Calls `show` when the state of a pipe changes.
pub(crate) async fn follow_health(reports: Reports, mut show: impl FnMut(&str, &PipeHealth)) {
    let mut shown = BTreeMap::<String, String>::new();
    loop {
        let current: BTreeMap<_, _> = {
            let reports = reports.lock().unwrap_or_else(PoisonError::into_inner);
            let current = reports.iter().filter(|(_, it)| it.role() != PipeRole::None);
            current
                .map(|(name, report)| (name.clone(), report.health()))
                .collect()
        };
        shown.retain(|name, _| current.contains_key(name));
        for (name, health) in current {
            if shown.get(&name) != Some(&health.state) {
                show(&name, &health);
                shown.insert(name, health.state);
            }
        }
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}
