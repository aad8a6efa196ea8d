//! Creates the logs of restored streams. Such a stream becomes active as a new one does: when all its logs exist.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::backup::RestorePlan;
use anabranch_domain::catalog::Stream;
use anabranch_domain::reshard::ShardFacts;
use anabranch_domain::{ShardId, Timestamp};
use anabranch_shard_api::{LogsError, RemoteBackup, RemoteLogs, ShardLogs, ShardPods, ShardTarget};
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

/// How long the opening of a new log is retried, because it has no leader at first. After an error, the creation of the
/// whole stream would begin again.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);

pub(super) struct RestoredLogs {
    logs: RemoteLogs,
    backup: RemoteBackup,
    plan: Arc<RestorePlan>,
}

impl RestoredLogs {
    pub(super) fn new(pods: &Arc<ShardPods>, plan: Arc<RestorePlan>) -> Self {
        Self {
            logs: RemoteLogs::new(Arc::clone(pods)),
            backup: RemoteBackup::new(Arc::clone(pods)),
            plan,
        }
    }
    async fn create_log(&self, target: ShardTarget<'_>) -> Result<(), LogsError> {
        let shard = target.shard;
        if let Some(end) = self.plan.archived.get(&shard.uid) {
            // Only a restore that an earlier operator has begun has closed shards without an archive. The order of their pods may
            // have changed since the last attempt.
            if self.logs.facts(target).await?.is_some() {
                return Ok(());
            }
            return self
                .backup
                .adopt_archived(target, end)
                .await
                .map_err(|error| failed(error.to_string()));
        }

        if shard.status.is_closed() {
            return Err(failed(format!(
                "the restore point does not have {}",
                shard.id
            )));
        }

        self.logs.create(target).await?;
        let deadline = Instant::now() + LEADER_WAIT_MAX;
        loop {
            match self.open_log(target).await {
                Err(_) if Instant::now() < deadline => sleep(RETRY_DELAY).await,
                result => return result,
            }
        }
    }

    /// Replays the state of a restored shard, or activates its log. Does nothing for a shard that is not from the
    /// restore.
    async fn open_log(&self, target: ShardTarget<'_>) -> Result<(), LogsError> {
        let shard = target.shard;
        let stream = self.plan.catalog.streams.get(target.stream);
        let is_restored = |stream: &&Arc<Stream>| {
            stream
                .shards
                .get(&shard.id)
                .is_some_and(|restored| restored.uid == shard.uid)
        };
        let Some(stream) = stream.filter(is_restored) else {
            return Ok(());
        };

        let mut states = self.plan.states.iter();
        if let Some(replay) =
            states.find(|replay| replay.stream == stream.name && replay.shard == shard.id)
        {
            let replayed = self
                .backup
                .replay_state(target, replay, stream.encryption.as_ref());
            return replayed.await.map_err(|error| failed(error.to_string()));
        }
        let floor = shard.opened_at.unwrap_or(Timestamp::EPOCH);
        self.logs.activate(target, shard.epoch, floor).await
    }
}

fn failed(text: String) -> LogsError {
    LogsError::Failed(text.into())
}

#[warn(clippy::missing_trait_methods)]
impl ShardLogs for RestoredLogs {
    fn create<'a>(&'a self, target: ShardTarget<'a>) -> BoxFuture<'a, Result<(), LogsError>> {
        Box::pin(self.create_log(target))
    }

    fn facts<'a>(
        &'a self,
        target: ShardTarget<'a>,
    ) -> BoxFuture<'a, Result<Option<ShardFacts>, LogsError>> {
        self.logs.facts(target)
    }

    fn create_again<'a>(&'a self, target: ShardTarget<'a>) -> BoxFuture<'a, Result<(), LogsError>> {
        self.logs.create_again(target)
    }

    fn confirm_not_closed<'a>(
        &'a self,
        target: ShardTarget<'a>,
    ) -> BoxFuture<'a, Result<(), LogsError>> {
        self.logs.confirm_not_closed(target)
    }

    fn close<'a>(
        &'a self,
        target: ShardTarget<'a>,
        epoch: u64,
        children: &'a [ShardId],
    ) -> BoxFuture<'a, Result<(), LogsError>> {
        self.logs.close(target, epoch, children)
    }

    fn activate<'a>(
        &'a self,
        target: ShardTarget<'a>,
        epoch: u64,
        floor: Timestamp,
    ) -> BoxFuture<'a, Result<(), LogsError>> {
        self.logs.activate(target, epoch, floor)
    }

    fn has_records<'a>(
        &'a self,
        target: ShardTarget<'a>,
    ) -> BoxFuture<'a, Result<bool, LogsError>> {
        self.logs.has_records(target)
    }

    fn destroy<'a>(&'a self, target: ShardTarget<'a>) -> BoxFuture<'a, Result<(), LogsError>> {
        self.logs.destroy(target)
    }
}
