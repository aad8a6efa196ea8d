//! The list of shards whose logs were created on this disk. It distinguishes a *missing* log from a *new* one.
//!
//! A standalone node creates a shard's log for its first record. A shard pod must not: if its disk was lost and
//! replaced by an empty one, it would answer as if its shards had never had a record. A pod therefore serves only the
//! shards in its manifest, and creates a log only when the operator, which knows that the shard is new, requests it.
//!
//! **Invariant:** a shard is in the manifest before its log accepts a record.
//!
//! An entry is a message `anabranch.shard.v1.Shard`. One that cannot be decoded stops the start: without it, the pod would report
//! its log as missing.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use anabranch_domain::{ShardUid, node_of_disk};
use anabranch_shard_api::proto as pb;
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, Order, Store, StoreError, WriteSet, commit};
use bytes::Bytes;
use parking_lot::RwLock;
use prost::Message as _;

use crate::volume::agreements::Agreements;
use crate::{ArchiveCopy, CatalogCopy};

/// The manifest, and the identity of its disk.
pub struct ShardManifest {
    disk: u128,
    shards: RwLock<HashMap<ShardUid, pb::Shard>>,
    catalog_copy: CatalogCopy,
    archive_copy: ArchiveCopy,
    agreements: Agreements,
}

const DISK_UID_KEY: &str = "disk-uid";
const SHARD_KEY_PREFIX: &str = "formed/";

impl ShardManifest {
    /// Loads the manifest. A disk without an identity gets `new_disk`.
    pub async fn open(store: Arc<dyn Store>, new_disk: u128) -> Result<Self, StoreError> {
        let disk = disk_uid(&*store, new_disk).await?;
        let mut shards = HashMap::new();
        let mut failure = None;
        let range = CatalogKey::everything();
        store.scan(
            Family::Catalog,
            &range,
            Order::Forward,
            &mut |key: &[u8], bytes: Bytes| match decode_entry(key, bytes) {
                Ok(entry) => {
                    shards.extend(entry);
                    ControlFlow::Continue(())
                }
                Err(error) => {
                    failure = Some(error);
                    ControlFlow::Break(())
                }
            },
        )?;
        if let Some(error) = failure {
            return Err(error);
        }
        Ok(Self {
            archive_copy: ArchiveCopy::open(Arc::clone(&store))?,
            catalog_copy: CatalogCopy::open(Arc::clone(&store))?,
            agreements: Agreements::open(store)?,
            disk,
            shards: RwLock::new(shards),
        })
    }

    /// Whether a shard pod has used `store`.
    pub fn is_in(store: &dyn Store) -> Result<bool, StoreError> {
        let key = CatalogKey::Installation(DISK_UID_KEY.to_owned()).encode();
        Ok(store.get(Family::Catalog, &key)?.is_some())
    }

    /// The identity of the disk. It never changes.
    pub fn disk(&self) -> u128 {
        self.disk
    }

    /// The disk's replica number, derived from its identity.
    pub fn node(&self) -> u64 {
        node_of_disk(self.disk)
    }

    pub fn catalog_copy(&self) -> &CatalogCopy {
        &self.catalog_copy
    }

    pub fn archive_copy(&self) -> &ArchiveCopy {
        &self.archive_copy
    }

    pub(crate) fn agreements(&self) -> &Agreements {
        &self.agreements
    }

    pub fn get(&self, shard: ShardUid) -> Option<pb::Shard> {
        self.shards.read().get(&shard).cloned()
    }

    pub fn has(&self, shard: ShardUid) -> bool {
        self.shards.read().contains_key(&shard)
    }

    pub fn all(&self) -> Vec<pb::Shard> {
        self.shards.read().values().cloned().collect()
    }

    /// Adds a shard. Durable when this returns.
    pub async fn add(&self, uid: ShardUid, shard: pb::Shard) -> Result<(), StoreError> {
        self.add_after(uid, shard, || {}).await
    }

    /// Like [`Self::add`]. Calls `prepare` when the entry is durable, and before any request can find it.
    pub(crate) async fn add_after(
        &self,
        uid: ShardUid,
        shard: pb::Shard,
        prepare: impl FnOnce(),
    ) -> Result<(), StoreError> {
        let mut set = WriteSet::new();
        set.put_critical(Family::Catalog, key(uid), shard.encode_to_vec());
        // One commit stores the entry and deletes the agreement on the initial members, which the entry now names.
        self.agreements.end_with(uid, set).await?;
        prepare();
        self.shards.write().insert(uid, shard);
        Ok(())
    }

    /// Removes a shard, after its log was deleted. Durable when this returns.
    pub async fn remove(&self, uid: ShardUid) -> Result<(), StoreError> {
        let mut set = WriteSet::new();
        set.delete(Family::Catalog, key(uid));
        self.agreements.end_with(uid, set).await?;
        self.shards.write().remove(&uid);
        Ok(())
    }
}

fn key(uid: ShardUid) -> Vec<u8> {
    CatalogKey::Installation(format!("{SHARD_KEY_PREFIX}{uid}")).encode()
}

/// `None` if `key` is not that of a shard in the manifest.
fn decode_entry(key: &[u8], bytes: Bytes) -> Result<Option<(ShardUid, pb::Shard)>, StoreError> {
    let Ok(CatalogKey::Installation(name)) = CatalogKey::decode(key) else {
        return Ok(None);
    };
    let Some(uid) = name.strip_prefix(SHARD_KEY_PREFIX) else {
        return Ok(None);
    };
    let uid = uid
        .parse()
        .map_err(|_| unknown(&name, "the key names no shard"))?;
    let shard = pb::Shard::decode(bytes).map_err(|error| unknown(&name, &error.to_string()))?;
    Ok(Some((uid, shard)))
}

fn unknown(name: &str, detail: &str) -> StoreError {
    StoreError::UnknownFormat {
        what: format!("the entry {name} of the shard manifest").into(),
        detail: detail.into(),
    }
}

async fn disk_uid(store: &dyn Store, new: u128) -> Result<u128, StoreError> {
    let key = CatalogKey::Installation(DISK_UID_KEY.to_owned()).encode();
    if let Some(stored) = store.get(Family::Catalog, &key)? {
        let uid = <[u8; 16]>::try_from(&*stored).map(u128::from_be_bytes);
        return uid.map_err(|_| {
            unknown(
                DISK_UID_KEY,
                &format!("unexpected length of {} bytes", stored.len()),
            )
        });
    }
    let mut set = WriteSet::new();
    set.put_critical(Family::Catalog, key, new.to_be_bytes().to_vec());
    commit(store, set).await?;
    Ok(new)
}

#[cfg(test)]
mod tests {
    use anabranch_store::MemoryStore;

    use super::*;
    use crate::golden_file::unchanged;

    fn shard(id: u32) -> pb::Shard {
        pb::Shard {
            range_start: Bytes::new(),
            range_end: Bytes::new(),
            uid: ShardUid::from_bits(u128::from(id))
                .to_bytes()
                .to_vec()
                .into(),
            stream: "clicks".to_owned(),
            id,
            created_ms: 7,
            is_child: false,
            initial_members: Vec::new(),
            is_joining: false,
        }
    }

    #[tokio::test]
    async fn the_manifest_survives_a_restart() {
        let store: Arc<dyn Store> = Arc::new(MemoryStore::new());
        let one = ShardUid::from_bits(1);
        let two = ShardUid::from_bits(2);
        let manifest = ShardManifest::open(store.clone(), 9).await.expect("opened");
        manifest.add(one, shard(1)).await.expect("added");
        manifest.add(two, shard(2)).await.expect("added");
        manifest.remove(one).await.expect("removed");
        let again = ShardManifest::open(store, 10).await.expect("opened");
        assert_eq!(again.disk(), 9, "a disk keeps its identity");
        assert!(!again.has(one) && again.has(two));
        assert_eq!(again.all(), [shard(2)]);
    }

    const ENTRY: &str = "formed/00000000000000000000000000000001";

    fn key_of(name: &str) -> Vec<u8> {
        CatalogKey::Installation(name.to_owned()).encode()
    }

    async fn store_with(name: &str, value: &[u8]) -> Arc<dyn Store> {
        let store = MemoryStore::new();
        let mut set = WriteSet::new();
        set.put_critical(Family::Catalog, key_of(name), value.to_vec());
        commit(&store, set).await.expect("written");
        Arc::new(store)
    }

    #[tokio::test]
    async fn the_manifest_has_its_golden_bytes_and_ignores_new_fields() {
        let uid = ShardUid::from_bits(1);
        let replica = pb::Replica {
            node: 9,
            pod: "pool-0".to_owned(),
        };
        let shard = pb::Shard {
            range_start: vec![0; 16].into(),
            range_end: vec![255; 16].into(),
            is_child: true,
            initial_members: vec![replica],
            is_joining: true,
            ..shard(1)
        };
        let store: Arc<dyn Store> = Arc::new(MemoryStore::new());
        let manifest = ShardManifest::open(store.clone(), 9).await.expect("opened");
        manifest.add(uid, shard.clone()).await.expect("added");
        let stored = |name| {
            store
                .get(Family::Catalog, &key_of(name))
                .expect("readable")
                .expect("stored")
        };
        unchanged("manifest-disk", &stored("disk-uid"));
        let golden = unchanged("manifest-shard", &stored(ENTRY));
        // Field 100, a number.
        for added in [&[][..], &[0xa0, 0x06, 1]] {
            let store = store_with(ENTRY, &[&golden[..], added].concat()).await;
            let manifest = ShardManifest::open(store, 9).await.expect("opened");
            assert_eq!(manifest.get(uid).as_ref(), Some(&shard));
        }
    }

    #[tokio::test]
    async fn an_entry_that_cannot_be_decoded_stops_the_start_and_is_kept() {
        for (name, value) in [
            (ENTRY, &[0xff][..]),
            ("formed/x", &[]),
            ("disk-uid", &[1; 17]),
        ] {
            let store = store_with(name, value).await;
            let error = ShardManifest::open(store.clone(), 9)
                .await
                .err()
                .expect("rejected");
            assert!(error.to_string().contains(name), "{error}");
            let kept = store.get(Family::Catalog, &key_of(name)).expect("readable");
            assert_eq!(kept.as_deref(), Some(value));
        }
    }
}
