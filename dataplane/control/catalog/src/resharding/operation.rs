//! The calls to the logs for one split or merge.

use std::collections::HashMap;

use anabranch_domain::catalog::{ChangeError, FinishedOperation, RunningOperation, Shard, Stream};
use anabranch_domain::reshard::{ShardFacts, Step, last_arrival, next_steps};
use anabranch_domain::{ShardId, ShardPhase, ShardUid, Timestamp};
use anabranch_shard_api::{LogsError, ShardTarget};
use futures_util::future::{join_all, try_join_all};
use tracing::{debug, warn};

use super::executor::pass;
use super::{Executor, ReshardError, failpoints};
use crate::CatalogError;

/// An operation has three kinds of steps. One is repeated if the replica that answers has not applied it yet.
const ATTEMPTS_MAX: usize = 12;

/// The states of the logs that exist.
type Facts = HashMap<ShardUid, ShardFacts>;

/// What is assumed of a child that gateways may have opened before it lost its majority. The catalog then opens it too, so
/// that it is reported and recovered like any other shard without a majority.
const LOST_CHILD: ShardFacts = ShardFacts {
    phase: ShardPhase::Open,
    last_arrival: Timestamp::EPOCH,
};

impl Executor {
    /// Creates the missing logs of the children. Puts do not wait for this.
    pub(super) async fn create_logs(
        &self,
        stream: &Stream,
        operation: &RunningOperation,
    ) -> Result<(), ReshardError> {
        let mut facts = Facts::new();
        let members = [operation.parents.as_slice(), &operation.children].concat();
        self.read_facts(stream, &members, &mut facts).await?;
        let mut steps = next_steps(stream, operation, |uid| facts.get(&uid).copied());
        steps.retain(|step| matches!(step, Step::CreateLog { .. }));
        self.execute_all(stream, operation, &facts, steps).await?;
        Ok(())
    }

    /// Executes the remaining steps, until the parents are closed and the children are active.
    pub(super) async fn hand_over(
        &self,
        stream: &Stream,
        operation: &RunningOperation,
    ) -> Result<FinishedOperation, ReshardError> {
        let mut facts = Facts::new();
        let mut changed = [operation.parents.as_slice(), &operation.children].concat();
        for _ in 0..ATTEMPTS_MAX {
            // A child may have got its pods in the meantime.
            let snapshot = self.catalog.snapshot();
            let stream = snapshot.still_serving(stream).ok_or_else(|| {
                let stream = stream.name.clone();
                CatalogError::Refused(ChangeError::StreamNotFound { stream })
            })?;
            self.read_facts(stream, &changed, &mut facts).await?;
            let facts_of = |uid: ShardUid| facts.get(&uid).copied();
            let steps = next_steps(stream, operation, facts_of);
            if steps.is_empty() {
                let children = operation.children.iter();
                try_join_all(children.map(|id| self.require_unused(stream, &facts, *id))).await?;
                return Ok(FinishedOperation {
                    epoch: operation.epoch,
                    last_arrival: last_arrival(stream, operation, facts_of),
                });
            }
            changed = steps.iter().map(Step::shard).collect();
            for child in self.execute_all(stream, operation, &facts, steps).await? {
                warn!(stream = %stream.name, shard = %child, "a child shard has lost most of its replicas, and may have had records");
                facts.insert(find_shard(stream, child)?.uid, LOST_CHILD);
                changed.retain(|id| *id != child);
            }
        }
        Err(ReshardError::Unconfirmed(operation.epoch))
    }

    async fn read_facts(
        &self,
        stream: &Stream,
        ids: &[ShardId],
        facts: &mut Facts,
    ) -> Result<(), ReshardError> {
        let shards: Vec<_> = ids.iter().filter_map(|id| stream.shards.get(id)).collect();
        let requests = shards
            .iter()
            .map(|shard| self.logs.facts(ShardTarget::of(stream, shard)));
        let answers = try_join_all(requests).await.map_err(ReshardError::Logs)?;
        for (shard, answer) in shards.into_iter().zip(answers) {
            facts.remove(&shard.uid);
            facts.extend(answer.map(|it| (shard.uid, it)));
        }
        Ok(())
    }

    /// Returns the children that have lost their majority. A step that fails must not cancel the others: puts may wait for them.
    async fn execute_all(
        &self,
        stream: &Stream,
        operation: &RunningOperation,
        facts: &Facts,
        steps: Vec<Step>,
    ) -> Result<Vec<ShardId>, ReshardError> {
        self.confirm_open_parents(stream, operation, facts, &steps)
            .await?;
        let shards: Vec<_> = steps.iter().map(Step::shard).collect();
        let steps = steps.into_iter();
        let results = join_all(steps.map(|step| self.execute(stream, operation, facts, step)));
        let mut lost = Vec::new();
        for (shard, result) in shards.into_iter().zip(results.await) {
            match result {
                Err(ReshardError::Logs(LogsError::MajorityLost)) => lost.push(shard),
                result => result?,
            }
        }
        Ok(lost)
    }

    /// A child may start empty only while no gateway can have opened it. If a parent has lost its majority, nobody knows, and
    /// the operation waits for the volumes or for a forced recovery.
    async fn confirm_open_parents(
        &self,
        stream: &Stream,
        operation: &RunningOperation,
        facts: &Facts,
        steps: &[Step],
    ) -> Result<(), ReshardError> {
        let gateways_may_open = steps
            .iter()
            .filter(|step| matches!(step, Step::CreateLog { .. }))
            .filter_map(|step| stream.shards.get(&step.shard()))
            .any(|child| child.has_final_creation_time());
        if !gateways_may_open || has_closed_parent(stream, operation, facts) {
            return Ok(());
        }
        let mut confirmations = Vec::new();
        for id in &operation.parents {
            let target = ShardTarget::of(stream, find_shard(stream, *id)?);
            confirmations.push(self.logs.confirm_not_closed(target));
        }
        let confirmed = try_join_all(confirmations).await;
        confirmed.map(drop).map_err(ReshardError::Logs)
    }

    async fn execute(
        &self,
        stream: &Stream,
        operation: &RunningOperation,
        facts: &Facts,
        step: Step,
    ) -> Result<(), ReshardError> {
        let target = ShardTarget::of(stream, find_shard(stream, step.shard())?);
        let result = match step {
            Step::CreateLog { .. } => {
                pass(failpoints::BEFORE_CREATE)?;
                // The child of a closed parent may have records, on a pod that does not answer.
                if has_closed_parent(stream, operation, facts) {
                    self.logs.create_again(target).await
                } else {
                    self.logs.create(target).await
                }
            }
            Step::Close {
                shard,
                epoch,
                children,
                ..
            } => {
                pass(failpoints::BEFORE_CLOSE)?;
                let closed = self.logs.close(target, epoch, &children).await;
                closed.inspect(|()| debug!(stream = %stream.name, %shard, epoch, "shard closed"))
            }
            Step::Activate { epoch, .. } => {
                pass(failpoints::BEFORE_ACTIVATE)?;
                // The floor keeps arrival timestamps in order even if clocks differ.
                let floor = last_arrival(stream, operation, |uid| facts.get(&uid).copied());
                self.logs.activate(target, epoch, floor).await
            }
        };
        result.map_err(ReshardError::Logs)
    }

    /// The catalog of a cluster can be older than the logs, after a restore of etcd. A second split of a closed shard would
    /// give the IDs of its children to other shards.
    pub(super) async fn require_open_log(
        &self,
        stream: &Stream,
        id: ShardId,
    ) -> Result<(), ReshardError> {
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
    /// creation time, and their records other sequence numbers. A child whose creation time is final may have records.
    async fn require_unused(
        &self,
        stream: &Stream,
        facts: &Facts,
        id: ShardId,
    ) -> Result<(), ReshardError> {
        let child = find_shard(stream, id)?;
        if child.replicas.is_empty() {
            return Ok(());
        }
        let facts = facts.get(&child.uid);
        let mut is_used = facts.is_some_and(|it| it.phase == ShardPhase::Closed);
        if !is_used && !child.has_final_creation_time() {
            let has_records = self.logs.has_records(ShardTarget::of(stream, child));
            is_used = has_records.await.map_err(ReshardError::Logs)?;
        }
        if !is_used {
            return Ok(());
        }
        // Another process may have finished it a moment ago.
        let snapshot = self.catalog.snapshot();
        let current = snapshot.stream(stream.name.as_str());
        match current.and_then(|it| it.shards.get(&id)) {
            Some(shard) if shard.opened_at.is_none() => Err(ReshardError::AlreadyOpened(id)),
            _ => Err(ReshardError::Logs(LogsError::StaleEpoch)),
        }
    }
}

fn has_closed_parent(stream: &Stream, operation: &RunningOperation, facts: &Facts) -> bool {
    operation
        .parents
        .iter()
        .filter_map(|id| facts.get(&stream.shards.get(id)?.uid))
        .any(|parent| parent.phase == ShardPhase::Closed)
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
