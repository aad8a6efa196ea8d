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
use anabranch_store::{Family, KeyRange, Order, Store, StoreError, WriteSet};

const UNERASED: &str = "unerased/";

pub(crate) fn add_write(set: &mut WriteSet, shard: ShardUid, start: u64) {
    set.put_critical(Family::Catalog, key(shard), start.to_be_bytes().to_vec());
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
    pub(crate) fn add_write(set: &mut WriteSet, shard: ShardUid, start: u64) {
        let key = CatalogKey::Installation(format!("{UNERASED}{shard}/{start}"));
        set.put_critical(Family::Catalog, key.encode(), shard.to_bytes().to_vec());
    }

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
