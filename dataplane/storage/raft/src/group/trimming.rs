//! Trims the front of a group's log, and keeps track of the trimmed entries that the bucket still serves.

use std::sync::Arc;

use anabranch_store::entry::Position;
use anabranch_store::{LogError, WriteSet, commit};

use crate::Journal;
use crate::core::consensus::Consensus;
use crate::group::bootstrap::FIRST_TERM;
use crate::group::leadership::Leadership;
use crate::group::lifecycle::Lifecycle;
use crate::group::log_start;
use crate::group::state::GroupState;
use crate::values::leader_history::LeaderHistory;
use crate::values::types::{LeaderId, Trim};

/// Moves the start of the shard forward to `index`, which this replica has applied. A leader also moves that of its followers.
pub(crate) async fn move_shard_start(group: &GroupState, index: u64) -> Result<(), LogError> {
    if group.has_peers() && Leadership(group).is_here() {
        // A replica that fails to lead still moves its own start.
        let _ = Lifecycle(group).start().await;
    }
    let _one_at_a_time = group.lifecycle_lock.lock().await;
    let journal = &group.journal;
    if journal.is_destroyed() {
        return Err(LogError::Destroyed);
    }
    // The log may have been read again or rewound since the caller looked at it.
    if journal.visible().is_none_or(|visible| visible.end < index) {
        return Err(LogError::Reloading);
    }
    if group.replica().is_some() {
        return write(group, |replica| replica.move_shard_start(index)).await;
    }
    let mut set = WriteSet::new();
    journal.with_mut(|state| state.move_shard_start(journal.shard(), &mut set, index));
    Ok(commit(&**journal.store(), set).await?)
}

/// Trims the log of `group` through entry `index`.
pub(crate) async fn trim_through(
    group: &GroupState,
    index: u64,
    trim: Trim,
) -> Result<(), LogError> {
    let _one_at_a_time = group.lifecycle_lock.lock().await;
    let journal = &group.journal;
    if journal.is_destroyed() {
        return Err(LogError::Destroyed);
    }
    let Some(envelope) = journal.envelope(index)? else {
        return Ok(());
    };
    let purged = envelope.position;
    let history = changed_history(journal, purged).await?;
    if group.replica().is_some() {
        // The history goes first, because a follower can get the new snapshot before the trim is on disk.
        if let Some(history) = &history {
            let store = |replica: &mut Consensus| {
                replica.store_history(history);
                Ok(())
            };
            write(group, store).await?;
        }
        let trim = |replica: &mut Consensus| {
            replica.trim_through(purged, trim);
            Ok(())
        };
        return write(group, trim).await;
    }
    // Without the state, the snapshot would not say that the bucket has the entries.
    let visible = journal.visible().ok_or(LogError::Reloading)?;
    if index < visible.start {
        return Ok(());
    }
    let mut set = WriteSet::new();
    if let Some(history) = &history {
        history.add_to(&mut set, journal.shard());
    }
    // The state changes first, because a reader takes an absent entry for damage unless the state says that it is trimmed.
    journal
        .with_mut(|state| state.trim_stored(journal.shard(), &mut set, purged, trim))
        .ok_or(LogError::Reloading)?;
    Ok(commit(&**journal.store(), set).await?)
}

/// The history after a trim through `purged`. `None` if the trim passes no change of leader, or damage hides where that is.
pub(crate) async fn changed_history(
    journal: &Arc<Journal>,
    purged: Position,
) -> Result<Option<LeaderHistory>, LogError> {
    let before = journal
        .with(|state| state.purged)
        .ok_or(LogError::Reloading)?;
    if purged.term == FIRST_TERM || before.map(LeaderId::of) >= Some(LeaderId::of(purged)) {
        return Ok(None);
    }
    let log = Arc::clone(journal);
    let read = journal.read_blocking(move || {
        let mut firsts = log_start::search(&log, before, purged)?;
        if let Some(before) = before {
            let stored = LeaderHistory::read(&**log.store(), log.shard(), before)?;
            firsts = [stored.firsts(), &firsts[1..]].concat();
        }
        Ok::<_, LogError>(LeaderHistory::new(firsts, purged))
    });
    match read.await {
        Err(error) if error.is_damage() => Ok(None),
        history => history.map(Some),
    }
}

/// Lets `shorten` move the start of the cold range, and stores the range if `shorten` returns true.
pub(crate) async fn shorten_cold(
    group: &GroupState,
    shorten: impl FnOnce(&Journal) -> bool,
) -> Result<(), LogError> {
    let _one_at_a_time = group.lifecycle_lock.lock().await;
    let journal = &group.journal;
    if journal.is_destroyed() {
        return Err(LogError::Destroyed);
    }
    if !shorten(journal) {
        return Ok(());
    }
    if group.replica().is_some() {
        let store = |replica: &mut Consensus| {
            replica.store_snapshot();
            Ok(())
        };
        return write(group, store).await;
    }
    let mut set = WriteSet::new();
    journal.with(|state| state.store_snapshot(journal.shard(), &mut set));
    Ok(commit(&**journal.store(), set).await?)
}

/// Changes the running replica, and waits until the change is on disk. The caller holds the lifecycle lock.
async fn write(
    group: &GroupState,
    change: impl FnOnce(&mut Consensus) -> Result<(), LogError>,
) -> Result<(), LogError> {
    let replica = group.replica().ok_or(LogError::Reloading)?;
    replica.change_durably(change).await
}
