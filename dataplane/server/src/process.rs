//! The tasks of a process, and the order in which they stop.

use std::time::Duration;

use anabranch_process::Tasks;
use tracing::info;

/// The tasks of one process. Requests finish before the background tasks that they depend on stop.
#[derive(Debug)]
pub struct Process {
    /// The tasks that accept work. They stop first.
    pub requests: Tasks,
    /// The tasks that requests depend on. This group also reports the failures of the other one.
    pub background: Tasks,
}

impl Default for Process {
    fn default() -> Self {
        let background = Tasks::default();
        Self {
            requests: background.sibling(),
            background,
        }
    }
}

impl Process {
    /// Waits for `signal`, or for the failure of a task. The process must stop after either.
    pub(crate) async fn until_stop(
        &self,
        signal: impl Future<Output = anyhow::Result<&'static str>>,
    ) -> anyhow::Result<()> {
        tokio::select! {
            signal = signal => {
                let signal = signal?;
                info!(signal, "stopping");
                Ok(())
            }
            failure = self.background.failure() => Err(failure.into()),
        }
    }

    /// Stops all tasks and waits for them, at most `grace`.
    pub(crate) async fn stop(&self, grace: Duration) {
        let both = async { tokio::join!(self.requests.stop(), self.background.stop()) };
        if tokio::time::timeout(grace, both).await.is_err() {
            info!("background tasks did not finish within the grace period");
        }
    }
}
