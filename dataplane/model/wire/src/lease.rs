//! A lease says which worker of an application reads a shard, and how far the shard is processed.
//!
//! Client libraries keep their leases as items of a DynamoDB table. The positions of pipes and of enhanced fan-out consumers are
//! stored in the same form, so that the lag of all consumers is measured in one way.

use serde::{Deserialize, Serialize};
use serde_json::Value;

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
}
