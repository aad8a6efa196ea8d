//! Maps objects of the catalog to keys in the store. The domain identifies a stream by name, the store by UID. Objects
//! of a deleted stream can therefore never belong to a new stream with the same name.

use std::collections::HashMap;

use anabranch_domain::catalog::{ObjectKey, ReshardId, Snapshot};
use anabranch_domain::{StreamName, StreamUid};
use anabranch_store::keys::CatalogKey;
use serde::Deserialize;

/// The key of an object. None if `snapshot` does not have the object's stream.
pub(crate) fn key_on_disk(snapshot: &Snapshot, object: &ObjectKey) -> Option<CatalogKey> {
    let uid = |name: &StreamName| snapshot.streams.get(name).map(|stream| stream.uid);
    Some(match object {
        ObjectKey::Account => CatalogKey::Account,
        ObjectKey::Stream(name) => CatalogKey::Stream(name.as_str().to_owned()),
        ObjectKey::Shard(name, shard) => CatalogKey::Shard(uid(name)?, *shard),
        ObjectKey::Consumer(name, consumer) => {
            CatalogKey::Consumer(uid(name)?, consumer.as_str().to_owned())
        }
        ObjectKey::Reshard(name, reshard) => CatalogKey::Reshard(uid(name)?, reshard.number()),
    })
}

/// Maps the UIDs of streams to names while a catalog is read. Streams come first in the order of the keys.
#[derive(Debug, Default)]
pub(crate) struct StreamNames {
    by_uid: HashMap<StreamUid, StreamName>,
}

/// The fields of a stored stream that this module reads.
#[derive(Deserialize)]
struct Identity {
    object: StreamIdentity,
}

#[derive(Deserialize)]
struct StreamIdentity {
    name: StreamName,
    uid: StreamUid,
}

impl StreamNames {
    /// The object of `key`. None if its stream does not exist, or if it is not part of the catalog.
    pub(crate) fn object(&mut self, key: &CatalogKey, bytes: &[u8]) -> Option<ObjectKey> {
        let name = |uid: &StreamUid| self.by_uid.get(uid).cloned();
        match key {
            CatalogKey::Account => Some(ObjectKey::Account),
            CatalogKey::Stream(_) => {
                let Identity { object } = serde_json::from_slice(bytes).ok()?;
                self.by_uid.insert(object.uid, object.name.clone());
                Some(ObjectKey::Stream(object.name))
            }
            CatalogKey::Shard(stream, shard) => Some(ObjectKey::Shard(name(stream)?, *shard)),
            CatalogKey::Consumer(stream, consumer) => {
                Some(ObjectKey::Consumer(name(stream)?, consumer.parse().ok()?))
            }
            CatalogKey::Reshard(stream, number) => {
                Some(ObjectKey::Reshard(name(stream)?, ReshardId::new(*number)))
            }
            CatalogKey::Installation(_) | CatalogKey::Pipe(_) | CatalogKey::Secret(_) => None,
        }
    }
}
