//! Runs all Prometheus scrapes of the process on one thread, to bound their memory.
//!
//! A scrape needs memory for each series, and glibc keeps freed memory for the thread that used it. On changing threads, the
//! process would keep that much for each of them.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::LazyLock;
use std::thread;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

/// The most scrapes that can be queued. Further callers wait until there is room.
const QUEUED_MAX: usize = 16;
/// Above the timeouts of scrapers. A scrape that hangs must not collect waiting callers.
const WAIT_MAX: Duration = Duration::from_mins(1);

type Job = Box<dyn FnOnce() + Send>;

static JOBS: LazyLock<mpsc::Sender<Job>> = LazyLock::new(|| {
    let (jobs, mut queue) = mpsc::channel::<Job>(QUEUED_MAX);
    let started = thread::Builder::new()
        .name("scrape".to_owned())
        .spawn(move || {
            while let Some(job) = queue.blocking_recv() {
                // A panic must not end the thread. The caller of that scrape gets no result.
                let _ = catch_unwind(AssertUnwindSafe(job));
            }
        });
    if let Err(error) = started {
        tracing::error!(%error, "cannot start the thread for metrics");
    }
    jobs
});

/// `None` if `scrape` panics or is not done within [`WAIT_MAX`], or there is no thread.
pub(crate) async fn run<T: Send + 'static>(
    scrape: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let runtime = Handle::current();
    let (sender, result) = oneshot::channel();
    let job = move || {
        if !sender.is_closed() {
            let _context = runtime.enter();
            let _ = sender.send(scrape());
        }
    };
    let scraped = async {
        JOBS.send(Box::new(job)).await.ok()?;
        result.await.ok()
    };
    tokio::time::timeout(WAIT_MAX, scraped).await.ok()?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn all_scrapes_run_on_one_thread_also_after_a_panic() {
        let id = || thread::current().id();
        let first = run(id).await.expect("it runs");
        assert_eq!(run(|| panic!("a collector")).await, None::<()>);
        assert_eq!(tokio::join!(run(id), run(id)), (Some(first), Some(first)));
    }
}
