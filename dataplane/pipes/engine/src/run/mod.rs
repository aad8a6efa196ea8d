//! A run: what the tasks of a pipe share from its start until it stops or fails.

pub(crate) mod format;
pub(crate) mod other_sites;
pub(crate) mod purge;
pub(crate) mod remember;
pub(crate) mod services;
pub(crate) mod standby_gate;
pub(crate) mod undeliverable;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use anabranch_client::Position;
use anabranch_crds::DesiredPipe;
use anabranch_crds::desired_pipe::Target as Spec;
use anabranch_domain::Backoff;
use anabranch_pipe_api::pipe_state::RecordId;
use anabranch_pipes_records::{
    Capabilities, Confirmation, DeliveryError, RunKind, Source, UserRecord,
};
use tokio::time::{sleep, timeout};

use self::other_sites::OtherSites;
use self::purge::PurgeWatch;
use self::remember::RANGES_MAX;
use crate::configured::ConfiguredPipe;
use crate::dead_letters::Stage;
use crate::memory::budget::Budget;
use crate::model::intake::Intake;
use crate::model::retry::{Policy, RETRY_BACKOFF, with_jitter};
use crate::progress::journal::Journal;
use crate::run::services::{Outputs, Reading, Services, ShardEvents};
use crate::run::standby_gate::StandbyGate;
use crate::status::report::{Cause, PipeReport, Place};
use crate::tasks::{Stop, Tasks};

/// A batch that takes longer is reported.
const SEND_QUIET: Duration = Duration::from_secs(10);
const FILES_QUIET: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) configured: Arc<ConfiguredPipe>,
    pub(crate) source: Source,
    pub(crate) services: Arc<dyn Services>,
    pub(crate) budget: Arc<Budget>,
    pub(crate) report: Arc<PipeReport>,
    pub(crate) outputs: Outputs,
    pub(crate) capabilities: Capabilities,
    pub(crate) intake: Arc<Intake>,
    pub(crate) journal: Arc<Journal>,
    pub(crate) tasks: Arc<Tasks>,
    /// The records of a replay are dead letters already, and never block a shard.
    pub(crate) kind: RunKind,
    pub(crate) delivered: AtomicU64,
    pub(crate) given_up: AtomicU64,
    /// Closes only for a mirror of another Anabranch.
    pub(crate) standby_gate: StandbyGate,
    pub(crate) purges: Arc<PurgeWatch>,
    /// Only for a pipe that upserts, and not for its replays.
    pub(crate) other_sites: Option<OtherSites>,
}

impl Run {
    pub(crate) fn pipe(&self) -> &DesiredPipe {
        &self.configured.pipe
    }

    pub(crate) fn writes_files(&self) -> bool {
        self.capabilities.confirmation == Confirmation::Files
    }

    /// Whether the end of a batch is stored, in a plan of files or as a checkpoint in the target.
    pub(crate) fn stores_ends(&self) -> bool {
        let confirmation = self.capabilities.confirmation;
        matches!(confirmation, Confirmation::Files | Confirmation::Checkpoint)
            && self.kind == RunKind::Live
    }

    pub(crate) fn read(&self, shard: &str, from: Position, reading: Reading) -> ShardEvents {
        self.services.read(&self.source, shard, from, reading)
    }

    /// Whether the limits of `retry` are suspended, because the pipe could not remember more discarded records.
    fn lacks_room(&self) -> bool {
        let retry = self.pipe().retry;
        self.kind == RunKind::Live
            && self.outputs.dead_letters.is_none()
            && (retry.attempts_max.is_some() || retry.age_max.is_some())
            && self.report.totals.lock().discarded_ranges() >= RANGES_MAX
    }

    pub(crate) fn calls_function(&self) -> bool {
        matches!(self.pipe().target, Spec::Function(_))
    }

    /// What has been done to the records that reach the target.
    pub(crate) fn stage_at_target(&self) -> Stage {
        Stage {
            is_transformed: self.outputs.transform.is_some(),
            is_decoded: true,
        }
    }

    /// The policy for what the target rejects.
    pub(crate) fn policy(&self) -> Policy {
        let mut policy = self.transform_policy();
        // As in AWS Lambda, a batch that is not bisected fails as a whole.
        policy.retry.bisect = self.pipe().retry.bisect || !self.calls_function();
        policy.is_final_at_once = self.writes_files();
        policy.expires_unsent = self.calls_function();
        policy
    }

    /// The policy for what the transformation rejects.
    pub(crate) fn transform_policy(&self) -> Policy {
        let mut retry = self.pipe().retry;
        retry.bisect = true;
        if self.kind == RunKind::Replay {
            retry.attempts_max = Some(retry.attempts_max.unwrap_or(0));
            retry.age_max = None;
        } else if self.lacks_room() {
            retry.attempts_max = None;
            retry.age_max = None;
        }
        Policy {
            retry,
            is_final_at_once: false,
            expires_unsent: false,
            waited_age: None,
        }
    }

    /// A checksum that tells one database from another. `None` if the target stores no checkpoints.
    pub(crate) fn checkpoint_target(&self) -> Option<u32> {
        let address = match &self.pipe().target {
            Spec::Postgres(postgres) => postgres.url.as_str(),
            _ => "",
        };
        let stores = self.capabilities.confirmation == Confirmation::Checkpoint;
        stores.then(|| crc32fast::hash(address.as_bytes()))
    }

    pub(crate) fn age(&self, record: &UserRecord) -> Duration {
        self.elapsed_since(record.arrival_millis())
    }

    /// `time` is in milliseconds since 1970.
    pub(crate) fn elapsed_since(&self, time: i64) -> Duration {
        let millis = self.services.now().saturating_sub(time);
        Duration::from_millis(u64::try_from(millis).unwrap_or(0))
    }

    /// Waits before the next attempt. A record that is purged meanwhile gets none.
    pub(crate) async fn pause(&self, backoff: &mut Backoff) -> Result<(), Stop> {
        let pause = with_jitter(backoff.next_delay(), fastrand::u8(..));
        self.tasks.unless_stopped(sleep(pause)).await?;
        self.check_purge().await
    }

    /// Awaits `sending`, and reports it if it takes long, as a batch that waits for a lock does. A function has its own timeout.
    pub(crate) async fn reporting_delay<T>(&self, sending: impl Future<Output = T>) -> T {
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

    /// Repeats a question to the target until it is answered.
    pub(crate) async fn wait_for_target<T, F>(&self, ask: impl Fn() -> F) -> Result<T, Stop>
    where
        F: Future<Output = Result<T, DeliveryError>>,
    {
        let place = self.report.new_place();
        let mut backoff = RETRY_BACKOFF;
        loop {
            match within(self.capabilities.timeout, ask()).await {
                Ok(answer) => {
                    self.report.clear(place);
                    return Ok(answer);
                }
                Err(error) => self.outage(place, &error, &mut backoff).await?,
            }
        }
    }

    /// Reports an error that is not about a record, and waits before the next call.
    pub(crate) async fn outage(
        &self,
        place: Place,
        error: &DeliveryError,
        backoff: &mut Backoff,
    ) -> Result<(), Stop> {
        self.report
            .trouble(place, cause_of(error)?, &error.to_string());
        self.pause(backoff).await
    }

    /// Like [`Self::outage`], and shows the record that waits, so that a user can skip it.
    pub(crate) async fn outage_at(
        &self,
        place: Place,
        record: RecordId,
        error: &DeliveryError,
        backoff: &mut Backoff,
    ) -> Result<(), Stop> {
        self.report
            .trouble_at(place, cause_of(error)?, &error.to_string(), record);
        self.pause(backoff).await
    }

    pub(crate) fn blocked(&self, place: Place, record: RecordId, reason: &str) {
        let advice = if self.lacks_room() {
            " (the list of discarded records is full: discard or replay them)"
        } else {
            ""
        };
        let problem = format!("{reason}{advice}");
        self.report.trouble(place, Cause::Record(record), &problem);
    }
}

/// What the status says about an error that is not about a record. Fails if the error ends the run.
fn cause_of(error: &DeliveryError) -> Result<Cause, Stop> {
    match error {
        DeliveryError::Superseded => Err(Stop::Superseded),
        DeliveryError::Gone(problem) => Err(Stop::Problem(problem.clone())),
        DeliveryError::Unexplained { otherwise, .. } => cause_of(otherwise),
        DeliveryError::Configuration(_) => Ok(Cause::Configuration),
        _ => Ok(Cause::Target),
    }
}

pub(crate) fn record_id(record: &UserRecord) -> RecordId {
    RecordId {
        shard_id: record.shard.to_string(),
        sequence_number: record.sequence_number.to_string(),
    }
}

/// Counts a call without an answer as an outage.
pub(crate) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, DeliveryError>>,
) -> Result<T, DeliveryError> {
    timeout(limit, call).await.unwrap_or_else(|_| {
        let message = format!("no response within {} s", limit.as_secs());
        Err(DeliveryError::Timeout(message))
    })
}
