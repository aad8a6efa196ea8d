//! Erases the bytes of purged records from the disk. The marks that each purge leaves there let this continue after a restart.

use std::sync::Arc;
use std::time::Duration;

use anabranch_raft::Unerased;
use anabranch_store::{LogError, WriteSet, commit, run_blocking};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::{ShardHandle, ShardRegistry};

/// Each erasure ends the open segment of the store, so the purges of this time share one.
const INTERVAL: Duration = Duration::from_secs(5);

/// Runs until `stop` is cancelled.
pub async fn erase_purged(registry: Arc<ShardRegistry>, stop: CancellationToken) {
    while stop.run_until_cancelled(sleep(INTERVAL)).await.is_some() {
        if let Err(error) = round(&registry, &stop).await
            && !stop.is_cancelled()
        {
            warn!(%error, "purged records not erased from the disk, retrying");
        }
    }
}

async fn round(registry: &ShardRegistry, stop: &CancellationToken) -> Result<(), LogError> {
    let store = registry.store();
    let reading = Arc::clone(store);
    let marks = run_blocking(&**store, move || Unerased::read_all(&*reading)).await??;
    let mut erased = WriteSet::new();
    for mark in marks {
        let is_trimmed = match registry.known(mark.shard) {
            Some(shard) => trim(&shard).await,
            None => true,
        };
        if is_trimmed {
            mark.add_deletion(&mut erased);
        }
    }
    if erased.is_empty() {
        return Ok(());
    }

    let erasing = Arc::clone(store);
    let stop = stop.clone();
    run_blocking(&**store, move || erasing.erase(&|| stop.is_cancelled())).await??;
    commit(&**store, erased).await?;
    info!("erased purged records from the disk");
    Ok(())
}

/// Returns whether all purged entries of `shard` are trimmed. A follower without readers may know the purge only from its leader.
async fn trim(shard: &ShardHandle) -> bool {
    let trimming = async {
        shard.load().await?;
        shard.trim_before(shard.journal().shard_start()).await
    };
    match trimming.await {
        Ok(()) => !shard.has_purged_entries(),
        Err(error) => {
            warn!(shard = %shard.uid(), %error, "purged records not trimmed, retrying");
            false
        }
    }
}
