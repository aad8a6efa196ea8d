//! Defines a queue as the catalog stores it: only its settings. An internal shard replicates its delivery state.

use serde::{Deserialize, Serialize};
use strum::Display;

use super::Tags;
use crate::ids::{QueueScope, QueueUid};
use crate::{QueueId, QueueName, Timestamp};

/// Delivers the records of one stream to any number of callers. It is stored with its stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Queue {
    pub name: QueueName,
    pub id: QueueId,
    /// A queue with the ID and scope of an earlier one, but another UID, starts afresh, unless `continues_earlier` is set.
    pub uid: QueueUid,
    /// A queue with the ID of an earlier one, but another scope, was restored: it continues with the earlier one's state.
    pub scope: QueueScope,
    /// Whether the queue takes over the state that a deleted queue with its ID and stream has left. Only the catalog of
    /// Kubernetes sets it, from the object, so it is never stored.
    #[serde(skip)]
    pub continues_earlier: bool,
    pub created: Timestamp,
    pub start: QueueStart,
    pub attributes: QueueAttributes,
    #[serde(default)]
    pub tags: Tags,
    /// The policy document as the user sent it.
    #[serde(default)]
    pub resource_policy: Option<String>,
}

/// The first records that a queue delivers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE")]
pub enum QueueStart {
    #[default]
    Latest,
    TrimHorizon,
    AtTimestamp(Timestamp),
}

/// The settings that `UpdateQueue` changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueAttributes {
    pub visibility_timeout_secs: u32,
    /// After this many deliveries, a record is dead-lettered. `None` disables dead-lettering.
    pub max_receive_count: Option<u32>,
}

impl Default for QueueAttributes {
    fn default() -> Self {
        Self {
            visibility_timeout_secs: 30,
            max_receive_count: Some(6),
        }
    }
}
