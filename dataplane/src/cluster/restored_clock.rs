//! Tells the clock of a shard pod that the records are from a backup. A new volume would otherwise let them expire at once (ADR 14).

use std::time::Duration;

use anabranch_catalog_kube::{BucketState, BucketStates};
use anabranch_domain::Timestamp;
use anyhow::Context as _;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::ShardOptions;
use crate::standalone::clock::ClockKeeper;

const READ_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The stop for [`ClockKeeper::resume`]. Only a volume without a history needs the Kubernetes API for it.
pub(super) async fn restore_stop(
    options: &ShardOptions,
    keeper: &ClockKeeper,
) -> anyhow::Result<Option<(Timestamp, Timestamp)>> {
    if options.storage.bucket.object_store.is_none() || !keeper.lacks_history() {
        return Ok(None);
    }
    let states = BucketStates::new(super::client().await?, &options.cluster.namespace);
    let reading = async {
        loop {
            match states.read().await {
                Ok(stored) => return stored.state.restore_stop(),
                Err(failure) => warn!(%failure, "state of the bucket not read, retrying"),
            }
            sleep(RETRY_DELAY).await;
        }
    };
    let read = timeout(READ_TIMEOUT, reading).await;
    read.context("ask the Kubernetes API whether the records are from a backup")
}

/// For a pod that has started while the operator was choosing the point. Runs until dropped.
pub(super) async fn follow_restores(states: BucketStates, keeper: ClockKeeper) {
    let note = |state: BucketState| {
        if let Some(stop) = state.restore.and(state.restore_stop()) {
            keeper.note_restore(stop);
        }
    };
    states.follow(note).await;
}
