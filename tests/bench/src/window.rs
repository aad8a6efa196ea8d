//! The measurement window, the counters, and the worker threads.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anabranch_client::command::Failure;
use tokio::task::LocalSet;

use crate::histogram::{Histogram, nanos};
use crate::process::{Usage, UsageMeter, Usages};

/// How long a worker may continue after the end of the window, so that a server that no longer responds cannot block
/// the run.
const OVERRUN_MAX: Duration = Duration::from_secs(10);

/// The pause of a worker after an error.
pub(crate) const ERROR_BACKOFF: Duration = Duration::from_millis(100);

/// When requests are sent, and when they count.
#[derive(Debug)]
pub(crate) struct Window {
    counts_from: Instant,
    ends: Instant,
    /// Remaining requests. `u64::MAX` if only time limits the run.
    left: AtomicU64,
}

impl Window {
    /// Counts requests for `duration`, after the warm-up.
    pub(crate) fn of_time(warmup: Duration, duration: Duration) -> Self {
        let counts_from = Instant::now() + warmup;
        Self {
            counts_from,
            ends: counts_from + duration,
            left: AtomicU64::new(u64::MAX),
        }
    }

    /// Counts `count` requests from now on, for at most `at_most`.
    pub(crate) fn of_requests(count: u64, at_most: Duration) -> Self {
        let counts_from = Instant::now();
        Self {
            counts_from,
            ends: counts_from + at_most,
            left: AtomicU64::new(count),
        }
    }

    /// Takes one request from the window. Returns false after its end.
    pub(crate) fn take(&self) -> bool {
        let next = |left: u64| {
            if left == u64::MAX {
                Some(left)
            } else {
                left.checked_sub(1)
            }
        };
        Instant::now() < self.ends
            && self
                .left
                .fetch_update(Ordering::Relaxed, Ordering::Relaxed, next)
                .is_ok()
    }

    /// Lets no further request start. Those in flight still count.
    pub(crate) fn stop(&self) {
        self.left.store(0, Ordering::Relaxed);
    }

    /// Whether a request that ended at this time counts.
    pub(crate) fn counts(&self, at: Instant) -> bool {
        at >= self.counts_from && at <= self.ends
    }

    pub(crate) fn ends(&self) -> Instant {
        self.ends
    }
}

/// Counters of the requests in a run.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub latencies: Histogram,
    /// By name, the latencies of the calls that a request of the workload consists of, if there are several.
    pub steps: BTreeMap<&'static str, Histogram>,
    pub requests: u64,
    pub records: u64,
    /// Records that the server did not accept.
    pub rejected: u64,
    pub bytes: u64,
    pub errors: BTreeMap<String, u64>,
    /// Time of the last response that counts.
    pub last: Option<Instant>,
}

impl Tally {
    /// Counts a successful request.
    pub(crate) fn success(&mut self, started: Instant, ended: Instant, records: u64, bytes: u64) {
        self.batch_success(&[started], ended, records, bytes);
    }

    /// Counts a successful request whose records were due at different times.
    pub(crate) fn batch_success(
        &mut self,
        due: &[Instant],
        ended: Instant,
        records: u64,
        bytes: u64,
    ) {
        for due in due {
            self.latencies.record(nanos(ended - *due));
        }
        self.requests += 1;
        self.records += records;
        self.bytes += bytes;
        self.last = Some(self.last.map_or(ended, |last| last.max(ended)));
    }

    /// Counts the latency of one of the `steps`.
    pub(crate) fn step(&mut self, name: &'static str, latency: Duration) {
        self.steps.entry(name).or_default().record(nanos(latency));
    }

    /// Counts errors of one type.
    pub(crate) fn error(&mut self, kind: &str, count: u64) {
        *self.errors.entry(kind.to_owned()).or_default() += count;
    }

    /// Counts a connection error.
    pub(crate) fn connection_error(&mut self, error: &io::Error) {
        self.error(&format!("connection: {}", error.kind()), 1);
    }

    fn merge(&mut self, other: &Self) {
        self.latencies.merge(&other.latencies);
        for (name, latencies) in &other.steps {
            self.steps.entry(name).or_default().merge(latencies);
        }
        self.requests += other.requests;
        self.records += other.records;
        self.rejected += other.rejected;
        self.bytes += other.bytes;
        for (kind, count) in &other.errors {
            self.error(kind, *count);
        }
        self.last = self.last.max(other.last);
    }
}

/// The results of a run, with the resource usage of generator and server.
#[derive(Debug)]
pub(crate) struct Measured {
    pub tally: Tally,
    pub seconds: f64,
    pub client: Usage,
    pub server: Option<Usage>,
}

/// The task of one producer or consumer.
pub(crate) type Worker<'a> = Pin<Box<dyn Future<Output = ()> + 'a>>;

/// Runs the workers `0..count` on `threads` threads until the window ends. Calls `make` on the thread of the worker,
/// with the tally of this thread.
pub(crate) fn run_workers<'a, F>(
    window: &'a Window,
    threads: usize,
    count: usize,
    server_pid: Option<u32>,
    make: F,
) -> Result<Measured, Failure>
where
    F: Fn(usize, Rc<RefCell<Tally>>) -> Worker<'a> + Sync,
{
    let threads = threads.clamp(1, count.max(1));
    std::thread::scope(|scope| {
        let make = &make;
        let spawn = |thread: usize| {
            scope.spawn(move || run_thread(window, (thread..count).step_by(threads), make))
        };
        let running: Vec<_> = (0..threads).map(spawn).collect();
        sleep(window.counts_from.saturating_duration_since(Instant::now()));
        let usage = UsageMeter::start(server_pid);
        let mut tally = Tally::default();
        for thread in running {
            tally.merge(&thread.join().expect("workers do not panic")?);
        }
        let Usages { client, server } = usage.read();
        let is_bound_by_time = window.left.load(Ordering::Relaxed) == u64::MAX;
        // A run with a number of requests ends with the last response.
        let ended = if is_bound_by_time {
            window.ends
        } else {
            tally.last.unwrap_or_else(Instant::now)
        };
        Ok(Measured {
            tally,
            seconds: (ended - window.counts_from).as_secs_f64(),
            client,
            server,
        })
    })
}

fn run_thread<'a, F>(
    window: &'a Window,
    workers: impl Iterator<Item = usize>,
    make: &F,
) -> Result<Tally, Failure>
where
    F: Fn(usize, Rc<RefCell<Tally>>) -> Worker<'a>,
{
    let tally = Rc::new(RefCell::new(Tally::default()));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let deadline = tokio::time::Instant::from_std(window.ends + OVERRUN_MAX);
    let all = futures_util::future::join_all(workers.map(|worker| make(worker, Rc::clone(&tally))));
    let finished = runtime.block_on(
        LocalSet::new().run_until(async { tokio::time::timeout_at(deadline, all).await }),
    );
    if finished.is_err() {
        tally.borrow_mut().error("no response", 1);
    }
    Ok(std::mem::take(&mut *tally.borrow_mut()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_of_requests_ends_after_the_last_one() {
        let window = Window::of_requests(2, Duration::from_mins(1));
        assert_eq!(
            [window.take(), window.take(), window.take()],
            [true, true, false]
        );
    }

    #[test]
    fn a_stopped_window_counts_the_requests_in_flight() {
        let window = Window::of_time(Duration::ZERO, Duration::from_mins(1));
        window.stop();
        assert!(!window.take());
        assert!(window.counts(Instant::now()));
    }

    #[test]
    fn requests_during_the_warm_up_do_not_count() {
        let window = Window::of_time(Duration::from_mins(1), Duration::from_mins(1));
        assert!(window.take());
        assert!(!window.counts(Instant::now()));
        assert!(window.counts(Instant::now() + Duration::from_secs(90)));
        assert!(!window.counts(Instant::now() + Duration::from_secs(150)));
    }

    #[test]
    fn results_of_all_threads_are_added() {
        let window = Window::of_requests(100, Duration::from_mins(1));
        let measured = run_workers(&window, 3, 5, None, |_, tally| {
            let window = &window;
            Box::pin(async move {
                while window.take() {
                    let now = Instant::now();
                    tally.borrow_mut().success(now, now, 2, 20);
                }
            })
        });
        let tally = measured.expect("threads start").tally;
        assert_eq!(
            (tally.latencies.count(), tally.records, tally.bytes),
            (100, 200, 2000)
        );
    }
}
