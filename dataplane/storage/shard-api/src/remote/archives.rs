//! Archived shards in messages, the pods that serve them, and the operator's calls about them (ADR 31).

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, ShardStatus, Stream};
use anabranch_domain::tiering::Archive;
use anabranch_domain::{PodName, ShardId, StreamName, StreamUid, Timestamp};
use bytes::Bytes;
use tonic::Status;

use super::call_error::PodCallError;
use crate::messages::{self, Malformed};
use crate::pods::channel::PodChannel;
use crate::pods::responses::within;
use crate::proto::archive_service_client::ArchiveServiceClient;
use crate::{ShardPods, proto as pb};

/// The pod may list the bucket, or read its disk.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// All that a recovery needs to know of an archived shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchivedShard {
    pub stream: StreamName,
    pub stream_uid: StreamUid,
    /// Closed, and with its archive.
    pub shard: Shard,
}

impl ArchivedShard {
    pub fn to_message(&self) -> pb::ArchivedShard {
        let shard = &self.shard;
        let ending = shard.ending_sequence_number().map(|it| it.to_string());
        pb::ArchivedShard {
            shard: Some(messages::shard_to(&self.stream, shard)),
            stream_uid: self.stream_uid.to_bytes().to_vec().into(),
            parents: shard.parents().map(ShardId::index).collect(),
            epoch: shard.epoch,
            opened_ms: shard.opened_at.map(Timestamp::as_millis),
            closed_ms: shard.closed_at().map_or(0, Timestamp::as_millis),
            ending_sequence_number: ending.unwrap_or_default(),
            archive: shard.archive.map(Into::into),
        }
    }

    pub fn from_message(message: &pb::ArchivedShard) -> Result<Self, Malformed> {
        let described = message.shard.as_ref().ok_or(Malformed("shard"))?;
        let shard_ref = messages::shard_from(Some(described))?;
        let parents = message
            .parents
            .iter()
            .map(|index| ShardId::new(*index))
            .collect::<Result<Vec<_>, _>>()
            .map_err(|_| Malformed("parents"))?;
        let ending = message.ending_sequence_number.parse();
        let stream_uid = message.stream_uid[..].try_into();
        Ok(Self {
            stream: shard_ref.stream,
            stream_uid: StreamUid::from_bytes(stream_uid.map_err(|_| Malformed("stream_uid"))?),
            shard: Shard {
                id: shard_ref.id,
                uid: shard_ref.uid,
                created: Timestamp::from_millis(described.created_ms),
                opened_at: message.opened_ms.map(Timestamp::from_millis),
                range: shard_ref.range,
                parent: parents.first().copied(),
                adjacent_parent: parents.get(1).copied(),
                status: ShardStatus::Closed {
                    ending: ending.map_err(|_| Malformed("ending_sequence_number"))?,
                    closed_at: Timestamp::from_millis(message.closed_ms),
                },
                epoch: message.epoch,
                replicas: Vec::new(),
                archive: Some(message.archive.ok_or(Malformed("archive"))?.into()),
            },
        })
    }
}

impl From<Archive> for pb::Archive {
    fn from(archive: Archive) -> Self {
        Self {
            start_index: archive.start_index,
            expired_before_ms: archive.expired_before.as_millis(),
            end_index: archive.end_index,
            next_ordinal: archive.next_ordinal,
            last_arrival_ms: archive.last_arrival.as_millis(),
        }
    }
}

impl From<pb::Archive> for Archive {
    fn from(archive: pb::Archive) -> Self {
        Self {
            start_index: archive.start_index,
            expired_before: Timestamp::from_millis(archive.expired_before_ms),
            end_index: archive.end_index,
            next_ordinal: archive.next_ordinal,
            last_arrival: Timestamp::from_millis(archive.last_arrival_ms),
        }
    }
}

/// `shard`, with the pods that serve its readers as its replicas. An archived shard borrows the replicas of the open shard
/// with its first hash key. So all gateways choose the same pod, which enforces the read limits, and that pod is in the
/// stream's pool.
pub fn with_serving_pods<'a>(stream: &Stream, shard: &'a Shard) -> Cow<'a, Shard> {
    if shard.archive.is_none() {
        return Cow::Borrowed(shard);
    }
    let open = stream
        .open_shards
        .shard_of(shard.range.start())
        .and_then(|id| stream.shards.get(&id));
    let mut replicas = open.map(|it| it.replicas.clone()).unwrap_or_default();
    let first = (shard.id.index() as usize).checked_rem(replicas.len());
    replicas.rotate_left(first.unwrap_or(0));
    Cow::Owned(Shard {
        replicas,
        ..shard.clone()
    })
}

/// How thoroughly a pod checks an archive before it describes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchiveCheck {
    Regular,
    /// Also verifies that the bucket has all chunks of a shard that is already archived.
    Audit,
}

/// Asks shard pods about archived shards.
#[derive(Clone, Debug)]
pub struct RemoteArchives {
    pods: Arc<ShardPods>,
}

impl RemoteArchives {
    pub fn new(pods: Arc<ShardPods>) -> Self {
        Self { pods }
    }

    fn archive_client(&self, pod: &PodName) -> Result<ArchiveServiceClient<PodChannel>, Status> {
        Ok(ArchiveServiceClient::new(
            self.pods.connection(pod)?.channel.clone(),
        ))
    }

    /// `None` if the shard needs its replica on `pod`, or if the pod does not know the shard.
    pub async fn describe_archive(
        &self,
        stream: &Stream,
        shard: &Shard,
        pod: &PodName,
        check: ArchiveCheck,
    ) -> Result<Option<Archive>, PodCallError> {
        let request = pb::DescribeArchiveRequest {
            shard: Some(messages::shard_to(&stream.name, shard)),
            retention_hours: stream.retention_hours,
            is_audit: check == ArchiveCheck::Audit,
        };
        let call = async { self.archive_client(pod)?.describe_archive(request).await };
        let response = within(CALL_TIMEOUT, call)
            .await
            .map_err(|status| PodCallError::NoResponse(status).at(pod))?;
        Ok(response.archive.map(Into::into))
    }

    /// The archived shards of a stream that the volume of `pod` remembers.
    pub async fn stored_archives(
        &self,
        pod: &PodName,
        stream: StreamUid,
    ) -> Result<Vec<Shard>, PodCallError> {
        let mut all = Vec::<Shard>::new();
        loop {
            let after = all
                .last()
                .map(|shard| Bytes::from(shard.uid.to_bytes().to_vec()));
            let request = pb::ListArchivesRequest {
                stream_uid: stream.to_bytes().to_vec().into(),
                after: after.unwrap_or_default(),
            };
            let call = async { self.archive_client(pod)?.list_archives(request).await };
            let page = within(CALL_TIMEOUT, call)
                .await
                .map_err(|status| PodCallError::NoResponse(status).at(pod))?
                .shards;
            if page.is_empty() {
                return Ok(all);
            }
            for message in &page {
                let archived = ArchivedShard::from_message(message);
                all.push(
                    archived
                        .map_err(|malformed| PodCallError::from(malformed).at(pod))?
                        .shard,
                );
            }
        }
    }
}
