//! How the committed entries of a replica differ from those of its leader.
//!
//! A [`Divergence`] is stored, because the leader may trim the entries that have shown it.
//!
//! ```text
//! key     CatalogKey::Installation("diverged/" ‖ shard uid)
//! value   log index (8), or empty for a difference in content
//! ```

use anabranch_domain::ShardUid;
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, LogError, Store, StoreError, WriteSet};

use super::types::LeaderId;

/// What a replica knows about the difference between its log and its leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Divergence {
    /// The entry at this index was written by another leader or in another term. Earlier entries may differ too.
    At(u64),
    /// An entry has the same position and other content, because its leader has forgotten it and led under the same vote again.
    /// Positions then prove nothing about this log.
    InContent,
}

/// How a leader's request contradicts the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Difference {
    /// As `From`, and the leader of the last shared entry has written all committed entries after it. A power loss causes no
    /// other difference, because the first entry of a leader is committed only when a majority has synced it.
    LostTail(u64),
    /// The logs are equal before this index, and differ at it.
    From(u64),
    /// The first difference is unknown: it is trimmed, or [in content](Divergence::InContent).
    Anywhere,
}

/// The circumstances in which a replica refused to delete committed records that its leader lacks. While they last, the replica also
/// rejects the leader's probes. Otherwise the leader would read and send the same entries again and again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub leader: LeaderId,
    pub has_async_durability: bool,
    pub first_index: Option<u64>,
}

impl Refusal {
    pub(crate) fn error() -> LogError {
        LogError::Raft("the replica keeps committed records that the leader lacks".to_owned())
    }
}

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
