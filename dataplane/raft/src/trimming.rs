//! Trims the front of a group's log.

use std::time::Duration;

use anabranch_store::LogError;
use anabranch_store::entry::Position;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::timeout;

use crate::Types;
use crate::group_state::GroupState;
use crate::running::{RaftHandle, Running};

/// How long the library may take to trim.
const TRIM_TIMEOUT: Duration = Duration::from_secs(2);

/// Trims the log of `group` through entry `index`.
pub(crate) async fn trim_through(group: &GroupState, index: u64) -> Result<(), LogError> {
    let _one_at_a_time = group.lifecycle_lock.lock().await;
    if group.journal.is_destroyed() {
        return Err(LogError::Destroyed);
    }
    let Some(envelope) = group.journal.envelope(index)? else {
        return Ok(());
    };
    let running = group.running().clone();
    match running {
        // The library must take part: it may be reading these entries for a lagging or a future replica.
        Some(Running { raft, .. }) if group.settings.peers.is_some() => {
            trim_running(group, &raft, envelope.position).await
        }
        // The library reads these entries for no other replica, and finds the new start of the log when it starts.
        _ => Ok(group.journal.purge_through(envelope.position).await?),
    }
}

/// Lets the library build a snapshot at `goal`, then purge the log up to it.
async fn trim_running(
    group: &GroupState,
    raft: &RaftHandle,
    goal: Position,
) -> Result<(), LogError> {
    group.journal.with_mut(|state| state.trim_goal = Some(goal));
    let trimmed = async {
        raft.trigger().snapshot().await?;
        let mut metrics = raft.metrics();
        let is_reached = |at: Option<u64>| at.is_some_and(|at| at >= goal.index);
        while !is_reached(metrics.borrow_watched().snapshot.map(|at| at.index)) {
            if metrics.changed().await.is_err() {
                return Ok(());
            }
        }
        raft.trigger().purge_log(goal.index).await?;
        while !is_reached(metrics.borrow_watched().purged.map(|at| at.index)) {
            if metrics.changed().await.is_err() {
                return Ok(());
            }
        }
        Ok::<_, openraft::errors::Fatal<Types>>(())
    };
    let trimmed = timeout(TRIM_TIMEOUT, trimmed).await;
    group.journal.with_mut(|state| state.trim_goal = None);
    match trimmed {
        Ok(Err(fatal)) => Err(group.library_error(&fatal)),
        // After a timeout the library is still sending these entries to a replica. The next sweep trims them.
        Ok(Ok(())) | Err(_) => Ok(()),
    }
}
