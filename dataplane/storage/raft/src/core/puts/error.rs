//! Errors of shard operations, classified by what the caller must do.

use anabranch_domain::PodName;
use anabranch_domain::shard_state::Refusal;
use anabranch_shard_api::AppendError;
use anabranch_store::{LogError, StoreError};

/// Why a shard was not closed or activated.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ControlError {
    /// The command does not match the shard's phase or epoch: it is outdated, or came too early.
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("the shard was deleted")]
    Gone,
    /// Another replica leads the shard, or there is no leader yet. Retry on the leader.
    #[error("this replica does not lead the shard")]
    NotLeader {
        /// The leader, if known.
        leader: Option<PodName>,
    },
    /// The log failed. Retry: the command is idempotent.
    #[error(transparent)]
    Log(LogError),
    /// The outcome is unknown. Retry.
    #[error("the group stopped before the command was committed")]
    OutcomeUnknown,
}

/// A failure of the Raft group. All waiting callers receive it.
#[derive(Clone, Debug)]
pub enum Failure {
    Gone,
    /// Another replica leads, or there is no leader yet.
    NotLeader(Option<PodName>),
    Log(LogError),
    /// The group stopped without a known cause.
    OutcomeUnknown,
}

impl From<Failure> for AppendError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Gone => Self::Gone,
            Failure::NotLeader(leader) => Self::NotLeader { leader },
            Failure::Log(LogError::Store(StoreError::StorageLow { .. })) => Self::StorageLow,
            Failure::Log(LogError::Store(StoreError::Overloaded {
                waiting_bytes,
                limit_bytes,
            })) => Self::Overloaded {
                waiting_bytes,
                limit_bytes,
            },
            Failure::Log(error) => Self::Log(error),
            Failure::OutcomeUnknown => Self::OutcomeUnknown("the leader stopped".to_owned()),
        }
    }
}

impl From<LogError> for ControlError {
    fn from(error: LogError) -> Self {
        match error {
            LogError::NotLeader { leader } => Self::NotLeader { leader },
            error => Self::Log(error),
        }
    }
}

impl From<Failure> for ControlError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Gone => Self::Gone,
            Failure::NotLeader(leader) => Self::NotLeader { leader },
            Failure::Log(error) => error.into(),
            Failure::OutcomeUnknown => Self::OutcomeUnknown,
        }
    }
}
