//! The operator's calls for backup and restore. All of them can be repeated.

use std::time::Duration;

use anabranch_domain::backup::{StateReplay, TailReport, TailRequest};
use anabranch_domain::tiering::ShardEnd;
use anabranch_domain::{KeyId, PodName, Timestamp};
use anabranch_net::MESSAGE_BYTES_MAX;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::backup_messages::{end_to, report_from, request_to};
use crate::proto::backup_service_client::BackupServiceClient;
use crate::remote::RemoteShards;
use crate::responses::{describe, within};
use crate::{ShardTarget, messages, proto as pb};

const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(5);
/// For calls that wait for the bucket or the disk.
const TRANSFER_TIMEOUT: Duration = Duration::from_mins(2);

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

impl RemoteShards {
    fn backup_client(&self, pod: &PodName) -> Result<BackupServiceClient<Channel>, Status> {
        let client = BackupServiceClient::new(self.connection(pod)?.channel.clone());
        Ok(client.max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// A pod of an earlier release has no bucket.
    pub async fn bucket_of(&self, pod: &PodName) -> Result<PodBucket, String> {
        let request = pb::DescribeBucketRequest {};
        let call = async { self.backup_client(pod)?.describe_bucket(request).await };
        match within(DESCRIBE_TIMEOUT, call).await {
            Ok(response) => Ok(PodBucket {
                url: response.url,
                has_sole_copies: response.has_sole_copies,
                key_fingerprints: response.key_fingerprints,
                unreadable: Some(response.unreadable).filter(|it| !it.is_empty()),
                earliest: Some(Timestamp::from_millis(response.earliest_ms))
                    .filter(|it| *it > Timestamp::EPOCH),
                clock_history: response.clock_history,
            }),
            Err(status) if status.code() == Code::Unimplemented => Ok(PodBucket::default()),
            Err(status) => Err(describe(&status)),
        }
    }

    pub async fn upload_tail(
        &self,
        pod: &PodName,
        request: &TailRequest,
    ) -> Result<TailReport, String> {
        let request = request_to(request);
        let call = async { self.backup_client(pod)?.upload_tail(request).await };
        let response = within(TRANSFER_TIMEOUT, call).await;
        let response = response.map_err(|status| describe(&status))?;
        report_from(response).map_err(|malformed| malformed.to_string())
    }

    /// Creates the log on the shard's first pod. The other replicas join it later.
    pub async fn adopt_archived(
        &self,
        target: ShardTarget<'_>,
        end: &ShardEnd,
    ) -> Result<(), String> {
        let pod = target.shard.replicas.first();
        let pod = pod.ok_or("the shard is not assigned to pods yet")?;
        let request = pb::AdoptArchivedRequest {
            shard: Some(messages::shard_to(target.stream, target.shard)),
            end: Some(end_to(end)),
        };
        let call = async { self.backup_client(pod)?.adopt_archived(request).await };
        outcome(within(TRANSFER_TIMEOUT, call).await)
    }

    /// Succeeds when the shard has all records of `replay`. Only its leader can append them.
    pub async fn replay_state(
        &self,
        target: ShardTarget<'_>,
        replay: &StateReplay,
        key: Option<&KeyId>,
    ) -> Result<(), String> {
        let request = pb::ReplayStateRequest {
            shard: Some(messages::shard_to(target.stream, target.shard)),
            source_uid: replay.source.to_bytes().to_vec().into(),
            source_end: Some(end_to(&replay.span)),
            key_id: key.map(|id| id.as_str().to_owned()).unwrap_or_default(),
        };
        let mut errors = Vec::new();
        for pod in &target.shard.replicas {
            let call = async { self.backup_client(pod)?.replay_state(request.clone()).await };
            match outcome(within(TRANSFER_TIMEOUT, call).await) {
                Ok(()) => return Ok(()),
                Err(error) => errors.push(format!("{pod}: {error}")),
            }
        }
        Err(errors.join("; "))
    }
}

fn outcome(response: Result<pb::ControlResponse, Status>) -> Result<(), String> {
    let refused = response.map_err(|status| describe(&status))?.refused;
    refused.map_or(Ok(()), |refused| Err(refused.text))
}
