//! Trims the front of a group's log.

use anabranch_store::{LogError, WriteSet, commit};

use crate::group_state::GroupState;
use crate::replica::Replica;

/// Trims the log of `group` through entry `index`.
pub(crate) async fn trim_through(group: &GroupState, index: u64) -> Result<(), LogError> {
    let _one_at_a_time = group.lifecycle_lock.lock().await;
    let journal = &group.journal;
    if journal.is_destroyed() {
        return Err(LogError::Destroyed);
    }
    let Some(envelope) = journal.envelope(index)? else {
        return Ok(());
    };
    let purged = envelope.position;
    let Some(replica) = group.replica() else {
        let mut set = WriteSet::new();
        journal.add_purge(&mut set, purged);
        commit(&**journal.store(), set).await?;
        journal.with_mut(|state| state.purge(purged));
        return Ok(());
    };
    let durable = replica.try_change(|replica| {
        replica.trim_through(purged)?;
        Ok(replica.durable())
    })?;
    match durable.wait().await {
        Ok(()) => Ok(()),
        Err(_) => replica.look(Replica::check_running),
    }
}
