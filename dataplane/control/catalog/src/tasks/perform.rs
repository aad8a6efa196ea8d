//! Executes the tasks of a stream. All of their steps are idempotent.

use std::sync::Arc;

use anabranch_domain::catalog::{
    Change, ChangeError, ConsumerBecameActive, ConsumerDeleted, Shard, ShardExpired,
    StreamBecameActive, StreamDeleted,
};
use anabranch_domain::{ConsumerName, StreamName, StreamUid};
use anabranch_shard_api::{LogsError, ShardTarget};
use anabranch_store::{StoreError, failpoints as store_failpoints};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use tracing::info;

use super::{Task, failpoints};
use crate::CatalogError;
use crate::resharding::{Executor, ReshardError};

/// Logs of a stream that are created concurrently. Their writes share group commits.
const CONCURRENT_CREATIONS_MAX: usize = 256;
/// Logs of a stream that are deleted concurrently. Each one causes disk writes of its own.
const CONCURRENT_DELETIONS_MAX: usize = 4;

/// The stream of a task.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct TaskContext {
    pub name: StreamName,
    /// Distinguishes the stream from a later one with the same name.
    pub uid: StreamUid,
}

impl TaskContext {
    fn target<'a>(&'a self, shard: &'a Shard) -> ShardTarget<'a> {
        ShardTarget {
            stream: &self.name,
            shard,
        }
    }
}

/// Why a task is not complete. A retry continues where it stopped.
#[derive(Debug, thiserror::Error)]
pub enum TaskError {
    #[error(transparent)]
    Catalog(CatalogError),
    #[error(transparent)]
    Logs(#[from] LogsError),
    #[error(transparent)]
    Reshard(#[from] ReshardError),
    /// Not a failure: the task waits for retention, or the clock of this process is ahead.
    #[error("a closed shard still has records")]
    HasRecords,
    /// A fail-point of a test.
    #[error(transparent)]
    Injected(StoreError),
}

impl TaskError {
    /// Whether the task has not failed, but waits for something that changes no snapshot.
    pub(crate) fn is_wait(&self) -> bool {
        matches!(
            self,
            Self::HasRecords | Self::Reshard(ReshardError::HeldBack)
        )
    }

    /// Whether this also happens while the pods of new shards start.
    pub(crate) fn may_wait_for_pods(&self) -> bool {
        matches!(
            self,
            Self::Logs(LogsError::Failed(_))
                | Self::Reshard(ReshardError::Logs(LogsError::Failed(_)))
        )
    }
}

/// Executes one task of a stream to its end.
#[tracing::instrument(name = "stream_task", skip_all, fields(stream = %context.name))]
pub(crate) async fn perform(
    executor: &Executor,
    context: &TaskContext,
    task: Task,
) -> Result<(), TaskError> {
    match task {
        Task::Activate { shards } => activate(executor, context, &shards).await,
        Task::Destroy { shards } => destroy(executor, context, &shards).await,
        Task::Reshard => Ok(executor.run(&context.name, context.uid).await?),
        Task::UpdateConsumers { new, deregistered } => {
            update_consumers(executor, context, new, deregistered).await
        }
        Task::Expire { shards } => expire(executor, context, &shards).await,
    }
}

/// Creates the logs of all shards first, because an active stream must accept records.
async fn activate(
    executor: &Executor,
    context: &TaskContext,
    shards: &[Arc<Shard>],
) -> Result<(), TaskError> {
    // In a cluster, a shard without pods fails at once. It comes first, because the next attempt repeats all calls.
    let (unassigned, assigned): (Vec<_>, Vec<_>) =
        shards.iter().partition(|it| it.replicas.is_empty());
    for shards in [unassigned, assigned] {
        let creations: Vec<_> = shards
            .into_iter()
            .map(|shard| executor.logs.create(context.target(shard)))
            .collect();
        stream::iter(creations)
            .buffer_unordered(CONCURRENT_CREATIONS_MAX)
            .try_collect::<()>()
            .await?;
    }
    pass(failpoints::BEFORE_ACTIVE)?;
    let change = StreamBecameActive {
        name: context.name.clone(),
        uid: context.uid,
    };
    commit(executor, change.into()).await?;
    info!(stream = %context.name, "stream is active");
    Ok(())
}

/// Deletes the records first. While the catalog has the stream, a retry deletes the rest after a failure.
async fn destroy(
    executor: &Executor,
    context: &TaskContext,
    shards: &[Arc<Shard>],
) -> Result<(), TaskError> {
    pass(failpoints::BEFORE_DESTROY)?;
    let removals: Vec<_> = shards
        .iter()
        .map(|shard| executor.logs.destroy(context.target(shard)))
        .collect();
    stream::iter(removals)
        .buffer_unordered(CONCURRENT_DELETIONS_MAX)
        .try_collect::<()>()
        .await?;
    pass(failpoints::BEFORE_GONE)?;
    let change = StreamDeleted {
        name: context.name.clone(),
        uid: context.uid,
    };
    commit(executor, change.into()).await?;
    info!(stream = %context.name, "stream deleted");
    Ok(())
}

async fn update_consumers(
    executor: &Executor,
    context: &TaskContext,
    new: Vec<ConsumerName>,
    deregistered: Vec<ConsumerName>,
) -> Result<(), TaskError> {
    for consumer in new {
        let change = ConsumerBecameActive {
            stream: context.name.clone(),
            consumer,
        };
        commit(executor, change.into()).await?;
    }
    for consumer in deregistered {
        let change = ConsumerDeleted {
            stream: context.name.clone(),
            consumer,
        };
        commit(executor, change.into()).await?;
    }
    Ok(())
}

/// Never deletes a record: only the processes that store a log decide when its records expire. Parents come first.
async fn expire(
    executor: &Executor,
    context: &TaskContext,
    shards: &[Arc<Shard>],
) -> Result<(), TaskError> {
    for expired in shards {
        let shard = expired.id;
        if executor.logs.has_records(context.target(expired)).await? {
            return Err(TaskError::HasRecords);
        }
        pass(failpoints::BEFORE_EXPIRE)?;
        executor.logs.destroy(context.target(expired)).await?;
        pass(failpoints::BEFORE_EXPIRED)?;
        let change = ShardExpired {
            stream: context.name.clone(),
            uid: context.uid,
            shard,
        };
        commit(executor, change.into()).await?;
        info!(stream = %context.name, %shard, "deleted expired shard");
    }
    Ok(())
}

/// Commits a change. A refusal because the change is already made, or obsolete, counts as success.
async fn commit(executor: &Executor, change: Change) -> Result<(), TaskError> {
    match executor.catalog.commit(change).await {
        Ok(_)
        | Err(CatalogError::Refused(
            ChangeError::StreamNotFound { .. }
            | ChangeError::StreamReplaced { .. }
            | ChangeError::StreamNotDeleting { .. }
            | ChangeError::ConsumerNotFound { .. },
        )) => Ok(()),
        Err(failure) => Err(TaskError::Catalog(failure)),
    }
}

fn pass(point: &'static str) -> Result<(), TaskError> {
    store_failpoints::pass(point).map_err(TaskError::Injected)
}
