//! Leases: one item of a table for each shard that an application reads.

use std::fmt;

use anabranch_domain::ShardId;
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::names::TABLES_STREAM;
use anabranch_domain::sequence_number::ClientSequenceNumber;
use anabranch_shard_api::{StateClient, StateError, StateRequest};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The request to the tables that returns all leases, as a JSON array of [`ListedLease`].
pub const LIST_LEASES: &str = "ListLeases";

/// The request to the tables that stores the positions of enhanced fan-out consumers, a JSON array of [`Lease`].
pub const STORE_POSITIONS: &str = "StorePositions";

/// What the names of the pipes' positions begin with, in the state of the pipes. Their values are a [`Lease`] each.
pub const PIPE_POSITIONS: &str = "position/";

/// The attributes of a lease: key, checkpoint, owner and counter.
///
/// * Kinesis Client Library, versions 1 to 3: `DynamoDBLeaseSerializer` in
///   <https://github.com/awslabs/amazon-kinesis-client>
/// * Its port to Go, which Dapr uses: `pkg/checkpoint` in <https://github.com/vmware/vmware-go-kcl-v2>
const ATTRIBUTES: [[&str; 4]; 2] = [
    ["leaseKey", "checkpoint", "leaseOwner", "leaseCounter"],
    ["ShardID", "Checkpoint", "AssignedTo", "LeaseTimeout"],
];

/// The lease of an application for one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The name of the table, which is that of the application.
    pub application: String,
    /// The shard ID. An application with several streams puts the stream before it:
    /// `account:stream:creation time in seconds:shard ID`.
    pub key: String,
    /// The worker that reads the shard.
    pub owner: Option<String>,
    /// A sequence number, or one of `TRIM_HORIZON`, `LATEST`, `AT_TIMESTAMP` and `SHARD_END`.
    pub checkpoint: String,
    /// Changes with each renewal.
    pub renewal: String,
    /// Whether this is the position of an enhanced fan-out consumer.
    #[serde(default)]
    pub is_fan_out: bool,
}

/// A lease with what the tables know about its consumer. It is not stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedLease {
    #[serde(flatten)]
    pub lease: Lease,
    /// Only a pipe has it: where it starts in a shard without a checkpoint. `TrimHorizon`, a time or a sequence number, or empty
    /// if the start is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pipe_start: Option<String>,
}

impl From<Lease> for ListedLease {
    fn from(lease: Lease) -> Self {
        Self {
            lease,
            pipe_start: None,
        }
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

impl Lease {
    /// The checkpoint of a shard that is processed up to its end.
    pub const SHARD_END: &str = "SHARD_END";

    /// Returns the lease in an item of the table `application`. `None` if the item is something else.
    pub fn of_item(application: &str, item: &Value) -> Option<Self> {
        ATTRIBUTES
            .iter()
            .find_map(|[key, checkpoint, owner, renewal]| {
                let text = |name: &str| {
                    let attribute = item.get(name)?.as_object()?.values().next()?;
                    attribute.as_str().map(str::to_owned)
                };
                Some(Self {
                    application: application.to_owned(),
                    key: text(key)?,
                    owner: text(owner).filter(|owner| !owner.is_empty()),
                    checkpoint: text(checkpoint)?,
                    renewal: text(renewal).unwrap_or_default(),
                    is_fan_out: false,
                })
            })
    }

    /// The shard, and the stream if the key names it. `None` if the key is not that of a shard.
    pub fn shard(&self) -> Option<(Option<&str>, ShardId)> {
        let mut parts = self.key.rsplit(':');
        let shard = parts.next()?.parse().ok()?;
        let stream = parts.nth(1);
        Some((stream, shard))
    }

    /// The creation time of the stream in seconds, if the key names it.
    pub(crate) fn stream_created(&self) -> Option<u64> {
        self.key.rsplit(':').nth(1)?.parse().ok()
    }

    pub fn checkpoint(&self) -> Checkpoint {
        match self.checkpoint.as_str() {
            "TRIM_HORIZON" => Checkpoint::TrimHorizon,
            Self::SHARD_END => Checkpoint::ShardEnd,
            text => text
                .parse()
                .map_or(Checkpoint::NotStarted, Checkpoint::Record),
        }
    }
}

/// Reads all leases from the tables. Empty if no client has ever used them.
pub async fn leases(
    snapshot: &Snapshot,
    states: &dyn StateClient,
) -> Result<Vec<ListedLease>, StateError> {
    let stream = snapshot.streams.get(TABLES_STREAM);
    let Some(stream) = stream.filter(|stream| stream.is_serving()) else {
        return Ok(Vec::new());
    };
    let shard = stream.shards.values().next();
    let shard = shard.ok_or_else(|| failed(&"the stream of the tables has no shard"))?;
    let request = StateRequest {
        operation: LIST_LEASES.to_owned(),
        body: Bytes::new(),
    };
    let response = states.execute(stream, shard, request).await?;
    serde_json::from_slice(&response.body).map_err(|error| failed(&error))
}

fn failed(error: &dyn fmt::Display) -> StateError {
    StateError::Failed(format!("the leases cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn leases_of_all_libraries_are_read() {
        let of_java = json!({
            "leaseKey": {"S": "shardId-000000000001"}, "checkpoint": {"S": "TRIM_HORIZON"},
            "leaseOwner": {"S": "w1"}, "leaseCounter": {"N": "7"}, "ownerSwitchesSinceCheckpoint": {"N": "0"},
        });
        let of_go = json!({
            "ShardID": {"S": "shardId-000000000001"}, "Checkpoint": {"S": "TRIM_HORIZON"},
            "AssignedTo": {"S": "w1"}, "LeaseTimeout": {"S": "7"},
        });
        let lease = Lease {
            application: "app".to_owned(),
            key: "shardId-000000000001".to_owned(),
            owner: Some("w1".to_owned()),
            checkpoint: "TRIM_HORIZON".to_owned(),
            renewal: "7".to_owned(),
            is_fan_out: false,
        };
        assert_eq!(Lease::of_item("app", &of_java), Some(lease.clone()));
        assert_eq!(Lease::of_item("app", &of_go), Some(lease));
        let metrics = json!({"wid": {"S": "w1"}, "lut": {"N": "1"}});
        assert_eq!(Lease::of_item("app", &metrics), None);
    }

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
            lease
                .shard()
                .map(|(stream, shard)| (stream.map(str::to_owned), shard.index()))
        };
        assert_eq!(shard("shardId-000000000012"), Some((None, 12)));
        let of_stream = shard("123456789012:orders:1766000000:shardId-000000000003");
        assert_eq!(of_stream, Some((Some("orders".to_owned()), 3)));
        assert_eq!(shard("LeaderLock"), None);
    }
}
