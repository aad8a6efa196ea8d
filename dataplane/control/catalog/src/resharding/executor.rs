//! Executes the reshard of one stream to its end, in rounds. Each round finishes one batch of operations, and prepares the
//! next batch meanwhile.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{
    BeginOperations, ChangeError, FinishOperations, FinishedOperation, NewOperation, Reshard,
    ReshardKind, RunningOperation, Stream,
};
use anabranch_domain::quota::OPEN_SHARDS_MAX;
use anabranch_domain::reshard::{Operation, next_batch, next_operations};
use anabranch_domain::{ShardId, ShardUid, StreamName, StreamUid};
use anabranch_process::Entropy;
use anabranch_shard_api::{LogsError, ShardLogs};
use anabranch_store::{StoreError, failpoints as store_failpoints};
use futures_util::future::{join, join_all, try_join_all};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::failpoints;
use crate::{Catalog, CatalogError};

/// Consecutive rounds that may fail because another process changed the stream. Each such change is progress of the
/// reshard, so a higher number indicates a bug.
const OVERTAKEN_MAX: u32 = 8;
/// How long a round waits for the operator to give new children their pods. Without them, their creation then fails.
const ASSIGNMENT_WAIT_MAX: Duration = Duration::from_secs(5);
/// The time between two attempts of a batch that has failed, while the next one is still being prepared.
const RETRY_WAIT: Duration = Duration::from_millis(200);
/// How long an operation waits for the others of its batch, so that one commit finishes all.
const FINISH_WAIT_MAX: Duration = Duration::from_millis(500);

/// Executes reshards. Two executors on the same stream are safe, but not faster.
pub struct Executor {
    pub catalog: Arc<dyn Catalog>,
    pub logs: Arc<dyn ShardLogs>,
    /// Generates the UIDs of new shards.
    pub entropy: Arc<dyn Entropy>,
}

/// Why a reshard is not complete. A retry continues where it stopped.
#[derive(Debug, thiserror::Error)]
pub enum ReshardError {
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    #[error(transparent)]
    Logs(LogsError),
    /// A fail-point of a test.
    #[error(transparent)]
    Injected(StoreError),
    /// Not a failure. The reshard has changed nothing yet.
    #[error("the reshard waits for free slots on the shard pods")]
    HeldBack,
    #[error("other processes changed the stream {OVERTAKEN_MAX} times in a row")]
    Overtaken,
    #[error("the catalog is older than the logs: {0} has been open before")]
    AlreadyOpened(ShardId),
    #[error("the logs of operation {0} do not show the commands that they have accepted")]
    Unconfirmed(u64),
}

impl ReshardError {
    /// A concurrent change by another process is not a failure: the next round computes new steps.
    const fn is_concurrent_change(&self) -> bool {
        matches!(
            self,
            Self::Logs(LogsError::StaleEpoch)
                | Self::Catalog(CatalogError::Refused(
                    ChangeError::StaleOperation { .. }
                        | ChangeError::ReshardNotRunning { .. }
                        | ChangeError::ShardNotOpen { .. }
                        | ChangeError::StreamNotFound { .. }
                        | ChangeError::StreamReplaced { .. },
                ))
        )
    }
}

impl Executor {
    /// Executes the stream's running reshard until it is complete. Returns at once if there is none.
    pub async fn run(&self, name: &StreamName, uid: StreamUid) -> Result<(), ReshardError> {
        let mut overtaken = 0;
        let mut epoch = None;
        while overtaken < OVERTAKEN_MAX {
            let snapshot = self.catalog.snapshot();
            let stream = snapshot.stream(name.as_str());
            let Some(stream) = stream.filter(|stream| stream.uid == uid && stream.is_serving())
            else {
                return Ok(());
            };
            let Some(reshard) = stream.running_reshard() else {
                return Ok(());
            };
            if self.catalog.holds_back_reshard(name) {
                return Err(ReshardError::HeldBack);
            }
            // One half of a round can be overtaken while the other makes progress.
            if epoch.replace(stream.epoch) != Some(stream.epoch) {
                overtaken = 0;
            }
            match self.round(stream, reshard).await {
                Ok(()) => overtaken = 0,
                Err(failure) if failure.is_concurrent_change() => overtaken += 1,
                Err(failure) => return Err(failure),
            }
        }
        Err(ReshardError::Overtaken)
    }

    async fn round(&self, stream: &Stream, reshard: &Reshard) -> Result<(), ReshardError> {
        let batch = next_batch(reshard);
        let to_begin = next_operations(stream, reshard);
        // If the catalog is derived from the shards' own state, the last operation may be complete before the reshard is
        // marked as done.
        if batch.is_empty() && to_begin.is_empty() {
            return self.finish(stream, reshard, Vec::new()).await;
        }
        let is_prepared = CancellationToken::new();
        let preparing = async {
            let result = self.prepare(stream, reshard, to_begin, batch).await;
            is_prepared.cancel();
            result
        };
        let completing = async {
            let mut result = self.complete(stream, reshard, batch).await;
            // Puts may wait for the batch, so its next attempt does not wait for a slow preparation.
            while result.is_err() && timeout(RETRY_WAIT, is_prepared.cancelled()).await.is_err() {
                result = self.complete(stream, reshard, batch).await;
            }
            result
        };
        let (completed, prepared) = join(completing, preparing).await;
        worst([completed, prepared])
    }

    /// Begins operations, and creates the children's logs for all that are not in `batch`. No put waits for this.
    async fn prepare(
        &self,
        stream: &Stream,
        reshard: &Reshard,
        to_begin: Vec<Operation>,
        batch: &[RunningOperation],
    ) -> Result<(), ReshardError> {
        if !to_begin.is_empty() {
            self.begin(stream, reshard, to_begin).await?;
        }
        let mut versions = self.catalog.subscribe();
        let have_pods = versions.wait_for(|_| {
            let snapshot = self.catalog.snapshot();
            snapshot.still_serving(stream).is_none_or(|stream| {
                let mut later = running(stream).filter(|operation| !batch.contains(operation));
                !later.any(|operation| awaits_pods(stream, operation))
            })
        });
        drop(timeout(ASSIGNMENT_WAIT_MAX, have_pods).await);
        let snapshot = self.catalog.snapshot();
        let Some(stream) = snapshot.still_serving(stream) else {
            return Ok(());
        };
        let creations: Vec<_> = running(stream)
            .filter(|operation| !batch.contains(operation))
            .map(|operation| self.create_logs(stream, operation))
            .collect();
        worst(join_all(creations).await)
    }

    /// Finishes the operations of `batch` that still run. One that fails or is slow does not hold the others: puts may wait
    /// for them.
    async fn complete(
        &self,
        stream: &Stream,
        reshard: &Reshard,
        batch: &[RunningOperation],
    ) -> Result<(), ReshardError> {
        let snapshot = self.catalog.snapshot();
        let Some(stream) = snapshot.still_serving(stream) else {
            return Ok(());
        };
        let operations = running(stream).filter(|it| batch.contains(it));
        let (sender, mut handed_over) = mpsc::unbounded_channel();
        let handovers: Vec<_> = operations
            .map(move |operation| {
                let sender = sender.clone();
                async move {
                    // The receiver outlives the handovers.
                    let _ = sender.send(self.hand_over(stream, operation).await?);
                    Ok::<(), ReshardError>(())
                }
            })
            .collect();
        let finishing = async {
            while let Some(first) = handed_over.recv().await {
                let mut finished = vec![first];
                let deadline = Instant::now() + FINISH_WAIT_MAX;
                while let Ok(Some(next)) = timeout_at(deadline, handed_over.recv()).await {
                    finished.push(next);
                }
                self.finish(stream, reshard, finished).await?;
            }
            Ok::<(), ReshardError>(())
        };
        let (results, finished) = join(join_all(handovers), finishing).await;
        worst(results.into_iter().chain([finished]))
    }

    async fn begin(
        &self,
        stream: &Stream,
        reshard: &Reshard,
        operations: Vec<Operation>,
    ) -> Result<(), ReshardError> {
        pass(failpoints::BEFORE_BEGIN)?;
        let parents = operations.iter().flat_map(Operation::parents);
        try_join_all(parents.map(|id| self.require_open_log(stream, id))).await?;
        let new = |operation: Operation| NewOperation {
            child_uids: (0..operation.child_count())
                .map(|_| ShardUid::from_bits(self.entropy.random_u128()))
                .collect(),
            operation,
        };
        let change = BeginOperations {
            stream: stream.name.clone(),
            uid: stream.uid,
            reshard: reshard.id,
            operations: operations.into_iter().map(new).collect(),
        };
        self.catalog.commit(change.into()).await?;
        Ok(())
    }

    async fn finish(
        &self,
        stream: &Stream,
        reshard: &Reshard,
        finished: Vec<FinishedOperation>,
    ) -> Result<(), ReshardError> {
        pass(failpoints::BEFORE_FINISH)?;
        let count = finished.len();
        if let ReshardKind::Uniform { target } = reshard.kind
            && target > OPEN_SHARDS_MAX
        {
            warn!(stream = %stream.name, target, limit = OPEN_SHARDS_MAX, "ending a reshard early: its target is above the limit");
        }
        let change = FinishOperations {
            stream: stream.name.clone(),
            uid: stream.uid,
            reshard: reshard.id,
            finished,
        };
        self.catalog.commit(change.into()).await?;
        info!(stream = %stream.name, reshard = %reshard.id, count, "finished operations of a reshard");
        pass(failpoints::AFTER_FINISH)
    }
}

/// The splits and merges of `stream` that have begun and are not finished.
fn running(stream: &Stream) -> std::slice::Iter<'_, RunningOperation> {
    let reshard = stream.running_reshard();
    reshard.map_or(&[][..], |it| &it.running).iter()
}

/// Whether the operation has a child without pods. On a single server, its parents have none either.
fn awaits_pods(stream: &Stream, operation: &RunningOperation) -> bool {
    let has_pods = |id: &ShardId| {
        stream
            .shards
            .get(id)
            .is_some_and(|shard| !shard.replicas.is_empty())
    };
    operation.parents.iter().any(has_pods) && !operation.children.iter().all(has_pods)
}

/// The first failure, or else the first concurrent change.
fn worst(results: impl IntoIterator<Item = Result<(), ReshardError>>) -> Result<(), ReshardError> {
    let errors = results.into_iter().filter_map(Result::err);
    let worst = errors.min_by_key(ReshardError::is_concurrent_change);
    worst.map_or(Ok(()), Err)
}

/// Fails if a test has armed the fail-point.
pub(super) fn pass(point: &'static str) -> Result<(), ReshardError> {
    store_failpoints::pass(point).map_err(ReshardError::Injected)
}
