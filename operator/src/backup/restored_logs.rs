//! Creates the logs of restored streams. Such a stream becomes active as a new one does: when all its logs exist.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::backup::RestorePlan;
use anabranch_domain::reshard::ShardFacts;
use anabranch_domain::{ShardId, Timestamp};
use anabranch_shard_api::{LogsError, RemoteShards, ShardLogs, ShardTarget};
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

/// A new log has no leader at first. After an error, the creation of the whole stream would begin again.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);

pub(super) struct RestoredLogs {
    pub(super) pods: Arc<RemoteShards>,
    pub(super) plan: Arc<RestorePlan>,
}

impl RestoredLogs {
    async fn create_log(&self, target: ShardTarget<'_>) -> Result<(), LogsError> {
        let shard = target.shard;
        if let Some(end) = self.plan.archived.get(&shard.uid) {
            // Only a restore that an earlier operator has begun has closed shards without an archive. The order of their pods may
            // have changed since the last attempt.
            if self.pods.facts(target).await?.is_some() {
                return Ok(());
            }
            return self.pods.adopt_archived(target, end).await.map_err(failed);
        }
        if shard.status.is_closed() {
            return Err(failed(format!(
                "the restore point does not have {}",
                shard.id
            )));
        }
        self.pods.create(target).await?;
        let deadline = Instant::now() + LEADER_WAIT_MAX;
        loop {
            match self.open_log(target).await {
                Err(_) if Instant::now() < deadline => sleep(RETRY_DELAY).await,
                result => return result,
            }
        }
    }

    async fn open_log(&self, target: ShardTarget<'_>) -> Result<(), LogsError> {
        let shard = target.shard;
        let stream = self.plan.catalog.streams.get(target.stream);
        let is_restored = |it: &&Arc<anabranch_domain::catalog::Stream>| {
            it.shards
                .get(&shard.id)
                .is_some_and(|it| it.uid == shard.uid)
        };
        let Some(stream) = stream.filter(is_restored) else {
            return Ok(());
        };
        let mut states = self.plan.states.iter();
        if let Some(replay) = states.find(|it| it.stream == stream.name && it.shard == shard.id) {
            let replayed = self
                .pods
                .replay_state(target, replay, stream.encryption.as_ref());
            return replayed.await.map_err(failed);
        }
        let floor = shard.opened_at.unwrap_or(Timestamp::EPOCH);
        self.pods.activate(target, shard.epoch, floor).await
    }
}

fn failed(text: String) -> LogsError {
    LogsError::Failed(text.into())
}

impl ShardLogs for RestoredLogs {
    fn create<'a>(&'a self, target: ShardTarget<'a>) -> BoxFuture<'a, Result<(), LogsError>> {
        Box::pin(self.create_log(target))
    }

    fn facts<'a>(
        &'a self,
        target: ShardTarget<'a>,
    ) -> BoxFuture<'a, Result<Option<ShardFacts>, LogsError>> {
        self.pods.facts(target)
    }

    fn close<'a>(
        &'a self,
        target: ShardTarget<'a>,
        epoch: u64,
        children: &'a [ShardId],
    ) -> BoxFuture<'a, Result<(), LogsError>> {
        self.pods.close(target, epoch, children)
    }

    fn activate<'a>(
        &'a self,
        target: ShardTarget<'a>,
        epoch: u64,
        floor: Timestamp,
    ) -> BoxFuture<'a, Result<(), LogsError>> {
        self.pods.activate(target, epoch, floor)
    }

    fn has_records<'a>(
        &'a self,
        target: ShardTarget<'a>,
    ) -> BoxFuture<'a, Result<bool, LogsError>> {
        self.pods.has_records(target)
    }

    fn destroy<'a>(&'a self, target: ShardTarget<'a>) -> BoxFuture<'a, Result<(), LogsError>> {
        self.pods.destroy(target)
    }
}
