//! Lifecycle of shard logs, in this process or on shard pods. Used by reshards and by the operator.

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::reshard::ShardFacts;
use anabranch_domain::{ShardId, StreamName, Timestamp, with_causes};
use futures_util::future::BoxFuture;

/// A shard and the name of its stream.
#[derive(Debug, Clone, Copy)]
pub struct ShardTarget<'a> {
    pub stream: &'a StreamName,
    pub shard: &'a Shard,
}

impl<'a> ShardTarget<'a> {
    pub fn of(stream: &'a Stream, shard: &'a Shard) -> Self {
        Self {
            stream: &stream.name,
            shard,
        }
    }
}

/// Commands for shard logs. All commands are idempotent.
pub trait ShardLogs: Send + Sync + 'static {
    /// Returns `None` if the log does not exist.
    fn facts<'a>(
        &'a self,
        target: ShardTarget<'a>,
    ) -> BoxFuture<'a, Result<Option<ShardFacts>, LogsError>>;

    /// Creates a shard's log, unless the first record creates it. A child shard accepts no records until it is
    /// activated.
    fn create<'a>(&'a self, target: ShardTarget<'a>) -> BoxFuture<'a, Result<(), LogsError>>;

    /// Like [`Self::create`], for a child that may have had records. It starts empty only if all its pods answer,
    /// and fails if gateways could open it and no pod has its log, or a majority has lost it.
    fn create_again<'a>(&'a self, target: ShardTarget<'a>) -> BoxFuture<'a, Result<(), LogsError>> {
        self.create(target)
    }

    /// Confirms with a majority that the log is not closed, and fails with [`LogsError::StaleEpoch`] if it is. The replicas that
    /// answer [`Self::facts`] may have missed the close. A log without replicas needs no confirmation.
    fn confirm_not_closed<'a>(
        &'a self,
        _: ShardTarget<'a>,
    ) -> BoxFuture<'a, Result<(), LogsError>> {
        Box::pin(async { Ok(()) })
    }

    /// Closes a parent shard. It then refuses records and names its children.
    fn close<'a>(
        &'a self,
        target: ShardTarget<'a>,
        epoch: u64,
        children: &'a [ShardId],
    ) -> BoxFuture<'a, Result<(), LogsError>>;

    /// Opens a child shard for records. No record gets an arrival time before `floor`, the last arrival in its parents.
    fn activate<'a>(
        &'a self,
        target: ShardTarget<'a>,
        epoch: u64,
        floor: Timestamp,
    ) -> BoxFuture<'a, Result<(), LogsError>>;

    /// Whether the log has a record that is not trimmed. `false` if the log does not exist. Trimmed records of an open log may
    /// count too.
    fn has_records<'a>(&'a self, target: ShardTarget<'a>)
    -> BoxFuture<'a, Result<bool, LogsError>>;

    /// Deletes a log and frees its disk space. Succeeds if the log does not exist.
    fn destroy<'a>(&'a self, target: ShardTarget<'a>) -> BoxFuture<'a, Result<(), LogsError>>;
}

#[derive(Debug, thiserror::Error)]
pub enum LogsError {
    /// A command with a newer epoch was already applied. The caller must refresh the catalog.
    #[error("a command with a newer epoch was already applied")]
    StaleEpoch,
    /// The lost replicas of a child were enough to acknowledge records. Only their volumes or a forced recovery help.
    #[error("most replicas of the shard are lost, and they may have had records")]
    MajorityLost,
    /// The log failed, or its response was lost. The caller can retry.
    #[error("shard log command failed: {}", with_causes(&**.0))]
    Failed(Box<dyn std::error::Error + Send + Sync>),
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A JSON log line has only the outermost text of an error.
    #[test]
    fn a_failure_names_its_cause_once() {
        let failure = LogsError::Failed("the pod has no address".into());
        let text = "shard log command failed: the pod has no address";
        assert_eq!(failure.to_string(), text);
        assert_eq!(with_causes(&failure), text);
    }
}
