//! Replaces the open shards of a stream after a restore from a backup, before the server accepts requests.
//!
//! One change of the catalog closes the old shards and opens the new ones, and the logs then follow the catalog. Both steps
//! are idempotent, so the next start repeats them after a crash.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_domain::catalog::{ReplaceShards, Shard, Stream, StreamStatus};
use anabranch_domain::reshard::ShardFacts;
use anabranch_domain::{ShardId, ShardPhase, ShardUid, Timestamp};
use anabranch_shard_api::{LogsError, ReadError, ShardTarget};
use futures_util::future::try_join_all;
use tracing::warn;

use super::Executor;
use crate::tasks::{Task, TaskContext, TaskError, perform};

/// Logs that are read or changed together. Their writes share group commits.
const CONCURRENT_LOGS_MAX: usize = 64;

impl Executor {
    /// Gives `stream` new open shards with the same hash key ranges. `restore` is the random ID of the restore. Nothing else may
    /// change the catalog or the logs meanwhile.
    ///
    /// Returns false if a log is damaged. Call it again after a repair, or the readers of that shard never reach its end.
    pub async fn replace_shards(&self, stream: &Stream, restore: u64) -> Result<bool, TaskError> {
        // No client has a position in an internal stream.
        if stream.name.is_internal() || stream.status == StreamStatus::Deleting {
            return Ok(true);
        }
        if !stream.lost_shards.iter().any(|it| it.restore == restore) {
            self.update_catalog(stream, restore).await?;
        }
        let snapshot = self.catalog.snapshot();
        match snapshot.still_serving(stream) {
            Some(stream) => Ok(self.update_logs(stream).await?),
            None => Ok(true),
        }
    }

    async fn update_catalog(&self, stream: &Stream, restore: u64) -> Result<(), TaskError> {
        let name = stream.name.clone();
        let uid = stream.uid;
        // After the backup, the shards of an unfinished creation or reshard have opened. They are replaced too.
        if let Some(task @ (Task::Activate { .. } | Task::Reshard)) =
            Task::of(stream, Timestamp::EPOCH)
        {
            let name = name.clone();
            perform(self, &TaskContext { name, uid }, task).await?;
        }
        let snapshot = self.catalog.snapshot();
        let Some(stream) = snapshot.still_serving(stream) else {
            return Ok(());
        };
        let uid_count = stream.open_shards.ids().len() * ReplaceShards::UIDS_PER_SHARD;
        let uids = (0..uid_count).map(|_| ShardUid::from_bits(self.entropy.random_u128()));
        let change = ReplaceShards {
            stream: name,
            restore,
            random: self.entropy.random_u128(),
            uids: uids.collect(),
            last_arrivals: self.last_arrivals(stream).await?,
        };
        let committed = self.catalog.commit(change.into()).await;
        committed.map(drop).map_err(TaskError::Catalog)
    }

    async fn last_arrivals(
        &self,
        stream: &Stream,
    ) -> Result<BTreeMap<ShardId, Timestamp>, LogsError> {
        let mut arrivals = BTreeMap::new();
        for ids in stream.open_shards.ids().chunks(CONCURRENT_LOGS_MAX) {
            let requests = ids
                .iter()
                .map(|id| self.facts_unless_damaged(stream, &stream.shards[id]));
            for (id, facts) in ids.iter().zip(try_join_all(requests).await?) {
                arrivals.extend(facts.map(|facts| (*id, facts.last_arrival)));
            }
        }
        Ok(arrivals)
    }

    /// Brings each log to the phase that its shard has in the catalog. Returns false if one is damaged.
    async fn update_logs(&self, stream: &Stream) -> Result<bool, LogsError> {
        // The children of a later reshard wait for their parents.
        let opened = stream.shards.values().filter(|it| it.opened_at.is_some());
        let shards: Vec<&Arc<Shard>> = opened.collect();
        let mut children = BTreeMap::<ShardId, Vec<ShardId>>::new();
        for shard in &shards {
            for parent in shard.parents() {
                children.entry(parent).or_default().push(shard.id);
            }
        }
        let mut is_complete = true;
        for shards in shards.chunks(CONCURRENT_LOGS_MAX) {
            let updates = shards.iter().map(|shard| {
                let children = children.get(&shard.id).map_or(&[][..], Vec::as_slice);
                self.update_log(stream, shard, children)
            });
            is_complete &= !try_join_all(updates).await?.contains(&false);
        }
        Ok(is_complete)
    }

    async fn update_log(
        &self,
        stream: &Stream,
        shard: &Shard,
        children: &[ShardId],
    ) -> Result<bool, LogsError> {
        let target = || ShardTarget::of(stream, shard);
        let Some(facts) = self.facts_unless_damaged(stream, shard).await? else {
            warn!(stream = %stream.name, shard = %shard.id, "the log of a restored shard is damaged, and reads of it fail");
            return Ok(false);
        };
        if facts.phase == ShardPhase::AwaitingActivation {
            // A shard opens no earlier than the last arrival in its parents.
            let floor = shard.opened_at.unwrap_or(Timestamp::EPOCH);
            self.logs.activate(target(), shard.epoch, floor).await?;
        }
        if shard.status.is_closed() && facts.phase != ShardPhase::Closed {
            self.logs.close(target(), shard.epoch, children).await?;
        }
        Ok(true)
    }

    /// `None` for a log that cannot be loaded. It must not keep the other shards from starting.
    async fn facts_unless_damaged(
        &self,
        stream: &Stream,
        shard: &Shard,
    ) -> Result<Option<ShardFacts>, LogsError> {
        match self.logs.facts(ShardTarget::of(stream, shard)).await {
            Err(LogsError::Failed(cause))
                if cause
                    .downcast_ref::<ReadError>()
                    .is_some_and(ReadError::is_damage) =>
            {
                Ok(None)
            }
            facts => facts,
        }
    }
}
