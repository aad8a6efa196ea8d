//! The operator's calls for backup and restore. All of them can be repeated.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::backup::{StateReplay, TailReport, TailRequest};
use anabranch_domain::tiering::ShardEnd;
use anabranch_domain::{KeyId, PodName, Timestamp};
use anabranch_net::MESSAGE_BYTES_MAX;
use tokio::time::{Instant, sleep};
use tonic::{Response, Status};

use super::call_error::PodCallError;
use crate::backup_messages::{end_to, report_from, request_to};
use crate::pods::channel::PodChannel;
use crate::pods::responses::within;
use crate::proto::backup_service_client::BackupServiceClient;
use crate::{ShardPods, ShardTarget, messages, proto as pb};

const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a call that waits for the bucket or the disk may make no progress.
const STALL_MAX: Duration = Duration::from_mins(2);
/// Ends a call whatever its pod reports. A link of 1 Mbit/s carries 10 GB in this time, which is the most that 80 shards
/// put into tails.
const CALL_MAX: Duration = Duration::from_hours(24);
/// How often the pod is asked for the progress of such a call.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);

/// The bucket of a pod.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PodBucket {
    /// Empty if the pod has none.
    pub url: String,
    /// Whether some unexpired record of its shards has left the volume.
    pub has_sole_copies: bool,
    pub key_fingerprints: Vec<String>,
    /// Why a read or the audit has not found records of its shards in the bucket.
    pub unreadable: Option<String>,
    /// The time that has certainly come by its guarded clock.
    pub earliest: Option<Timestamp>,
    /// The history of that clock, as JSON. Empty if the pod has none.
    pub clock_history: String,
}

/// Lets shard pods upload logs to the bucket, and restore logs from it.
#[derive(Clone, Debug)]
pub struct RemoteBackup {
    pods: Arc<ShardPods>,
}

impl RemoteBackup {
    pub fn new(pods: Arc<ShardPods>) -> Self {
        Self { pods }
    }

    fn backup_client(&self, pod: &PodName) -> Result<BackupServiceClient<PodChannel>, Status> {
        let client = BackupServiceClient::new(self.pods.connection(pod)?.channel.clone());
        Ok(client.max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    pub async fn bucket_of(&self, pod: &PodName) -> Result<PodBucket, PodCallError> {
        let request = pb::DescribeBucketRequest::default();
        let call = async { self.backup_client(pod)?.describe_bucket(request).await };
        match within(DESCRIBE_TIMEOUT, call).await {
            Ok(response) => Ok(PodBucket {
                url: response.url,
                has_sole_copies: response.has_sole_copies,
                key_fingerprints: response.key_fingerprints,
                unreadable: Some(response.unreadable).filter(|reason| !reason.is_empty()),
                earliest: Some(Timestamp::from_millis(response.earliest_ms))
                    .filter(|time| *time > Timestamp::EPOCH),
                clock_history: response.clock_history,
            }),
            Err(status) => Err(PodCallError::NoResponse(status)),
        }
    }

    async fn is_progressing(&self, pod: &PodName, request: pb::DescribeBucketRequest) -> bool {
        let call = async { self.backup_client(pod)?.describe_bucket(request).await };
        let response = within(DESCRIBE_TIMEOUT, call).await;
        response.is_ok_and(|it| it.is_progressing)
    }

    pub async fn upload_tail(
        &self,
        pod: &PodName,
        request: &TailRequest,
    ) -> Result<TailReport, PodCallError> {
        let own_tails = pb::DescribeBucketRequest {
            tail_round: request.round,
        };
        let request = request_to(request);
        let call = async { self.backup_client(pod)?.upload_tail(request).await };
        let response = until_stalled(call, || self.is_progressing(pod, own_tails))
            .await
            .map_err(PodCallError::NoResponse)?;
        Ok(report_from(response)?)
    }

    /// Creates the log on the shard's first pod. The other replicas join it later.
    pub async fn adopt_archived(
        &self,
        target: ShardTarget<'_>,
        end: &ShardEnd,
    ) -> Result<(), PodCallError> {
        let pod = target
            .shard
            .replicas
            .first()
            .ok_or(PodCallError::Unassigned)?;
        let request = pb::AdoptArchivedRequest {
            shard: Some(messages::shard_to(target.stream, target.shard)),
            end: Some(end_to(end)),
        };
        let call = async { self.backup_client(pod)?.adopt_archived(request).await };
        outcome(within(STALL_MAX, call).await)
    }

    /// Succeeds when the shard has all records of `replay`. Only its leader can append them.
    pub async fn replay_state(
        &self,
        target: ShardTarget<'_>,
        replay: &StateReplay,
        key: Option<&KeyId>,
    ) -> Result<(), PodCallError> {
        let request = pb::ReplayStateRequest {
            shard: Some(messages::shard_to(target.stream, target.shard)),
            source_uid: replay.source.to_bytes().to_vec().into(),
            source_end: Some(end_to(&replay.span)),
            key_id: key.map(|id| id.as_str().to_owned()).unwrap_or_default(),
        };
        let mut errors = Vec::new();
        for pod in &target.shard.replicas {
            let call = async { self.backup_client(pod)?.replay_state(request.clone()).await };
            // A replay waits for the other replays of its pod.
            let any_call = || self.is_progressing(pod, pb::DescribeBucketRequest::default());
            match outcome(until_stalled(call, any_call).await) {
                Ok(()) => return Ok(()),
                Err(error) => errors.push((pod.clone(), error)),
            }
        }
        Err(PodCallError::AtPods(errors))
    }
}

/// Waits for `call` as long as its pod reports progress, up to [`CALL_MAX`].
async fn until_stalled<T, F: Future<Output = bool>>(
    call: impl Future<Output = Result<Response<T>, Status>>,
    is_progressing: impl Fn() -> F,
) -> Result<T, Status> {
    let stalled = async {
        let mut last_progress = Instant::now();
        while last_progress.elapsed() < STALL_MAX {
            sleep(PROGRESS_INTERVAL).await;
            if is_progressing().await {
                last_progress = Instant::now();
            }
        }
    };
    tokio::select! {
        biased;
        response = call => response.map(Response::into_inner),
        () = stalled => Err(Status::deadline_exceeded(format!("no progress within {STALL_MAX:?}"))),
        () = sleep(CALL_MAX) => Err(Status::deadline_exceeded(format!("no result within {CALL_MAX:?}"))),
    }
}

fn outcome(response: Result<pb::ControlResponse, Status>) -> Result<(), PodCallError> {
    let refused = response.map_err(PodCallError::NoResponse)?.refused;
    refused.map_or(Ok(()), |refused| Err(PodCallError::Refused(refused.text)))
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use std::future::ready;

    use super::*;

    /// The result and the duration of a call that takes an hour, and whose pod reports progress for `progressing`.
    async fn slow_call(progressing: Duration) -> (Result<(), Code>, Duration) {
        let began = Instant::now();
        let call = async {
            sleep(Duration::from_hours(1)).await;
            Ok(Response::new(()))
        };
        let result = until_stalled(call, || ready(began.elapsed() <= progressing)).await;
        (result.map_err(|status| status.code()), began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_fails_only_when_its_pod_reports_no_progress() {
        let hour = Duration::from_hours(1);
        assert_eq!(slow_call(hour).await, (Ok(()), hour));
        for progressing in [Duration::ZERO, hour / 2] {
            let stalled = (Err(Code::DeadlineExceeded), progressing + STALL_MAX);
            assert_eq!(slow_call(progressing).await, stalled);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_ends_although_its_pod_always_reports_progress() {
        let began = Instant::now();
        let call = async {
            sleep(CALL_MAX * 2).await;
            Ok(Response::new(()))
        };
        let result = until_stalled(call, || ready(true)).await;
        assert_eq!(result.map_err(|it| it.code()), Err(Code::DeadlineExceeded));
        assert_eq!(began.elapsed(), CALL_MAX);
    }
}
