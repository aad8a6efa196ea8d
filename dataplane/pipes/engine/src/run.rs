//! What the tasks of a pipe share from its start until it stops or fails.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anabranch_client::CallError;
use anabranch_crds::DesiredPipe;
use anabranch_crds::desired_pipe::Target as Spec;
use anabranch_wire::pipe_state::RecordId;
use futures_util::FutureExt as _;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::warn;

use super::budget::Budget;
use super::intake::Intake;
use super::journal::Journal;
use super::services::{Outputs, Services};
use crate::batch::{Batch, Source, UserRecord};
use crate::configured::ConfiguredPipe;
use crate::dead_letters::{Failure, Stage};
use crate::report::{Cause, PipeReport, Place};
use crate::retry::{Backoff, GiveUpReason, Part, Policy};
use crate::state::{ReadError, UpdateError};
use crate::targets::{Capabilities, Confirmation, DeliveryError};

/// How long the destination may take for each started MiB of a dead letter.
const DEAD_LETTER_TIMEOUT: Duration = Duration::from_mins(1);

/// A batch that takes longer is reported.
const SEND_QUIET: Duration = Duration::from_secs(10);
const FILES_QUIET: Duration = Duration::from_mins(1);

/// Why work ends before all records are finished.
#[derive(Debug)]
pub(super) enum Stop {
    /// The pipe stops, or another of its tasks has failed.
    Stopped,
    /// Another worker has the pipe, or it was moved.
    LeaseLost,
    /// The shards are about to get other workers.
    Reassigned,
    /// The pipe has to read its positions again.
    Superseded,
    /// The text says what to do.
    Problem(String),
}

impl From<CallError> for Stop {
    fn from(error: CallError) -> Self {
        // The other hints name flags and commands for a terminal.
        let is_refused = matches!(error, CallError::Refused { .. });
        let hint = error.hint().filter(|_| is_refused);
        let hint = hint.map(|hint| format!(" ({hint})"));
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
pub(super) struct Tasks {
    /// Ends the work after the batches that are being sent.
    pub(super) stop: CancellationToken,
    /// Ends it at once.
    pub(super) abort: CancellationToken,
    pub(super) tracker: TaskTracker,
    failure: Mutex<Option<Stop>>,
}

impl Tasks {
    pub(super) fn new(stop: &CancellationToken) -> Arc<Self> {
        Arc::new(Self {
            stop: stop.child_token(),
            abort: CancellationToken::new(),
            tracker: TaskTracker::new(),
            failure: Mutex::default(),
        })
    }

    pub(super) fn spawn(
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

    pub(super) fn fail(&self, stop: Stop) {
        let mut failure = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
        if matches!(stop, Stop::LeaseLost) {
            self.abort.cancel();
        }
        if matches!(*failure, None | Some(Stop::Stopped)) {
            *failure = Some(stop);
        }
        self.stop.cancel();
    }

    pub(super) fn take_failure(&self) -> Option<Stop> {
        let mut failure = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
        failure.take()
    }

    /// Runs `work` unless the pipe stops.
    pub(super) async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Result<T, Stop> {
        tokio::select! {
            biased;
            () = self.stop.cancelled() => Err(Stop::Stopped),
            result = work => Ok(result),
        }
    }
}

#[derive(Debug)]
pub(super) struct Run {
    pub(super) configured: Arc<ConfiguredPipe>,
    pub(super) source: Source,
    pub(super) services: Arc<dyn Services>,
    pub(super) budget: Arc<Budget>,
    pub(super) report: Arc<PipeReport>,
    pub(super) outputs: Outputs,
    pub(super) capabilities: Capabilities,
    pub(super) intake: Arc<Intake>,
    pub(super) journal: Arc<Journal>,
    pub(super) tasks: Arc<Tasks>,
    /// Whether the records are dead letters. They never block.
    pub(super) is_replay: bool,
    pub(super) delivered: AtomicU64,
    pub(super) given_up: AtomicU64,
}

impl Run {
    pub(super) fn pipe(&self) -> &DesiredPipe {
        &self.configured.pipe
    }

    pub(super) fn writes_files(&self) -> bool {
        self.capabilities.confirmation == Confirmation::Files
    }

    /// Whether the end of a batch is a checkpoint that release 743f1a3 reads too. It understands none inside a record.
    pub(super) fn stores_ends(&self) -> bool {
        let confirmation = self.capabilities.confirmation;
        matches!(confirmation, Confirmation::Files | Confirmation::Checkpoint) && !self.is_replay
    }

    pub(super) fn calls_function(&self) -> bool {
        matches!(self.pipe().target, Spec::Function(_))
    }

    /// What has been done to the records that reach the target.
    pub(super) fn stage_at_target(&self) -> Stage {
        Stage {
            is_transformed: self.outputs.transform.is_some(),
            is_decoded: true,
        }
    }

    /// The policy for what the target rejects.
    pub(super) fn policy(&self) -> Policy {
        let mut policy = self.transform_policy();
        // As in AWS Lambda, a batch that is not bisected fails as a whole.
        policy.retry.bisect = self.pipe().retry.bisect || !self.calls_function();
        policy.is_final_at_once = self.writes_files();
        policy.expires_unsent = self.calls_function();
        policy
    }

    pub(super) fn transform_policy(&self) -> Policy {
        let mut retry = self.pipe().retry;
        retry.bisect = true;
        if self.is_replay {
            retry.attempts_max = Some(retry.attempts_max.unwrap_or(0));
            retry.age_max = None;
        }
        Policy {
            retry,
            is_final_at_once: false,
            expires_unsent: false,
        }
    }

    /// Tells a database from another one. `None` if the target stores no checkpoints.
    pub(super) fn checkpoint_target(&self) -> Option<u32> {
        let address = match &self.pipe().target {
            Spec::Postgres(postgres) => postgres.url.as_str(),
            _ => "",
        };
        let stores = self.capabilities.confirmation == Confirmation::Checkpoint;
        stores.then(|| crc32fast::hash(address.as_bytes()))
    }

    pub(super) fn age(&self, record: &UserRecord) -> Duration {
        let millis = self.services.now().saturating_sub(record.arrival_millis());
        Duration::from_millis(u64::try_from(millis).unwrap_or(0))
    }

    pub(super) async fn pause(&self, backoff: &mut Backoff) -> Result<(), Stop> {
        let pause = backoff.next(fastrand::u8(..));
        self.tasks.unless_stopped(sleep(pause)).await
    }

    /// Reports a target that takes long for a batch, as one that waits for a lock does. A function has its own timeout.
    pub(super) async fn loudly<T>(&self, sending: impl Future<Output = T>) -> T {
        let mut sending = pin!(sending);
        let quiet = if self.writes_files() {
            FILES_QUIET
        } else {
            SEND_QUIET
        };
        if self.calls_function() {
            return sending.await;
        }
        if let Ok(answer) = timeout(quiet, &mut sending).await {
            return answer;
        }
        let place = self.report.new_place();
        let problem = format!("a batch takes more than {} s", quiet.as_secs());
        self.report.trouble(place, Cause::Target, &problem);
        let answer = sending.await;
        self.report.clear(place);
        answer
    }

    /// Reports an error that is not about a record, and waits before the next call.
    pub(super) async fn outage(
        &self,
        place: Place,
        error: &DeliveryError,
        backoff: &mut Backoff,
    ) -> Result<(), Stop> {
        let cause = match error {
            DeliveryError::Superseded => return Err(Stop::Superseded),
            DeliveryError::Gone(problem) => return Err(Stop::Problem(problem.clone())),
            DeliveryError::Configuration(_) => Cause::Configuration,
            _ => Cause::Target,
        };
        self.report.trouble(place, cause, &error.to_string());
        self.pause(backoff).await
    }

    pub(super) fn blocked(&self, place: Place, shard: &str, record: &str, reason: &str) {
        let record = RecordId {
            shard_id: shard.to_owned(),
            sequence_number: record.to_owned(),
        };
        self.report.trouble(place, Cause::Record(record), reason);
    }

    /// Writes the dead letter until its destination takes it. Only then are the records finished.
    pub(super) async fn give_up(
        &self,
        place: Place,
        part: &Part<UserRecord>,
        reason: GiveUpReason,
        stage: Stage,
    ) -> Result<(), Stop> {
        for records in part.records.chunk_by(|a, b| a.shard == b.shard) {
            let batch = Batch::of(&self.source, records);
            let bytes: usize = records.iter().map(|it| it.data.len()).sum();
            let limit = DEAD_LETTER_TIMEOUT * u32::try_from((bytes >> 20) + 1).unwrap_or(u32::MAX);
            let mut backoff = Backoff::default();
            while let Some(destination) = &self.outputs.dead_letters {
                let stamp = self.report.letters.stamp(self.services.now());
                let failure = Failure {
                    reason,
                    verdict: &part.verdict,
                    stage,
                    time: stamp.time,
                };
                let written = within(limit, destination.put(&batch, failure)).await;
                drop(stamp);
                match written {
                    Ok(()) => break,
                    Err(error) => self.outage(place, &error, &mut backoff).await?,
                }
            }
            if self.outputs.dead_letters.is_some() && self.checkpoint_target().is_some() {
                // A replay does not wait for a worker that has lost its lease, but the target takes its next checkpoint.
                self.journal.confirm_lease().await?;
            }
            warn!(
                pipe = self.source.pipe,
                shard = batch.shard,
                first = batch.first_sequence_number(),
                records = records.len(),
                error = part.verdict.reason,
                "records dead-lettered or discarded"
            );
            let mut ledger = self.journal.ledger();
            for record in records {
                ledger.replace(record, 0);
            }
        }
        self.given_up.fetch_add(part.records.len() as u64, Relaxed);
        self.report
            .given_up(part.records.len() as u64, &part.verdict.reason);
        self.report.clear(place);
        Ok(())
    }
}

/// Counts a call without an answer as an outage.
pub(super) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, DeliveryError>>,
) -> Result<T, DeliveryError> {
    timeout(limit, call).await.unwrap_or_else(|_| {
        let message = format!("no response within {} s", limit.as_secs());
        Err(DeliveryError::Target(message))
    })
}
