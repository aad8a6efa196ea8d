//! The errors of a shard's log, which the Raft layer and the shard layer share.

use std::time::Duration;

use anabranch_domain::PodName;

use crate::StoreError;
use crate::entry::EntryError;
use crate::keys::{InvalidKey, LogKey};

/// Why a shard's log cannot be read, written or reconfigured.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LogError {
    /// The disk failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// An entry is damaged.
    #[error(transparent)]
    Entry(#[from] EntryError),
    /// A stored value beside the entries is damaged: a key, the vote, a log position, the snapshot or a membership.
    #[error("{0}")]
    DamagedValue(String),
    /// The shard's data was deleted.
    #[error("the shard was destroyed")]
    Destroyed,
    /// The log state was dropped after a disk failure and is being read from disk again. Retry.
    #[error("the log is being read again")]
    Reloading,
    /// Another replica leads, or there is no leader yet. Retry, at `leader` if it is known.
    #[error("this replica does not lead the shard{}", leader.as_ref().map(|pod| format!(": {pod} does")).unwrap_or_default())]
    NotLeader { leader: Option<PodName> },
    /// A membership change was not committed in time. It may still be.
    #[error("no majority agreed within {0:?}")]
    NoMajority(Duration),
    /// The leader stays the same. Retry, or choose another replica.
    #[error("the leadership was not transferred: {0}")]
    LeadershipNotTransferred(&'static str),
    /// The requested replicas do not form a valid Raft membership.
    #[error("invalid replicas: {0}")]
    InvalidReplicas(String),
    /// The replica has found a bug in itself, and stays stopped until the process restarts.
    #[error("the replica has stopped, because this invariant was broken: {0}")]
    BrokenInvariant(&'static str),
    /// The Raft library refused a request or stopped, for a reason other than a disk failure.
    #[error("{0}")]
    Raft(String),
}

impl From<InvalidKey> for LogError {
    fn from(invalid: InvalidKey) -> Self {
        Self::DamagedValue(invalid.to_string())
    }
}

impl LogError {
    /// Whether stored data is damaged. Reading it again fails again, until it is replaced with another replica's copy.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Entry(_) | Self::DamagedValue(_) | Self::Store(StoreError::Corrupt { .. })
        )
    }

    /// The entry that is damaged or missing, if this is the cause.
    pub fn damaged_entry(&self) -> Option<LogKey> {
        match self {
            Self::Entry(error) => Some(LogKey::new(error.shard, error.index)),
            Self::Store(StoreError::Corrupt { entry, .. }) => *entry,
            _ => None,
        }
    }
}
