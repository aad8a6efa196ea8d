//! Watches the catalog and runs the tasks of all streams, one task per stream at a time.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::retention::CLOCK_SKEW_MAX;
use anabranch_domain::{Backoff, ShardUid, StreamName, StreamUid, Timestamp};
use anabranch_process::Clock;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use super::{Task, TaskError};
use crate::resharding::Executor;
use crate::tasks::perform::{TaskContext, perform};
use crate::{StreamChange, stream_changes};

/// Tasks that run concurrently. Their changes share group commits, so a higher number brings no more throughput.
const CONCURRENT_TASKS_MAX: usize = 64;
/// The backoff after the first failure. It doubles with each further failure.
const RETRY_WAIT_MIN: Duration = Duration::from_millis(100);
const RETRY_WAIT_MAX: Duration = Duration::from_secs(5);
/// A shorter limit for new streams and reshards, because clients wait for them. In a cluster, each batch of new shards
/// fails until it is assigned to pods and has elected its leaders.
const CREATION_RETRY_WAIT_MAX: Duration = Duration::from_millis(500);
/// The longest time between two checks of a stream with a future task. It bounds the delay after a clock jump.
const RECHECK_INTERVAL_MAX: Duration = Duration::from_mins(1);
/// The time between two checks of a task that waits, such as for the records of an expired shard to be deleted.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the tasks of all streams.
pub struct Reconciler {
    executor: Arc<Executor>,
    clock: Arc<dyn Clock>,
    /// The snapshot whose changes are in the work queue.
    queued_snapshot: Arc<Snapshot>,
    /// Streams to check: changed streams, failed ones after their backoff, and those with a task at a future time.
    work_queue: HashMap<StreamUid, Scheduled>,
    /// Streams with a running task.
    busy: HashSet<StreamUid>,
    /// Consecutive failures by stream.
    failures: HashMap<StreamUid, Failures>,
    /// Closed shards whose closing time is from a clock that was ahead, and when they were first seen.
    closed_in_future: HashMap<StreamUid, HashMap<ShardUid, Timestamp>>,
    tasks: JoinSet<TaskResult>,
    on_attempt: Box<AttemptObserver>,
}

type AttemptObserver = dyn Fn(&StreamName, Option<&TaskError>) + Send + Sync;

struct TaskResult {
    context: TaskContext,
    outcome: Result<(), TaskError>,
    /// Upper bound for the backoff after a failure.
    retry_wait_max: Duration,
}

/// How long shard logs may be out of reach without a warning: a new stream waits for the start of its pods.
const POD_START_TIME: Duration = Duration::from_mins(1);

/// The consecutive failures of the tasks of one stream.
#[derive(Debug)]
struct Failures {
    since: Instant,
    backoff: Backoff,
    /// The number of failures that a healthy installation does not have.
    unexpected: u32,
}

/// A stream in the work queue.
#[derive(Debug, Clone)]
struct Scheduled {
    name: StreamName,
    at: Instant,
}

impl Reconciler {
    /// Queues all streams for a first check.
    pub fn new(executor: Executor, clock: Arc<dyn Clock>) -> Self {
        let queued_snapshot = executor.catalog.snapshot();
        let at = Instant::now();
        let all_streams = queued_snapshot.streams.values().map(|stream| {
            let name = stream.name.clone();
            (stream.uid, Scheduled { name, at })
        });
        Self {
            work_queue: all_streams.collect(),
            executor: Arc::new(executor),
            clock,
            queued_snapshot,
            busy: HashSet::new(),
            failures: HashMap::new(),
            closed_in_future: HashMap::new(),
            tasks: JoinSet::new(),
            on_attempt: Box::new(|_, _| {}),
        }
    }

    /// Calls `observer` after each attempt of a task, with its error if it has failed.
    #[must_use]
    pub fn on_attempt(
        mut self,
        observer: impl Fn(&StreamName, Option<&TaskError>) + Send + Sync + 'static,
    ) -> Self {
        self.on_attempt = Box::new(observer);
        self
    }

    /// Runs until `stop` is cancelled, then waits for the running tasks.
    pub async fn run(mut self, stop: CancellationToken) {
        let mut versions = self.executor.catalog.subscribe();
        while !stop.is_cancelled() {
            versions.mark_unchanged();
            let next_check_at = self.start_tasks();
            self.wait(&mut versions, next_check_at, &stop).await;
        }
        while let Some(ended) = self.tasks.join_next().await {
            self.end(ended);
        }
    }

    /// Waits until the catalog changes, a task ends or a check is due.
    async fn wait(
        &mut self,
        versions: &mut watch::Receiver<u64>,
        next_check_at: Instant,
        stop: &CancellationToken,
    ) {
        tokio::select! {
            () = stop.cancelled() => {}
            () = tokio::time::sleep_until(next_check_at) => {}
            Some(ended) = self.tasks.join_next() => self.end(ended),
            // An error means that the catalog is dropped. Then there are no more changes to wait for.
            Ok(()) = versions.changed() => {}
        }
    }

    /// Starts all tasks that are due. Returns the time of the next check.
    fn start_tasks(&mut self) -> Instant {
        self.queue_changes();
        let now = self.clock.now();
        let instant = Instant::now();
        let due: Vec<_> = self
            .work_queue
            .iter()
            .filter(|(uid, scheduled)| scheduled.at <= instant && !self.busy.contains(*uid))
            .map(|(uid, scheduled)| (*uid, scheduled.name.clone()))
            .collect();
        for (uid, name) in due {
            if self.busy.len() >= CONCURRENT_TASKS_MAX {
                // The loop continues when a running task ends.
                break;
            }
            self.check(TaskContext { name, uid }, now, instant);
        }
        let waiting = self
            .work_queue
            .iter()
            .filter(|(uid, _)| !self.busy.contains(*uid))
            .map(|(_, scheduled)| scheduled.at)
            .filter(|at| *at > instant);
        waiting.min().unwrap_or(instant + RECHECK_INTERVAL_MAX)
    }

    /// Queues the streams that changed since the previous call.
    fn queue_changes(&mut self) {
        let newest = self.executor.catalog.snapshot();
        let at = Instant::now();
        for change in stream_changes(&self.queued_snapshot, &newest) {
            let (StreamChange::Created(stream) | StreamChange::Updated { after: stream, .. }) =
                change
            else {
                continue;
            };
            let name = stream.name.clone();
            // A change does not shorten the backoff of a failed stream.
            if !self.failures.contains_key(&stream.uid) {
                self.work_queue.insert(stream.uid, Scheduled { name, at });
            }
        }
        self.queued_snapshot = newest;
    }

    /// Starts the stream's task, or queues the stream for the time of its next one.
    fn check(&mut self, context: TaskContext, now: Timestamp, instant: Instant) {
        self.work_queue.remove(&context.uid);
        let seen_before = self
            .closed_in_future
            .remove(&context.uid)
            .unwrap_or_default();
        let found = self.queued_snapshot.streams.get(&context.name).cloned();
        let Some(stream) = found.filter(|stream| stream.uid == context.uid) else {
            self.failures.remove(&context.uid);
            return;
        };
        let seen = closed_in_future(&stream, &seen_before, now);
        let retention = Duration::from_hours(u64::from(stream.retention_hours));
        let horizon = self.clock.horizon(retention);
        let trusted_now = horizon.plus(retention);
        let task = match Task::of(&stream, trusted_now) {
            // The reshard may be waiting for the room that expired shards take.
            Some(Task::Reshard) if self.executor.catalog.holds_back_reshard(&stream.name) => {
                Task::expiry(&stream, trusted_now).or(Some(Task::Reshard))
            }
            task => task,
        }
        .or_else(|| {
            // A shard whose closing time is in the future expires by the time at which it was first seen closed.
            let shards: Vec<_> = stream
                .shards
                .values()
                .filter(|shard| seen.get(&shard.uid).is_some_and(|at| *at < horizon))
                .cloned()
                .collect();
            (!shards.is_empty()).then_some(Task::Expire { shards })
        });
        if !seen.is_empty() {
            self.closed_in_future.insert(context.uid, seen);
        }
        if let Some(task) = task {
            return self.start(context, task);
        }
        // A task that has failed can be withdrawn. The stream would otherwise stay in its backoff for good.
        if self.failures.remove(&context.uid).is_some() {
            (self.on_attempt)(&context.name, None);
        }
        if let Some(time) = Task::due_at(&stream) {
            let wait = time.saturating_since(now);
            let at = instant + wait.clamp(POLL_INTERVAL, RECHECK_INTERVAL_MAX);
            let name = context.name;
            self.work_queue.insert(context.uid, Scheduled { name, at });
        }
    }

    fn start(&mut self, context: TaskContext, task: Task) {
        self.busy.insert(context.uid);
        let executor = Arc::clone(&self.executor);
        let retry_wait_max = match task {
            Task::Activate { .. } | Task::Reshard => CREATION_RETRY_WAIT_MAX,
            _ => RETRY_WAIT_MAX,
        };
        self.tasks.spawn(async move {
            let outcome = perform(&executor, &context, task).await;
            TaskResult {
                context,
                outcome,
                retry_wait_max,
            }
        });
    }

    fn end(&mut self, ended: Result<TaskResult, JoinError>) {
        let TaskResult {
            context,
            outcome,
            retry_wait_max,
        } = match ended {
            Ok(ended) => ended,
            // Tasks are never aborted, so this is a panic. Continuing would hide the bug.
            Err(failure) => std::panic::resume_unwind(failure.into_panic()),
        };
        self.busy.remove(&context.uid);
        let failure = outcome.as_ref().err().filter(|error| !error.is_wait());
        (self.on_attempt)(&context.name, failure);
        let mut at = Instant::now();
        match outcome {
            Ok(()) => {
                self.failures.remove(&context.uid);
            }
            Err(error) if error.is_wait() => {
                self.failures.remove(&context.uid);
                // A change of the stream during the task must not wait.
                if self.work_queue.contains_key(&context.uid) {
                    return;
                }
                at += POLL_INTERVAL;
            }
            Err(failure) => at += self.backoff(&context, &failure).min(retry_wait_max),
        }
        let name = context.name;
        self.work_queue.insert(context.uid, Scheduled { name, at });
    }

    /// Counts and logs a failure. Returns the time until the next attempt.
    fn backoff(&mut self, context: &TaskContext, failure: &TaskError) -> Duration {
        let failures = self.failures.entry(context.uid).or_insert(Failures {
            since: Instant::now(),
            backoff: Backoff::new(RETRY_WAIT_MIN, RETRY_WAIT_MAX),
            unexpected: 0,
        });
        let delay = failures.backoff.next_delay();
        let is_expected = failure.may_wait_for_pods() && failures.since.elapsed() < POD_START_TIME;
        failures.unexpected += u32::from(!is_expected);
        let error = failure as &dyn std::error::Error;
        // Logs the failures 1, 2, 4, 8, …, so that a permanent failure does not flood the log.
        if !is_expected && failures.unexpected.is_power_of_two() {
            warn!(stream = %context.name, failures = failures.backoff.failures(), error, "stream task failed, retrying");
        } else {
            debug!(stream = %context.name, error, "stream task failed, retrying");
        }
        delay
    }
}

/// The shards of `stream` whose closing time is in the future, each with the time at which it was first seen so.
fn closed_in_future(
    stream: &Stream,
    seen: &HashMap<ShardUid, Timestamp>,
    now: Timestamp,
) -> HashMap<ShardUid, Timestamp> {
    let limit = now.plus(CLOCK_SKEW_MAX);
    stream
        .shards
        .values()
        .filter(|shard| shard.closed_at().is_some_and(|closed| closed > limit))
        .map(|shard| (shard.uid, seen.get(&shard.uid).copied().unwrap_or(now)))
        .collect()
}
