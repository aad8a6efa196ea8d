//! Runs pipes in this process, for `anabranch standalone` and `anabranch pipe`.

mod functions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_process::Tasks;
use tokio::sync::watch;

pub use self::functions::LocalFunctions;
use crate::{ConfiguredPipe, Environment, PipeHealth, PipeRole, Reports, Worker, WorkerSettings};

/// How often the states of the pipes are checked for changes.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// The worker of this process.
pub struct LocalWorker {
    pub reports: Reports,
    pipes: watch::Sender<Vec<Arc<ConfiguredPipe>>>,
}

impl LocalWorker {
    /// Starts a worker without pipes, which runs until `tasks` stop. Processes with the same `group` share the work of their pipes.
    pub fn start(group: &str, id: String, environment: Environment, tasks: &Tasks) -> Self {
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

    /// Starts, restarts and stops pipes, so that exactly `pipes` run. An unchanged pipe keeps running.
    pub fn replace(&self, pipes: Vec<Arc<ConfiguredPipe>>) {
        self.pipes.send_if_modified(|current| {
            let is_changed = *current != pipes;
            *current = pipes;
            is_changed
        });
    }
}

/// A name that no other process has.
pub fn new_worker_id() -> String {
    let hostname = std::fs::read_to_string("/proc/sys/kernel/hostname");
    let host = hostname.as_deref().map_or("local", str::trim);
    format!("{host}-{:08x}", fastrand::u32(..))
}

/// Calls `show` with the name and the health of a pipe whenever its state changes. Never returns.
pub async fn follow_health(reports: Reports, mut show: impl FnMut(&str, &PipeHealth)) {
    let mut shown = BTreeMap::<String, String>::new();
    loop {
        let current: BTreeMap<_, _> = reports
            .lock()
            .iter()
            .filter(|(_, report)| report.role() != PipeRole::None)
            .map(|(name, report)| (name.clone(), report.health()))
            .collect();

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
