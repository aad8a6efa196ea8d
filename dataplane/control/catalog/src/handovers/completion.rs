//! The commands that complete a handover in the logs. They are those of the executor, and can run beside it.

use std::sync::Arc;

use anabranch_domain::catalog::{Handover, Shard};
use anabranch_domain::reshard::ShardFacts;
use anabranch_domain::{ShardPhase, Timestamp};
use anabranch_shard_api::{LogsError, ShardLogs, ShardTarget};
use futures_util::future::{join_all, try_join_all};

/// One attempt to complete a handover. Each of its commands is idempotent.
pub(super) struct Completion<'a> {
    pub(super) logs: &'a dyn ShardLogs,
    pub(super) handover: &'a Handover,
}

impl Completion<'_> {
    /// Activates the children if a parent is closed, and returns the last arrival in the parents. `None` if it is too early.
    pub(super) async fn run(&self) -> Result<Option<Timestamp>, LogsError> {
        let handover = self.handover;
        let mut parents = self.facts(&handover.parents).await?;
        if !parents.iter().any(|it| is_closed(*it)) {
            return Ok(None);
        }
        if !parents.iter().all(|it| is_closed(*it)) {
            // The other parent still accepts writes, and the child may have lost its log.
            if self.facts(&handover.children).await?.contains(&None) {
                return Ok(None);
            }
            self.close_parents().await?;
            parents = self.facts(&handover.parents).await?;
        }
        // The time of a close is known only to a replica that has applied it.
        if !parents.iter().all(|it| is_closed(*it)) {
            return Ok(None);
        }
        let last_arrival = parents
            .iter()
            .flatten()
            .map(|facts| facts.last_arrival)
            .max()
            .unwrap_or(Timestamp::EPOCH);
        let activations = handover
            .children
            .iter()
            .map(|child| self.activate(child, last_arrival));
        // A child that fails must not cancel the others.
        let results = join_all(activations).await;
        results.into_iter().collect::<Result<(), _>>()?;
        Ok(Some(last_arrival))
    }

    /// Fails for a parent that was closed for other children.
    pub(super) async fn close_parents(&self) -> Result<(), LogsError> {
        let children = self.handover.child_ids();
        let epoch = self.handover.epoch;
        let parents = self.handover.parents.iter();
        let closes = parents.map(|parent| self.logs.close(self.target(parent), epoch, &children));
        try_join_all(closes).await.map(drop)
    }

    async fn activate(&self, child: &Shard, floor: Timestamp) -> Result<(), LogsError> {
        let epoch = self.handover.epoch;
        match self.logs.activate(self.target(child), epoch, floor).await {
            // A later operation has closed the child, so it has been active.
            Err(LogsError::StaleEpoch) => Ok(()),
            result => result,
        }
    }

    async fn facts(&self, shards: &[Arc<Shard>]) -> Result<Vec<Option<ShardFacts>>, LogsError> {
        try_join_all(
            shards
                .iter()
                .map(|shard| self.logs.facts(self.target(shard))),
        )
        .await
    }

    fn target<'a>(&'a self, shard: &'a Shard) -> ShardTarget<'a> {
        ShardTarget {
            stream: &self.handover.stream,
            shard,
        }
    }
}

fn is_closed(facts: Option<ShardFacts>) -> bool {
    facts.is_some_and(|it| it.phase == ShardPhase::Closed)
}
