//! The tasks of one run of a pipe, and the reasons for which they stop.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::CallError;
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::state::pipe_state::{ReadError, UpdateError};

/// Why work ends before all records are finished.
#[derive(Debug)]
pub(crate) enum Stop {
    /// The pipe stops, or another of its tasks has failed.
    Stopped,
    /// Another worker has the pipe, or it was moved.
    LeaseLost,
    /// The shards are about to get other workers.
    Reassigned,
    /// The pipe has to read its positions again.
    Superseded,
    /// The stream was purged, so the pipe has to drop the records that it has read.
    Purged,
    /// The stream has another format, so the pipe has to decode the records again.
    NewFormat,
    /// The text says what to do.
    Problem(String),
}

impl From<CallError> for Stop {
    fn from(error: CallError) -> Self {
        // The other hints name flags and commands for a terminal.
        let is_refused = matches!(error, CallError::Refused { .. });
        let hint = error
            .hint()
            .filter(|_| is_refused)
            .map(|hint| format!(" ({hint})"));
        Self::Problem(format!("{error}{}", hint.unwrap_or_default()))
    }
}

impl From<ReadError> for Stop {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Unreadable(_) => Self::Problem(error.to_string()),
            ReadError::Call(error) => error.into(),
        }
    }
}

impl From<UpdateError> for Stop {
    fn from(error: UpdateError) -> Self {
        match error {
            UpdateError::Contended(_) => Self::Problem(error.to_string()),
            UpdateError::Call(error) => error.into(),
        }
    }
}

/// The tasks of a run. The first error stops them all.
#[derive(Debug)]
pub(crate) struct Tasks {
    /// Ends the work after the batches that are being sent.
    pub(crate) stop: CancellationToken,
    /// Ends the work at once.
    pub(crate) abort: CancellationToken,
    tracker: TaskTracker,
    failure: Mutex<Option<Stop>>,
}

impl Tasks {
    pub(crate) fn new(stop: &CancellationToken) -> Arc<Self> {
        Arc::new(Self {
            stop: stop.child_token(),
            abort: CancellationToken::new(),
            tracker: TaskTracker::new(),
            failure: Mutex::default(),
        })
    }

    /// Starts a task. If it fails or panics, all tasks stop.
    pub(crate) fn spawn(
        self: &Arc<Self>,
        task: impl Future<Output = Result<(), Stop>> + Send + 'static,
    ) {
        let tasks = Arc::clone(self);
        self.tracker.spawn(async move {
            let ended = tokio::select! {
                biased;
                () = tasks.abort.cancelled() => return,
                ended = AssertUnwindSafe(task).catch_unwind() => ended,
            };
            let panicked = |_| Err(Stop::Problem("a task has failed: see the log".to_owned()));
            if let Err(stop) = ended.unwrap_or_else(panicked) {
                tasks.fail(stop);
            }
        });
    }

    /// Stops all tasks, and keeps the first reason.
    pub(crate) fn fail(&self, stop: Stop) {
        let mut failure = self.failure.lock();
        if matches!(stop, Stop::LeaseLost) {
            self.abort.cancel();
        }
        if matches!(*failure, None | Some(Stop::Stopped)) {
            *failure = Some(stop);
        }
        self.stop.cancel();
    }

    /// Waits up to `grace` for the batches that are being sent, and then aborts the remaining tasks.
    pub(crate) async fn shut_down(&self, grace: Duration) {
        self.tracker.close();
        let _ = timeout(grace, self.tracker.wait()).await;
        self.abort.cancel();
        self.tracker.wait().await;
    }

    pub(crate) fn take_failure(&self) -> Option<Stop> {
        self.failure.lock().take()
    }

    /// Runs `work` unless the pipe stops.
    pub(crate) async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Result<T, Stop> {
        tokio::select! {
            biased;
            () = self.stop.cancelled() => Err(Stop::Stopped),
            result = work => Ok(result),
        }
    }
}
