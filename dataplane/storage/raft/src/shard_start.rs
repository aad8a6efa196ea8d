//! The start of a shard: the log index before which a purge has removed all entries, on every replica and in the bucket.
//!
//! Retention trims each replica by its own clock. The start is replicated instead. Every `AppendEntries` carries it, and a leader
//! that moves it appends a blank entry. So a replica that has missed the move has a shorter log than the majority, and learns the
//! start before it can win an election.
//!
//! **Invariant:** the start of a replica is within its committed entries, so it never covers a later record.
//!
//! ```text
//! CatalogKey::Installation("start/" ‖ shard uid)                    log index (8)
//! CatalogKey::Installation("unerased/" ‖ shard uid ‖ "/" ‖ index)   shard uid (16)
//! ```
//!
//! These are not among the Raft values of the shard, because 0.6.0 refuses an unknown one after a rollback.

use std::ops::ControlFlow;

use anabranch_domain::ShardUid;
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, KeyRange, LogError, Order, Store, StoreError, WriteSet, commit};

use crate::group_state::GroupState;
use crate::leadership::Leadership;
use crate::lifecycle::Lifecycle;
use crate::{Journal, trimming};

const UNERASED: &str = "unerased/";

/// Moves the start forward to `index`, which this replica has applied. A leader also moves that of its followers.
pub(crate) async fn move_to(group: &GroupState, index: u64) -> Result<(), LogError> {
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
        return trimming::write(group, |replica| replica.move_shard_start(index)).await;
    }
    let mut set = WriteSet::new();
    add_move(journal, &mut set, index);
    Ok(commit(&**journal.store(), set).await?)
}

/// Moves the start forward to `index`: in memory now, and on disk with `set`.
pub(crate) fn add_move(journal: &Journal, set: &mut WriteSet, index: u64) {
    let shard = journal.shard();
    journal.with_mut(|state| {
        state.shard_start = state.shard_start.max(index);
        let value = state.shard_start.to_be_bytes().to_vec();
        set.put_critical(Family::Catalog, key(shard), value);
        // A new replica that began after the start has never had the entries.
        if !state.is_joining || state.first_index() < index {
            let key = CatalogKey::Installation(format!("{UNERASED}{shard}/{index}"));
            set.put_critical(Family::Catalog, key.encode(), shard.to_bytes().to_vec());
        }
    });
}

/// The stored start. A value of another length counts as none. Blocks.
pub(crate) fn read(store: &dyn Store, shard: ShardUid) -> Result<u64, StoreError> {
    let value = store.get(Family::Catalog, &key(shard))?;
    let bytes = value.and_then(|value| <[u8; 8]>::try_from(&*value).ok());
    Ok(bytes.map_or(0, u64::from_be_bytes))
}

pub(crate) fn add_deletion(set: &mut WriteSet, shard: ShardUid) {
    set.delete(Family::Catalog, key(shard));
}

fn key(shard: ShardUid) -> Vec<u8> {
    CatalogKey::Installation(format!("start/{shard}")).encode()
}

/// Says that the start of a shard has moved, and that the disk may still have the bytes before it. It outlasts the shard.
#[derive(Debug)]
pub struct Unerased {
    pub shard: ShardUid,
    key: Vec<u8>,
}

impl Unerased {
    /// Blocks.
    pub fn read_all(store: &dyn Store) -> Result<Vec<Self>, StoreError> {
        let range = KeyRange::prefix(CatalogKey::Installation(UNERASED.to_owned()).encode());
        let mut all = Vec::new();
        let mut visit = |key: &[u8], value: bytes::Bytes| {
            let shard = <[u8; 16]>::try_from(&*value).map(ShardUid::from_bytes);
            let key = key.to_vec();
            all.extend(shard.map(|shard| Self { shard, key }));
            ControlFlow::Continue(())
        };
        store.scan(Family::Catalog, &range, Order::Forward, &mut visit)?;
        Ok(all)
    }

    pub fn add_deletion(self, set: &mut WriteSet) {
        set.delete(Family::Catalog, self.key);
    }
}
