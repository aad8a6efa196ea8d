//! Remembers a [`Divergence`] across restarts. The leader may trim the entries that have shown it.
//!
//! ```text
//! key     CatalogKey::Installation("diverged/" ‖ shard uid)
//! value   log index (8), or empty for a difference in content
//! ```

use anabranch_domain::ShardUid;
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, Store, StoreError, WriteSet};

use super::Divergence;

fn key(shard: ShardUid) -> Vec<u8> {
    CatalogKey::Installation(format!("diverged/{shard}")).encode()
}

impl Divergence {
    /// Reads the stored divergence of `shard`, if any. Blocks on disk I/O.
    pub(crate) fn read(store: &dyn Store, shard: ShardUid) -> Result<Option<Self>, StoreError> {
        let value = store.get(Family::Catalog, &key(shard))?;
        Ok(value.map(|value| match <[u8; 8]>::try_from(&*value) {
            Ok(index) => Self::At(u64::from_be_bytes(index)),
            Err(_) => Self::InContent,
        }))
    }

    pub(crate) fn add_to(self, set: &mut WriteSet, shard: ShardUid) {
        let value = match self {
            Self::At(index) => index.to_be_bytes().to_vec(),
            Self::InContent => Vec::new(),
        };
        set.put_critical(Family::Catalog, key(shard), value);
    }

    pub(crate) fn add_deletion(set: &mut WriteSet, shard: ShardUid) {
        set.delete(Family::Catalog, key(shard));
    }
}
