//! Requests to the state that an internal shard replicates, such as lease tables.

use anabranch_domain::PodName;
use anabranch_domain::catalog::{Shard, Stream};
use anabranch_store::LogError;
use bytes::Bytes;

use crate::interface::error::{AppendError, ReadError, Retry};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateRequest {
    /// Such as `UpdateItem`.
    pub operation: String,
    pub body: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateResponse {
    /// False if the request was refused. The body then describes the reason.
    pub is_ok: bool,
    pub body: Bytes,
}

/// Why a request has no response.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StateError {
    /// Another replica leads the shard, or there is no leader yet. The request was not executed.
    #[error("this replica does not lead the shard")]
    NotLeader { leader: Option<PodName> },
    /// The request was not executed. Retry it after a pause.
    #[error("{0}")]
    Unavailable(String),
    /// The request may have been executed.
    #[error("the outcome is unknown: {0}")]
    OutcomeUnknown(String),
    /// The request was not executed, and a retry does not help.
    #[error("{0}")]
    Failed(String),
}

/// Sends requests to the leader of an internal shard.
#[tonic::async_trait]
pub trait StateClient: Send + Sync {
    async fn execute(
        &self,
        stream: &Stream,
        shard: &Shard,
        request: StateRequest,
    ) -> Result<StateResponse, StateError>;
}

impl From<AppendError> for StateError {
    fn from(error: AppendError) -> Self {
        match (error.retry(), error) {
            (_, AppendError::NotLeader { leader }) => Self::NotLeader { leader },
            // After a restart, the log may contain the records.
            (Retry::WithSameToken, error) | (_, error @ AppendError::Log(_)) => {
                Self::OutcomeUnknown(error.to_string())
            }
            (Retry::Later | Retry::AtChildren, error) => Self::Unavailable(error.to_string()),
            (Retry::Never, error) => Self::Failed(error.to_string()),
        }
    }
}

impl From<ReadError> for StateError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Log(LogError::NotLeader { leader }) => Self::NotLeader { leader },
            error => Self::Unavailable(error.to_string()),
        }
    }
}
