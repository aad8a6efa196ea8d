//! The arguments and results of [`Queues`](crate::Queues).

use std::time::Duration;

use anabranch_domain::{QueueId, QueueUid, Timestamp};
use anabranch_shard_api::{ReadError, StateError};
use bytes::Bytes;

use crate::path::Path;
use crate::receipt::Receipt;

/// The most records that a queue can have in flight, as in AWS. Its dead letters have a separate limit of the same size.
pub const IN_FLIGHT_MAX: u64 = 120_000;
/// The most state that all queues of an internal shard can have together. At this size, they only redeliver records.
pub const STATE_BYTES_MAX: u64 = 128 << 20;
/// A queue with less state is exempt from that limit. It is enough for [`IN_FLIGHT_MAX`] records that are received ten at a time.
pub const STATE_BYTES_RESERVED: u64 = 2 << 20;

/// The arguments of a receive.
#[derive(Clone, Copy, Debug)]
pub struct Receive {
    pub path: Path,
    /// The most records to return.
    pub limit: u32,
    /// How long to wait for a visible record.
    pub wait: Duration,
    /// The visibility timeout. `None` for the setting that the queue has when it delivers the records.
    pub visibility: Option<Duration>,
    /// Bytes of data. A first record that is larger is returned alone.
    pub bytes_max: usize,
}

/// A record that a receive returns.
#[derive(Clone, Debug)]
pub struct Delivery {
    pub receipt: Receipt,
    /// The same in each delivery, and in each queue of the stream.
    pub record_id: String,
    pub data: Bytes,
    pub partition_key: Option<String>,
    pub arrival: Timestamp,
    pub first_receive: Timestamp,
    pub receive_count: u32,
    /// When the record became a dead letter. `None` for other records, and for a dead letter that was stored without the time.
    pub dead_since: Option<Timestamp>,
}

/// What a caller does with a record that it has received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settlement {
    Acknowledge,
    /// Makes a dead letter an ordinary record again.
    Restore,
    /// The record becomes visible after this time.
    Visibility(Duration),
}

/// Where a queue may move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The queue keeps what it knows about the records after the new position.
    Forward,
    /// The queue delivers all records after the new position, also those that were acknowledged.
    Any,
}

/// A received record, and what to do with it.
#[derive(Clone, Copy, Debug)]
pub struct SettleEntry {
    pub receipt: Receipt,
    pub settlement: Settlement,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum QueueError {
    #[error("the queue was deleted")]
    NotFound,
    /// The queue is still being created.
    #[error("{0}")]
    NotOpen(String),
    #[error("too many receives are waiting")]
    TooManyCallers,
    /// A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    Failed(String),
}

impl From<StateError> for QueueError {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Failed(text) => Self::Failed(text),
            error => Self::Unavailable(format!("the state of the queue is unavailable: {error}")),
        }
    }
}

impl From<ReadError> for QueueError {
    fn from(error: ReadError) -> Self {
        if error.is_damage() {
            Self::Failed(error.to_string())
        } else {
            Self::Unavailable(format!("a shard of the stream is unavailable: {error}"))
        }
    }
}

/// The records of a queue that are not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backlog {
    /// The queue's starting position in the stream, as a time.
    pub began: Timestamp,
    pub visible: u64,
    pub in_flight: u64,
    pub dead_visible: u64,
    pub dead_in_flight: u64,
    /// The age of the oldest record that is not a dead letter. Zero if there is none.
    pub oldest_age: Duration,
    /// The time until the oldest record expires, which may be a dead letter. The retention period if there is none.
    pub expires_in: Duration,
    /// Records that have expired before their acknowledgement, since the queue began.
    pub expired: u64,
    /// The time since the last of those records was found.
    pub since_expiry: Option<Duration>,
    /// The second in which a worker last received a record. `None` if none has since the queue was created or moved.
    pub last_receive: Option<Timestamp>,
    pub state_bytes: u64,
    pub limit: Option<Limit>,
}

/// The result of measuring one queue.
#[derive(Clone, Debug)]
pub struct Measured {
    pub id: QueueId,
    pub uid: QueueUid,
    /// `None` while the queue is not open.
    pub backlog: Result<Option<Backlog>, QueueError>,
}

/// A limit that a queue has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Limit {
    #[error(
        "120,000 records are in flight, so receives return nothing: acknowledge records, or wait until their visibility timeout ends"
    )]
    InFlight,
    #[error(
        "the state has reached 128 MiB, alone or with that of other queues, so no new record is delivered: acknowledge the dead letters and the records that have returned"
    )]
    StateSize,
}
