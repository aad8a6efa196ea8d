//! Supervises the background tasks of a process.
//!
//! A task is not restarted by itself, because it may have left shared state half changed. Its owner waits for
//! [`Tasks::failure`], and stops all tasks that share this state.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use futures_util::future::{BoxFuture, LocalBoxFuture};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::error;

/// A background task has panicked, or has ended before it was told to stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TaskFailure {
    #[error("the background task \"{0}\" has panicked")]
    Panicked(&'static str),
    #[error("the background task \"{0}\" has ended unexpectedly")]
    Ended(&'static str),
}

/// All tasks have one type, because Tokio's code for a task is compiled again for each type of future.
type Task = BoxFuture<'static, ()>;

/// A group of tasks that stop together. Clones refer to the same group.
#[derive(Clone, Debug, Default)]
pub struct Tasks {
    tracker: TaskTracker,
    stop: CancellationToken,
    first_failure: Arc<watch::Sender<Option<TaskFailure>>>,
}

impl Tasks {
    /// A group that stops when `stop` is cancelled.
    pub fn until(stop: CancellationToken) -> Self {
        Self {
            stop,
            ..Self::default()
        }
    }

    /// Another group, which stops at its own time. Both groups report the failures of both.
    #[must_use]
    pub fn sibling(&self) -> Self {
        Self {
            first_failure: Arc::clone(&self.first_failure),
            ..Self::default()
        }
    }

    /// Is cancelled when the group stops.
    pub fn stop_token(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Runs a task that never ends, and drops it when the group stops.
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.supervise(name, self.until_stop(Box::pin(task)));
    }

    /// Runs a task that may end, and drops it when the group stops. Only its panic is a failure.
    pub fn spawn_finite(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.spawn(name, then_pending(Box::pin(task)));
    }

    /// Runs a task that ends by itself after [`Self::stop_token`] is cancelled.
    pub fn spawn_graceful(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.supervise(name, Box::pin(task));
    }

    fn until_stop(&self, task: Task) -> Task {
        let task = self.stop_token().run_until_cancelled_owned(task);
        Box::pin(async move {
            task.await;
        })
    }

    fn supervise(&self, name: &'static str, task: Task) {
        let running = tokio::spawn(task);
        let group = self.clone();
        self.tracker.spawn(async move {
            match running.await {
                Err(ended) if ended.is_panic() => group.report(TaskFailure::Panicked(name)),
                Ok(()) if !group.stop.is_cancelled() => group.report(TaskFailure::Ended(name)),
                // The group or the runtime stops.
                _ => {}
            }
        });
    }

    fn report(&self, failure: TaskFailure) {
        error!(%failure, "background task failed");
        self.first_failure.send_modify(|first| {
            first.get_or_insert(failure);
        });
    }

    /// Waits for the first failure of a task, which may have happened before the call.
    pub async fn failure(&self) -> TaskFailure {
        let mut changes = self.first_failure.subscribe();
        loop {
            let first = changes.borrow_and_update().clone();
            if let Some(failure) = first {
                return failure;
            }
            // `self` has the sender, so the channel stays open.
            let _ = changes.changed().await;
        }
    }

    /// Tells the tasks to stop at once. The future waits until all have ended.
    pub fn stop(&self) -> impl Future<Output = ()> + '_ {
        self.stop.cancel();
        self.tracker.close();
        self.tracker.wait()
    }
}

fn then_pending(task: Task) -> Task {
    Box::pin(async move {
        task.await;
        std::future::pending::<()>().await;
    })
}

/// Runs the main task of a server. With one thread, the whole scheduler is part of `block_on`, so it is compiled in this crate,
/// which every profile optimises.
pub fn run_main(
    runtime: &Runtime,
    main: LocalBoxFuture<'_, anyhow::Result<()>>,
) -> anyhow::Result<()> {
    runtime.block_on(main)
}

/// Aborts the process if `task` panics. Use it for a task outside any group, without which callers would wait forever: the
/// process would still look alive, so no other one would take over.
pub fn abort_on_panic<T>(
    name: &'static str,
    task: impl Future<Output = T>,
) -> impl Future<Output = T> {
    let mut task = Box::pin(task);
    poll_fn(move |context| {
        catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(context))).unwrap_or_else(|_| {
            error!(failure = %TaskFailure::Panicked(name), "ending the process");
            std::process::abort()
        })
    })
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::Command;
    use std::time::Duration;

    use tokio::sync::oneshot;
    use tokio::time::timeout;

    use super::*;

    /// The clock is paused, so the time passes only when no task can run.
    async fn failure(tasks: &Tasks) -> Option<TaskFailure> {
        timeout(Duration::from_secs(1), tasks.failure()).await.ok()
    }

    async fn panics() {
        tokio::task::yield_now().await;
        panic!("a bug");
    }

    #[tokio::test(start_paused = true)]
    async fn a_panic_of_any_kind_of_task_is_a_failure() {
        let groups: [Tasks; 3] = Default::default();
        groups[0].spawn("task", panics());
        groups[1].spawn_finite("task", panics());
        groups[2].spawn_graceful("task", panics());
        for tasks in &groups {
            assert_eq!(failure(tasks).await, Some(TaskFailure::Panicked("task")));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_finite_task_may_end() {
        let tasks = Tasks::default();
        tasks.spawn_finite("finite", async {});
        assert_eq!(failure(&tasks).await, None);
        tasks.spawn("endless", async {});
        assert_eq!(failure(&tasks).await, Some(TaskFailure::Ended("endless")));
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_failure_of_a_sibling_is_kept() {
        let tasks = Tasks::default();
        tasks.sibling().spawn_graceful("first", async {});
        assert_eq!(failure(&tasks).await, Some(TaskFailure::Ended("first")));
        tasks.spawn("second", panics());
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(failure(&tasks).await, Some(TaskFailure::Ended("first")));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_waits_for_graceful_tasks_and_is_no_failure() {
        let tasks = Tasks::default();
        let (finished, mut has_finished) = oneshot::channel();
        let stop = tasks.stop_token();
        tasks.spawn("endless", pending());
        tasks.spawn_finite("finite", pending());
        tasks.spawn_graceful("graceful", async move {
            stop.cancelled().await;
            tokio::time::sleep(Duration::from_secs(5)).await;
            finished.send(()).unwrap();
        });
        let sibling = tasks.sibling();
        tasks.stop().await;
        assert_eq!(has_finished.try_recv(), Ok(()));
        assert!(!sibling.stop_token().is_cancelled());
        assert_eq!(failure(&tasks).await, None);
    }

    /// Runs itself in a second process.
    #[tokio::test]
    async fn a_panic_outside_of_a_group_aborts_the_process() {
        const IS_CHILD: &str = "ANABRANCH_TEST_PANICS";
        const SIGABRT: i32 = 6;
        assert_eq!(abort_on_panic("task", async { 7 }).await, 7);
        if std::env::var_os(IS_CHILD).is_some() {
            drop(tokio::spawn(abort_on_panic("task", panics())).await);
            return;
        }
        let for_core_dump = tempfile::tempdir().unwrap();
        let child = Command::new(std::env::current_exe().unwrap())
            .arg("a_panic_outside_of_a_group_aborts_the_process")
            .env(IS_CHILD, "1")
            .current_dir(&for_core_dump)
            .output();
        assert_eq!(child.unwrap().status.signal(), Some(SIGABRT));
    }
}
