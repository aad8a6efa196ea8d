//! Executes the reshard of one stream to its end.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{
    BeginOperations, Change, ChangeError, FinishOperations, FinishedOperation, NewOperation,
    Reshard, ReshardKind, Shard, Stream,
};
use anabranch_domain::quota::OPEN_SHARDS_MAX;
use anabranch_domain::reshard::{Operation, ShardFacts, Step, next_steps};
use anabranch_domain::{ShardId, ShardPhase, ShardUid, StreamName, StreamUid, Timestamp};
use anabranch_process::Entropy;
use anabranch_shard_api::{LogsError, ShardLogs, ShardTarget};
use anabranch_store::{StoreError, failpoints as store_failpoints};
use futures_util::future::{join_all, try_join_all};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::timeout;
use tracing::{debug, info, warn};

use super::failpoints;
use crate::{Catalog, CatalogError};

/// Consecutive rounds that may fail because another process changed the stream. Each such change is progress of the
/// reshard, so a higher number indicates a bug.
const OVERTAKEN_MAX: u32 = 8;
/// How long a round waits for the operator to give new children their pods. Without them, their creation then fails.
const ASSIGNMENT_WAIT_MAX: Duration = Duration::from_secs(5);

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
    #[error("other processes changed the stream {OVERTAKEN_MAX} times in a row")]
    Overtaken,
    #[error("the catalog is older than the logs: {0} has been open before")]
    AlreadyOpened(ShardId),
}

enum RoundResult {
    /// All current steps are done. The next round computes the steps after them.
    Progress,
    /// Another process changed the stream first.
    Overtaken,
    /// The reshard is complete, or the stream is deleted.
    Complete,
}

/// The state that a step is based on.
struct Round<'a> {
    stream: &'a Stream,
    reshard: &'a Reshard,
    facts: &'a HashMap<ShardUid, ShardFacts>,
}

impl Round<'_> {
    /// The earliest arrival timestamp for records of the child: the last one of its parents. It keeps timestamps in
    /// order even if clocks differ.
    fn arrival_floor(&self, child: &Shard) -> Timestamp {
        let parents = child.parents().filter_map(|id| self.stream.shards.get(&id));
        let last_arrivals = parents
            .filter_map(|parent| self.facts.get(&parent.uid))
            .map(|facts| facts.last_arrival);
        last_arrivals.max().unwrap_or(Timestamp::EPOCH)
    }
}

impl Executor {
    /// Executes the stream's running reshard until it is complete. Returns at once if there is none.
    pub async fn run(&self, stream: &StreamName, uid: StreamUid) -> Result<(), ReshardError> {
        let mut overtaken = 0;
        while overtaken < OVERTAKEN_MAX {
            match self.round(stream, uid).await? {
                RoundResult::Progress => overtaken = 0,
                RoundResult::Overtaken => overtaken += 1,
                RoundResult::Complete => return Ok(()),
            }
        }
        Err(ReshardError::Overtaken)
    }

    /// Executes all steps that are possible now, concurrently.
    async fn round(&self, name: &StreamName, uid: StreamUid) -> Result<RoundResult, ReshardError> {
        let snapshot = self.catalog.snapshot();
        let Some(stream) = snapshot
            .stream(name.as_str())
            .filter(|stream| stream.uid == uid && stream.is_serving())
        else {
            return Ok(RoundResult::Complete);
        };
        let Some(reshard) = stream.running_reshard() else {
            return Ok(RoundResult::Complete);
        };
        let facts = match self.facts(stream, reshard).await {
            Ok(facts) => facts,
            Err(failure) => return or_overtaken(failure),
        };
        let steps = next_steps(stream, reshard, |uid| facts.get(&uid).copied());
        if steps.is_empty() {
            return Ok(RoundResult::Complete);
        }
        // No put waits yet: only a later step closes a parent.
        let is_creating = steps.iter().all(|it| matches!(it, Step::CreateLog { .. }));
        if is_creating && awaits_pods(stream) && self.wait_for_pods(stream).await {
            return Ok(RoundResult::Progress);
        }
        let current = Round {
            stream,
            reshard,
            facts: &facts,
        };
        // A step that fails must not cancel those of other operations: puts may wait for them.
        let results = join_all(steps.into_iter().map(|step| self.execute(&current, step))).await;
        match results.into_iter().find_map(Result::err) {
            None => Ok(RoundResult::Progress),
            Some(failure) => or_overtaken(failure),
        }
    }

    /// Returns whether the children have their pods now, or the stream is gone.
    async fn wait_for_pods(&self, stream: &Stream) -> bool {
        let mut versions = self.catalog.subscribe();
        let assigned = async {
            while (self.catalog.snapshot().still_serving(stream)).is_some_and(|it| awaits_pods(it))
            {
                versions.changed().await.ok()?;
            }
            Some(())
        };
        matches!(timeout(ASSIGNMENT_WAIT_MAX, assigned).await, Ok(Some(())))
    }

    /// The log states of all parents and children in running operations.
    async fn facts(
        &self,
        stream: &Stream,
        reshard: &Reshard,
    ) -> Result<HashMap<ShardUid, ShardFacts>, ReshardError> {
        let involved = reshard
            .running
            .iter()
            .flat_map(|operation| operation.parents.iter().chain(&operation.children));
        let shards = involved.filter_map(|id| stream.shards.get(id));
        let requests = shards.map(|shard| async {
            let facts = self
                .logs
                .facts(ShardTarget::of(stream, shard))
                .await
                .map_err(ReshardError::Logs)?;
            Ok::<_, ReshardError>(facts.map(|facts| (shard.uid, facts)))
        });
        Ok(try_join_all(requests)
            .await?
            .into_iter()
            .flatten()
            .collect())
    }

    async fn execute(&self, round: &Round<'_>, step: Step) -> Result<(), ReshardError> {
        let stream = round.stream;
        match step {
            Step::Begin(operations) => self.begin(round, operations).await,
            Step::CreateLog { shard, .. } => {
                pass(failpoints::BEFORE_CREATE)?;
                self.logs
                    .create(ShardTarget::of(stream, find_shard(stream, shard)?))
                    .await
                    .map_err(ReshardError::Logs)
            }
            Step::Close {
                shard,
                epoch,
                children,
                ..
            } => {
                pass(failpoints::BEFORE_CLOSE)?;
                self.logs
                    .close(
                        ShardTarget::of(stream, find_shard(stream, shard)?),
                        epoch,
                        &children,
                    )
                    .await
                    .map_err(ReshardError::Logs)?;
                debug!(stream = %stream.name, %shard, epoch, "shard closed");
                Ok(())
            }
            Step::Activate { shard, epoch, .. } => {
                pass(failpoints::BEFORE_ACTIVATE)?;
                let child = find_shard(stream, shard)?;
                self.logs
                    .activate(
                        ShardTarget::of(stream, child),
                        epoch,
                        round.arrival_floor(child),
                    )
                    .await
                    .map_err(ReshardError::Logs)
            }
            Step::Finish(finished) => self.finish(round, finished).await,
        }
    }

    async fn begin(
        &self,
        round: &Round<'_>,
        operations: Vec<Operation>,
    ) -> Result<(), ReshardError> {
        pass(failpoints::BEFORE_BEGIN)?;
        let parents = operations.iter().flat_map(Operation::parents);
        try_join_all(parents.map(|id| self.require_open_log(round.stream, id))).await?;
        let new = |operation: Operation| NewOperation {
            child_uids: (0..operation.child_count())
                .map(|_| ShardUid::from_bits(self.entropy.random_u128()))
                .collect(),
            operation,
        };
        let change = BeginOperations {
            stream: round.stream.name.clone(),
            uid: round.stream.uid,
            reshard: round.reshard.id,
            operations: operations.into_iter().map(new).collect(),
        };
        self.commit(change.into()).await
    }

    /// The catalog of a cluster can be older than the logs, after a restore of etcd. A second split of a closed shard would
    /// give the IDs of its children to other shards.
    async fn require_open_log(&self, stream: &Stream, id: ShardId) -> Result<(), ReshardError> {
        let shard = find_shard(stream, id)?;
        // A single server stores its catalog with its logs.
        if shard.replicas.is_empty() {
            return Ok(());
        }
        let facts = self.logs.facts(ShardTarget::of(stream, shard)).await;
        match facts.map_err(ReshardError::Logs)? {
            Some(facts) if facts.phase == ShardPhase::Closed => {
                Err(ReshardError::Logs(LogsError::StaleEpoch))
            }
            _ => Ok(()),
        }
    }

    /// After a restore of the catalog, an operation can be complete. To finish it again would give its children another
    /// creation time, and their records other sequence numbers.
    async fn require_unused(&self, round: &Round<'_>, id: ShardId) -> Result<(), ReshardError> {
        let child = find_shard(round.stream, id)?;
        if child.replicas.is_empty() {
            return Ok(());
        }
        let facts = round.facts.get(&child.uid);
        let is_closed = facts.is_some_and(|it| it.phase == ShardPhase::Closed);
        if !is_closed && !self.majority_has_records(round.stream, child).await? {
            return Ok(());
        }
        // Another process may have finished it a moment ago.
        let snapshot = self.catalog.snapshot();
        let current = snapshot.stream(round.stream.name.as_str());
        match current.and_then(|it| it.shards.get(&id)) {
            Some(it) if it.opened_at.is_none() => Err(ReshardError::AlreadyOpened(id)),
            _ => Err(ReshardError::Logs(LogsError::StaleEpoch)),
        }
    }

    /// Asks the first majority that answers. Any majority has a replica with each acknowledged record.
    async fn majority_has_records(
        &self,
        stream: &Stream,
        shard: &Shard,
    ) -> Result<bool, ReshardError> {
        let mut answers = FuturesUnordered::new();
        for pod in &shard.replicas {
            answers.push(async move {
                let replica = Shard {
                    replicas: vec![pod.clone()],
                    ..shard.clone()
                };
                self.logs
                    .has_records(ShardTarget::of(stream, &replica))
                    .await
            });
        }
        let (mut empty, mut result) = (0, Ok(false));
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(true) => return Ok(true),
                Ok(false) if (empty + 1) * 2 > shard.replicas.len() => return Ok(false),
                Ok(false) => empty += 1,
                Err(failure) => result = Err(ReshardError::Logs(failure)),
            }
        }
        result
    }

    async fn finish(
        &self,
        round: &Round<'_>,
        finished: Vec<FinishedOperation>,
    ) -> Result<(), ReshardError> {
        pass(failpoints::BEFORE_FINISH)?;
        let running = round.reshard.running.iter();
        let complete = running.filter(|it| finished.iter().any(|done| done.epoch == it.epoch));
        let children: Vec<_> = complete.flat_map(|it| it.children.clone()).collect();
        try_join_all(
            children
                .into_iter()
                .map(|id| self.require_unused(round, id)),
        )
        .await?;
        let count = finished.len();
        if let ReshardKind::Uniform { target } = round.reshard.kind
            && target > OPEN_SHARDS_MAX
        {
            warn!(stream = %round.stream.name, target, limit = OPEN_SHARDS_MAX, "ending a reshard early: its target is above the limit");
        }
        let change = FinishOperations {
            stream: round.stream.name.clone(),
            uid: round.stream.uid,
            reshard: round.reshard.id,
            finished,
        };
        self.commit(change.into()).await?;
        info!(stream = %round.stream.name, reshard = %round.reshard.id, count, "finished operations of a reshard");
        pass(failpoints::AFTER_FINISH)
    }

    async fn commit(&self, change: Change) -> Result<(), ReshardError> {
        self.catalog.commit(change).await?;
        Ok(())
    }
}

/// Whether a running operation has a child without pods. On a single server, its parent has none either.
fn awaits_pods(stream: &Stream) -> bool {
    let has_pods = |id: &ShardId| {
        stream
            .shards
            .get(id)
            .is_some_and(|it| !it.replicas.is_empty())
    };
    let mut running = stream
        .running_reshard()
        .into_iter()
        .flat_map(|it| &it.running);
    running.any(|it| it.parents.iter().any(has_pods) && !it.children.iter().all(has_pods))
}

/// The shard of a step. Steps come from the same snapshot, so only a damaged catalog lacks the shard.
fn find_shard(stream: &Stream, shard: ShardId) -> Result<&Shard, ReshardError> {
    let missing = || {
        CatalogError::Refused(ChangeError::ShardNotFound {
            stream: stream.name.clone(),
            shard,
        })
    };
    stream
        .shards
        .get(&shard)
        .map(|shard| &**shard)
        .ok_or_else(|| missing().into())
}

/// A concurrent change by another process is not a failure: the next round computes new steps.
fn or_overtaken(failure: ReshardError) -> Result<RoundResult, ReshardError> {
    match failure {
        ReshardError::Logs(LogsError::StaleEpoch)
        | ReshardError::Catalog(CatalogError::Refused(
            ChangeError::StaleOperation { .. }
            | ChangeError::ReshardNotRunning { .. }
            | ChangeError::ShardNotOpen { .. }
            | ChangeError::StreamNotFound { .. }
            | ChangeError::StreamReplaced { .. },
        )) => Ok(RoundResult::Overtaken),
        failure => Err(failure),
    }
}

fn pass(point: &'static str) -> Result<(), ReshardError> {
    store_failpoints::pass(point).map_err(ReshardError::Injected)
}
