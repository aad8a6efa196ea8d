//! Lets a new replica start after the entries that the bucket has, although the leader's log still has them (ADR 29).
//!
//! The leader sends the snapshot that it would send after a trim of these entries, and trims nothing. It does so before the
//! replica becomes a learner. Replication then finds a log that ends at the snapshot, and continues from there.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::{ReplicaId, Timestamp};
use anabranch_store::LogError;
use tokio::time::timeout;

use crate::core::log_state::LogState;
use crate::group::state::GroupState;
use crate::group::trimming;
use crate::values::leader_history::LeaderHistory;
use crate::values::messages;
use crate::values::proto::request::Call;
use crate::values::types::{LeaderId, Trim, Vote};
use crate::{Journal, ShardSnapshot};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The first entries of a local log, which the bucket has too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InBucket {
    pub last_index: u64,
    /// The latest arrival time of these entries.
    pub newest: Timestamp,
}

/// Sends `replica` the snapshot after the entries `in_bucket`. If that fails, the replica gets the whole local log as a learner.
/// A release without cold ranges rejects the snapshot by its format.
pub(super) async fn send(
    group: &GroupState,
    leader: LeaderId,
    replica: &ReplicaId,
    in_bucket: InBucket,
) {
    let shard = group.journal.shard();
    let call = install_call(group, leader, in_bucket).await;
    let (Some(peers), Ok(Some(call))) = (&group.settings.peers, call) else {
        return;
    };
    let pod = &replica.pod;
    let request = messages::request(shard, replica.node, call);
    let answer = timeout(ANSWER_TIMEOUT, peers.link(pod).call(request)).await;
    if matches!(answer, Ok(Ok(_))) {
        let index = in_bucket.last_index;
        tracing::info!(%shard, %pod, index, "sent a snapshot in place of the entries in the bucket");
    } else {
        tracing::warn!(%shard, %pod, ?answer, "new replica has not confirmed its snapshot");
    }
}

/// `None` if the log was trimmed beyond these entries meanwhile.
async fn install_call(
    group: &GroupState,
    leader: LeaderId,
    in_bucket: InBucket,
) -> Result<Option<Call>, LogError> {
    let _no_trim = group.lifecycle_lock.lock().await;
    let journal = &group.journal;
    let shard = journal.shard();
    let log = Arc::clone(journal);
    let read = journal.read_blocking(move || snapshot_after(&log, in_bucket));
    let Some(snapshot) = read.await? else {
        return Ok(None);
    };
    let position = snapshot.position.expect("it follows an entry");
    let history = if let Some(changed) = trimming::changed_history(journal, position).await? {
        changed
    } else {
        let store = Arc::clone(journal.store());
        let read = move || LeaderHistory::read(&*store, shard, position);
        journal.read_blocking(read).await?
    };
    let vote = Vote::for_leader(leader);
    Ok(Some(messages::snapshot_to_proto(
        shard, vote, &snapshot, &history,
    )))
}

/// Blocks.
fn snapshot_after(
    journal: &Journal,
    InBucket { last_index, newest }: InBucket,
) -> Result<Option<ShardSnapshot>, LogError> {
    let visible = journal.visible().ok_or(LogError::Reloading)?;
    let first = journal.envelope(visible.start)?;
    let last = journal.envelope(last_index)?;
    let next = journal.envelope(last_index + 1)?;
    let (Some(first), Some(last)) = (first, last) else {
        return Ok(None);
    };
    let snapshot = |state: &LogState| {
        // Without the next entry, the snapshot has the newest values. They are right only if nothing else was applied.
        let is_current = next.is_some() || state.applied == Some(last.position);
        if !is_current || !visible.contains(&last_index) {
            return None;
        }
        let mut cold = state.cold_after(Trim::Offloaded { newest })?;
        // A horizon from a clock that was ahead must not expire the entries that join the range.
        cold.expired_before = cold.expired_before.min(first.time);
        Some(ShardSnapshot {
            cold: Some(cold),
            ..state.snapshot_at(last.position, next.as_ref())
        })
    };
    journal.with(snapshot).ok_or(LogError::Reloading)
}
