//! Where the bucket has the records of a shard without replicas.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::time::Time;

/// The part of a closed shard's log that the bucket serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ShardArchive {
    /// Earlier log entries have expired. Equal to `endIndex` if no record is left.
    pub start_index: u64,
    /// Records that arrived earlier have expired, also if the retention period was raised since.
    pub expired_before: Time,
    /// The index after the last log entry.
    pub end_index: u64,
    /// The number of records that the shard has accepted.
    pub records: u64,
    /// Arrival time of the last log entry.
    pub last_arrival: Time,
    /// Like `status.openedAt`. Only a restore sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub opened_at: Option<Time>,
    /// Like `status.closedAt`. Only a restore sets it, and writes the status later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub closed_at: Option<Time>,
}
