//! What the volume of a shard pod says about its logs, and the calls that recover from it (ADR 19).

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::{
    HashKeyRange, PodName, ReplicaId, ShardId, ShardPhase, ShardUid, StreamName, StreamUid,
    Timestamp,
};
use tonic::Status;

use crate::messages::{self, Malformed};
use crate::pods::responses::{describe, within};
use crate::{ShardPods, ShardSummary, proto as pb};

/// A pod may have to load each of its logs, or to free the space of a large one.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The part of the catalog that a log does not contain. A pod stores it beside the log once the shard has opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CatalogEntry {
    pub stream_uid: StreamUid,
    pub stream_created: Timestamp,
    pub retention_hours: u32,
    pub parents: Vec<ShardId>,
    pub epoch: u64,
    /// The time in the shard's sequence numbers. For a child it can be later than the one in the shard manifest.
    pub created: Timestamp,
    pub opened_at: Timestamp,
}

/// One replica of a shard, as its volume describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredLog {
    pub holder: ReplicaId,
    pub stream: StreamName,
    pub uid: ShardUid,
    pub id: ShardId,
    pub range: HashKeyRange,
    pub created: Timestamp,
    pub is_child: bool,
    /// Whether the log was copied from other replicas.
    pub has_joined: bool,
    /// `None` if the volume has no copy of the catalog for the shard.
    pub entry: Option<CatalogEntry>,
    /// When the log of a child was activated. Only without `entry`, and until the log is trimmed.
    pub activated_at: Option<Timestamp>,
    /// A damaged log is reported as open and empty.
    pub summary: ShardSummary,
    /// Empty if the log is damaged, or is still being copied.
    pub voters: Vec<ReplicaId>,
    /// The last entry, committed or not.
    pub last_entry: EntryId,
}

/// Identifies an entry of a Raft log. The log with the greater last entry is more up to date.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    pub term: u64,
    pub index: u64,
}

/// The logs on the volume of one pod.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredLogs {
    /// The disk's replica number.
    pub node: u64,
    pub logs: Vec<StoredLog>,
    /// The last shards that expired, or were deleted with their stream.
    pub deleted: HashSet<ShardUid>,
}

/// How a forced leader ends its log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Closing {
    pub epoch: u64,
    pub children: Vec<ShardId>,
}

/// A call to a pod that failed or was rejected.
#[derive(Debug, thiserror::Error)]
#[error("pod {pod}: {text}")]
pub struct VolumeError {
    pod: PodName,
    text: String,
}

impl CatalogEntry {
    /// `None` until the shard has opened: its creation time is not final before.
    pub fn of(stream: &Stream, shard: &Shard) -> Option<Self> {
        Some(Self {
            stream_uid: stream.uid,
            stream_created: stream.created,
            retention_hours: stream.retention_hours,
            parents: shard.parents().collect(),
            epoch: shard.epoch,
            created: shard.created,
            opened_at: shard.opened_at?,
        })
    }

    pub fn to_message(&self) -> pb::CatalogEntry {
        pb::CatalogEntry {
            stream_uid: self.stream_uid.to_bytes().to_vec().into(),
            stream_created_ms: self.stream_created.as_millis(),
            retention_hours: self.retention_hours,
            parents: self.parents.iter().map(|id| id.index()).collect(),
            epoch: self.epoch,
            created_ms: self.created.as_millis(),
            opened_ms: self.opened_at.as_millis(),
        }
    }

    pub fn from_message(entry: &pb::CatalogEntry) -> Result<Self, Malformed> {
        let uid = entry.stream_uid[..].try_into();
        Ok(Self {
            stream_uid: StreamUid::from_bytes(uid.map_err(|_| Malformed("entry.stream_uid"))?),
            stream_created: Timestamp::from_millis(entry.stream_created_ms),
            retention_hours: entry.retention_hours,
            parents: shard_ids(&entry.parents)?,
            epoch: entry.epoch,
            created: Timestamp::from_millis(entry.created_ms),
            opened_at: Timestamp::from_millis(entry.opened_ms),
        })
    }
}

impl Closing {
    pub fn from_message(close: &pb::CloseRequest) -> Result<Self, Malformed> {
        Ok(Self {
            epoch: close.epoch,
            children: shard_ids(&close.children)?,
        })
    }
}

fn shard_ids(indexes: &[u32]) -> Result<Vec<ShardId>, Malformed> {
    let ids: Result<_, _> = indexes.iter().map(|index| ShardId::new(*index)).collect();
    ids.map_err(|_| Malformed("shard ID"))
}

fn log_from(log: &pb::StoredLog, holder: &ReplicaId) -> Result<StoredLog, Malformed> {
    let shard = log.shard.as_ref().ok_or(Malformed("shard"))?;
    let shard_ref = messages::shard_from(Some(shard))?;
    let facts = log.facts.as_ref();
    let phase = facts.map(|facts| messages::phase_from(facts.phase));
    let voters = facts.iter().flat_map(|facts| &facts.voters);
    let entry = log.entry.as_ref().map(CatalogEntry::from_message);
    Ok(StoredLog {
        holder: holder.clone(),
        stream: shard_ref.stream,
        uid: shard_ref.uid,
        id: shard_ref.id,
        range: shard_ref.range,
        created: Timestamp::from_millis(shard.created_ms),
        is_child: shard.is_child,
        has_joined: shard.is_joining,
        entry: entry.transpose()?,
        activated_at: log.activated_ms.map(Timestamp::from_millis),
        summary: ShardSummary {
            phase: phase.transpose()?.unwrap_or(ShardPhase::Open),
            epoch: log.epoch,
            next_ordinal: facts.map_or(0, |facts| facts.next_ordinal),
            last_arrival: Timestamp::from_millis(facts.map_or(0, |facts| facts.last_arrival_ms)),
            children: shard_ids(&log.children)?,
        },
        voters: voters
            .map(messages::replica_from)
            .collect::<Result<_, _>>()?,
        last_entry: EntryId {
            term: log.last_term,
            index: log.last_index,
        },
    })
}

fn logs_from(pod: &PodName, response: &pb::ListLogsResponse) -> Result<StoredLogs, Malformed> {
    let holder = ReplicaId {
        node: messages::node_of(&response.disk_uid).ok_or(Malformed("disk_uid"))?,
        pod: pod.clone(),
    };
    let logs = response.logs.iter().map(|log| log_from(log, &holder));
    let deleted = response.deleted.iter().map(|uid| messages::uid_from(uid));
    Ok(StoredLogs {
        node: holder.node,
        logs: logs.collect::<Result<_, _>>()?,
        deleted: deleted.collect::<Result<_, _>>()?,
    })
}

/// Lists and repairs the logs on the volumes of shard pods.
#[derive(Clone, Debug)]
pub struct RemoteVolumes {
    pods: Arc<ShardPods>,
}

impl RemoteVolumes {
    pub fn new(pods: Arc<ShardPods>) -> Self {
        Self { pods }
    }

    pub fn pods_with_address(&self) -> Vec<PodName> {
        self.pods.pods_with_address()
    }

    pub async fn stored_logs(&self, pod: &PodName) -> Result<StoredLogs, VolumeError> {
        let listed = async {
            self.pods
                .client(pod)?
                .list_logs(pb::ListLogsRequest {})
                .await
        };
        let response = within(CALL_TIMEOUT, listed)
            .await
            .map_err(|status| failed(pod, &describe(&status)))?;
        logs_from(pod, &response).map_err(|malformed| failed(pod, &malformed))
    }

    /// Makes `log` the only voter of its shard. What only the other voters have stored is lost.
    pub async fn force_leader(
        &self,
        log: &StoredLog,
        closing: Option<&Closing>,
    ) -> Result<(), VolumeError> {
        let request = pb::ForceLeaderRequest {
            uid: log.uid.to_bytes().to_vec().into(),
            voters: log.voters.iter().map(messages::replica_to).collect(),
            close: closing.map(|closing| pb::CloseRequest {
                shard: None,
                epoch: closing.epoch,
                children: closing.children.iter().map(|id| id.index()).collect(),
            }),
        };
        let pod = &log.holder.pod;
        let call = async { self.pods.client(pod)?.force_leader(request).await };
        let response = within(CALL_TIMEOUT, call).await;
        accepted(pod, response.map(|response| response.refused))
    }

    /// Deletes a log that no stream uses.
    pub async fn delete_log(&self, log: &StoredLog) -> Result<(), VolumeError> {
        let request = pb::DestroyRequest {
            uid: log.uid.to_bytes().to_vec().into(),
            is_final: true,
        };
        let pod = &log.holder.pod;
        let call = async { self.pods.client(pod)?.destroy(request).await };
        let response = within(CALL_TIMEOUT, call).await;
        accepted(pod, response.map(|response| response.refused))
    }
}

fn accepted(
    pod: &PodName,
    response: Result<Option<pb::Refused>, Status>,
) -> Result<(), VolumeError> {
    match response {
        Ok(None) => Ok(()),
        Ok(Some(refused)) => Err(failed(pod, &refused.text)),
        Err(status) => Err(failed(pod, &describe(&status))),
    }
}

fn failed(pod: &PodName, cause: &impl std::fmt::Display) -> VolumeError {
    VolumeError {
        pod: pod.clone(),
        text: cause.to_string(),
    }
}
