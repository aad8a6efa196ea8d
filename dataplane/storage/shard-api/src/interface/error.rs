//! Errors of shard operations, and how the caller must react to them.

use anabranch_domain::{PodName, ShardId};
use anabranch_store::LogError;
use anabranch_store::entry::EntryFault;

/// Why an append was not acknowledged. [`Self::retry`] tells the caller what to do next.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AppendError {
    /// The shard is closed. It does not contain these records, not even from an earlier attempt with the same token.
    #[error("the shard is closed")]
    Closed {
        /// The child shards. Empty if the caller must look them up in the catalog.
        children: Vec<ShardId>,
    },
    /// A child shard accepts no records until its parents are closed.
    #[error("the shard is not active yet")]
    NotActive,
    #[error("there is too little free disk space for the stream")]
    StorageLow,
    #[error("{waiting_bytes} bytes are queued for writing, the limit is {limit_bytes}")]
    Overloaded {
        waiting_bytes: u64,
        limit_bytes: u64,
    },
    #[error("the shard was deleted")]
    Gone,
    /// A record does not fit into a log entry.
    #[error("a record is too large for a log entry")]
    TooLarge,
    /// The append requires a position that other records already have.
    #[error("the position is taken, the next one is {next_ordinal}")]
    PositionTaken { next_ordinal: u64 },
    /// Another replica leads the shard, or there is no leader yet.
    #[error("this replica does not lead the shard{}", leader.as_ref().map(|pod| format!(": {pod} does")).unwrap_or_default())]
    NotLeader { leader: Option<PodName> },
    /// The local log failed. Whether the records survive a restart is unknown. If they do, a retry with the same token
    /// returns their sequence numbers.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The shard is temporarily unavailable. Nothing was written.
    #[error("the shard is unavailable: {0}")]
    Unavailable(String),
    /// No response arrived, or the leader stopped. The records may have been written.
    #[error("the outcome is unknown: {0}")]
    OutcomeUnknown(String),
    /// The shard's pod refused the append, and a retry does not help.
    #[error("{0}")]
    Failed(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// Nothing was written. Refresh the catalog and retry after a pause.
    Later,
    /// Nothing was written, and the shard is closed. Append to its children.
    AtChildren,
    /// The records may have been written. Retry with the same token.
    WithSameToken,
    /// A retry does not help.
    Never,
}

impl AppendError {
    pub fn retry(&self) -> Retry {
        match self {
            Self::Closed { .. } => Retry::AtChildren,
            // After `Gone`, the catalog shows whether the stream was deleted.
            Self::NotActive
            | Self::Overloaded { .. }
            | Self::Gone
            | Self::NotLeader { .. }
            | Self::PositionTaken { .. }
            | Self::Unavailable(_) => Retry::Later,
            Self::OutcomeUnknown(_) => Retry::WithSameToken,
            Self::Log(_) | Self::StorageLow | Self::TooLarge | Self::Failed(_) => Retry::Never,
        }
    }
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    #[error("the shard's read limit is reached")]
    Throttled,
    #[error("the shard was deleted")]
    Gone,
    /// The disk failed, or stored bytes are corrupt. The error names the shard and the log entry.
    #[error(transparent)]
    Log(LogError),
    /// The shard's pod did not respond, or could not read the records.
    #[error("{0}")]
    Unavailable(String),
    /// The shard's pod has found that stored bytes are corrupt.
    #[error("{0}")]
    Damaged(String),
    /// The shard's pod lacks the encryption key of the records.
    #[error("{0}")]
    MissingKey(String),
}

impl ReadError {
    /// Whether stored data is damaged, so that a retry fails too.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Log(error) => error.is_damage(),
            Self::Damaged(_) | Self::MissingKey(_) => true,
            Self::Throttled | Self::Gone | Self::Unavailable(_) => false,
        }
    }

    /// Whether the records are intact, and only lack their encryption key. [`Self::is_damage`] includes this case.
    pub fn is_missing_key(&self) -> bool {
        match self {
            Self::Log(LogError::Entry(entry)) => matches!(entry.fault, EntryFault::MissingKey(_)),
            other => matches!(other, Self::MissingKey(_)),
        }
    }
}

impl From<LogError> for ReadError {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Destroyed => Self::Gone,
            error => Self::Log(error),
        }
    }
}

impl From<anabranch_store::entry::EntryError> for ReadError {
    fn from(error: anabranch_store::entry::EntryError) -> Self {
        Self::Log(error.into())
    }
}
