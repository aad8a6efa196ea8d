//! Reads and parses leases. A lease is a table item with the checkpoint of one application in one shard.

use std::fmt;

use anabranch_domain::ShardId;
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::names::TABLES_STREAM;
use anabranch_domain::sequence_number::ClientSequenceNumber;
use anabranch_shard_api::{StateClient, StateError, StateRequest};
use anabranch_wire::lease::Lease;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The request to the tables that returns all leases, as a JSON array of [`ListedLease`].
pub const LIST_LEASES: &str = "ListLeases";

/// The request to the tables that stores the positions of enhanced fan-out consumers, a JSON array of [`Lease`].
pub const STORE_POSITIONS: &str = "StorePositions";

/// The attribute in which a reset notes the UID of a lease's stream. A name would tell the readers of the table which streams exist.
/// The Kinesis Client Library keeps attributes that it does not know.
pub const STREAM_ATTRIBUTE: &str = "anabranchStream";

/// The attribute in which a reset repeats its checkpoint. The two differ as soon as a worker has processed a record.
pub const RESET_ATTRIBUTE: &str = "anabranchReset";

/// A lease with what the tables know about its consumer. It is not stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedLease {
    #[serde(flatten)]
    pub lease: Lease,
    /// Set only for a pipe: its start in a shard without a checkpoint. `TrimHorizon`, a time or a sequence number, or empty
    /// if the start is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pipe_start: Option<String>,
    /// The attribute [`STREAM_ATTRIBUTE`] of the item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reset_for: Option<String>,
    /// The last processed member of the record at the checkpoint, if that record is aggregated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<u64>,
    /// When the lease table was created, or when its application began at `LATEST`, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub began: Option<u64>,
    /// Whether the checkpoint is still that of a reset.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_reset: bool,
}

impl From<Lease> for ListedLease {
    fn from(lease: Lease) -> Self {
        Self {
            lease,
            pipe_start: None,
            reset_for: None,
            member: None,
            is_reset: false,
            began: None,
        }
    }
}

impl ListedLease {
    /// The lease in an item of the table `application`. `None` if the item is something else.
    pub fn of_item(application: &str, item: &Value) -> Option<Self> {
        let member = item["checkpointSubSequenceNumber"]["N"].as_str();
        let lease = Lease::of_item(application, item)?;
        let is_reset = match item[RESET_ATTRIBUTE]["S"].as_str() {
            Some(checkpoint) => checkpoint == lease.checkpoint,
            // Only a reset writes this member. For the port to Go, it writes no renewal.
            None => member == Some("2147483647") || lease.renewal.is_empty(),
        };
        Some(Self {
            lease,
            is_reset,
            pipe_start: None,
            reset_for: item[STREAM_ATTRIBUTE]["S"].as_str().map(str::to_owned),
            member: member.and_then(|text| text.parse().ok()),
            began: None,
        })
    }
}

/// How far a shard is processed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checkpoint {
    /// Nothing yet. The application starts at the oldest record.
    TrimHorizon,
    /// The record with this number, and all before it.
    Record(ClientSequenceNumber),
    /// The whole shard.
    ShardEnd,
    /// The application decides about its start when it reads the shard for the first time.
    NotStarted,
}

impl Checkpoint {
    pub fn of(lease: &Lease) -> Self {
        match lease.checkpoint.as_str() {
            "TRIM_HORIZON" => Self::TrimHorizon,
            Lease::SHARD_END => Self::ShardEnd,
            text => text.parse().map_or(Self::NotStarted, Self::Record),
        }
    }
}

/// The parts of a lease's key, which is either `SHARD` or `ACCOUNT:STREAM:CREATED:SHARD`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseKey<'a> {
    /// `None` if the key names only the shard.
    pub stream: Option<&'a str>,
    /// The creation time of the stream in seconds, if the key names it.
    pub stream_created: Option<u64>,
    pub shard: ShardId,
}

impl<'a> LeaseKey<'a> {
    /// `None` if the key is not that of a shard.
    pub fn of(lease: &'a Lease) -> Option<Self> {
        let mut parts = lease.key.rsplit(':');
        let shard = parts.next()?.parse().ok()?;
        let stream_created = parts.next().and_then(|seconds| seconds.parse().ok());
        let stream = parts.next();
        Some(Self {
            stream,
            stream_created,
            shard,
        })
    }
}

/// Reads all leases from the tables. Empty if no client has ever used them.
pub async fn leases(
    snapshot: &Snapshot,
    states: &dyn StateClient,
) -> Result<Vec<ListedLease>, StateError> {
    let listed = ask_tables(snapshot, states, LIST_LEASES, Bytes::new()).await?;
    Ok(listed.unwrap_or_default())
}

/// Executes a request that only reads. `None` if no client has ever used the tables.
pub(crate) async fn ask_tables<T: DeserializeOwned>(
    snapshot: &Snapshot,
    states: &dyn StateClient,
    operation: &str,
    body: Bytes,
) -> Result<Option<T>, StateError> {
    let Some(output) = call_tables(snapshot, states, operation, body).await? else {
        return Ok(None);
    };
    serde_json::from_slice(&output)
        .map(Some)
        .map_err(|error| failed(&error))
}

/// Executes a request, and returns its output. `None` if no client has ever used the tables.
pub(crate) async fn call_tables(
    snapshot: &Snapshot,
    states: &dyn StateClient,
    operation: &str,
    body: Bytes,
) -> Result<Option<Bytes>, StateError> {
    let stream = snapshot.streams.get(TABLES_STREAM);
    let Some(stream) = stream.filter(|stream| stream.is_serving()) else {
        return Ok(None);
    };
    let shard = stream
        .shards
        .values()
        .next()
        .ok_or_else(|| failed(&"the stream of the tables has no shard"))?;
    let request = StateRequest {
        operation: operation.to_owned(),
        body,
    };
    let response = states.execute(stream, shard, request).await?;
    Ok(Some(response.body))
}

fn failed(error: &dyn fmt::Display) -> StateError {
    StateError::Failed(format!("the leases cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_names_the_shard_and_possibly_the_stream() {
        let shard = |key: &str| {
            let lease = Lease {
                application: String::new(),
                key: key.to_owned(),
                owner: None,
                checkpoint: String::new(),
                renewal: String::new(),
                is_fan_out: false,
            };
            LeaseKey::of(&lease).map(|key| (key.stream.map(str::to_owned), key.shard.index()))
        };
        assert_eq!(shard("shardId-000000000012"), Some((None, 12)));
        let of_stream = shard("123456789012:orders:1766000000:shardId-000000000003");
        assert_eq!(of_stream, Some((Some("orders".to_owned()), 3)));
        assert_eq!(shard("LeaderLock"), None);
    }
}
