//! The stored form of the catalog. Each object is stored separately, so that a change writes only what it has changed.
//!
//! An object is JSON with a format version, so that people and later releases can read it. Field names never change;
//! new fields have a default.

use std::sync::Arc;

use imbl::OrdMap;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::{Account, Consumer, Reshard, ReshardId, Shard, Snapshot, Stream};
use crate::lineage::InvalidShardRanges;
use crate::quota::Limits;
use crate::{ConsumerName, ShardId, StreamName};

/// The current format, and the only one that this release reads.
const FORMAT: u32 = 1;

/// Identifies a stored object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ObjectKey {
    Account,
    /// The settings of a stream.
    Stream(StreamName),
    Shard(StreamName, ShardId),
    Consumer(StreamName, ConsumerName),
    Reshard(StreamName, ReshardId),
}

impl ObjectKey {
    /// The stream that the object belongs to; `None` for the account.
    pub fn stream(&self) -> Option<&StreamName> {
        match self {
            Self::Account => None,
            Self::Stream(name)
            | Self::Shard(name, _)
            | Self::Consumer(name, _)
            | Self::Reshard(name, _) => Some(name),
        }
    }
}

/// Why a catalog cannot be restored from stored objects.
#[derive(Debug, Error)]
pub enum RestoreError {
    /// The content of the object is invalid.
    #[error("read {key:?}")]
    Unreadable {
        key: ObjectKey,
        source: serde_json::Error,
    },
    /// A newer release wrote the object.
    #[error("{key:?} has format {format}; this release reads up to {FORMAT}")]
    UnknownFormat { key: ObjectKey, format: u32 },
    /// The object belongs to a stream that does not exist.
    #[error("{key:?} belongs to a stream that does not exist")]
    Orphan { key: ObjectKey },
    /// The hash key ranges of a stream's shards have gaps or overlaps.
    #[error("restore stream {stream}")]
    InvalidShardRanges {
        stream: StreamName,
        source: InvalidShardRanges,
    },
}

#[derive(Serialize, Deserialize)]
struct Stored<T> {
    format: u32,
    object: T,
}

#[derive(Deserialize)]
struct FormatOnly {
    format: u32,
}

fn encode<T: Serialize>(object: &T) -> Vec<u8> {
    serde_json::to_vec(&Stored {
        format: FORMAT,
        object,
    })
    .expect("catalog objects have only text keys")
}

fn decode<T: DeserializeOwned>(key: &ObjectKey, bytes: &[u8]) -> Result<T, RestoreError> {
    let unreadable = |source| RestoreError::Unreadable {
        key: key.clone(),
        source,
    };
    let FormatOnly { format } = serde_json::from_slice(bytes).map_err(unreadable)?;
    if format != FORMAT {
        return Err(RestoreError::UnknownFormat {
            key: key.clone(),
            format,
        });
    }
    serde_json::from_slice::<Stored<T>>(bytes)
        .map(|stored| stored.object)
        .map_err(unreadable)
}

impl Snapshot {
    /// The stored form of an object; `None` if the object no longer exists and must be deleted from storage.
    pub fn object_bytes(&self, key: &ObjectKey) -> Option<Vec<u8>> {
        match key {
            ObjectKey::Account => Some(encode(&*self.account)),
            ObjectKey::Stream(name) => self.streams.get(name).map(|stream| encode(&**stream)),
            ObjectKey::Shard(name, id) => self
                .streams
                .get(name)?
                .shards
                .get(id)
                .map(|shard| encode(&**shard)),
            ObjectKey::Consumer(name, id) => self
                .streams
                .get(name)?
                .consumers
                .get(id)
                .map(|it| encode(&**it)),
            ObjectKey::Reshard(name, id) => self
                .streams
                .get(name)?
                .reshards
                .get(id)
                .map(|it| encode(&**it)),
        }
    }
}

/// Restores a catalog from its stored objects.
pub struct Restore {
    snapshot: Snapshot,
    /// The streams so far, not validated yet.
    streams: OrdMap<StreamName, Arc<Stream>>,
    /// The stream that receives objects. It is kept apart from the others, so that its maps are not copied for every
    /// object.
    current: Option<Stream>,
}

impl Restore {
    /// Starts with the configured account. Its stored billing commitment replaces the default.
    pub fn new(account: Account, limits: Limits) -> Self {
        Self {
            snapshot: Snapshot::new(account, limits),
            streams: OrdMap::new(),
            current: None,
        }
    }

    /// Adds one object. A stream must come before its shards, consumers and reshards. Adding the objects of a stream
    /// together is faster, but not required.
    pub fn add(&mut self, key: &ObjectKey, bytes: &[u8]) -> Result<(), RestoreError> {
        match key {
            ObjectKey::Account => {
                let stored: Account = decode(key, bytes)?;
                Arc::make_mut(&mut self.snapshot.account).billing_commitment =
                    stored.billing_commitment;
            }
            ObjectKey::Stream(_) => {
                self.put_current_back();
                self.current = Some(decode(key, bytes)?);
            }
            ObjectKey::Shard(name, id) => {
                let shard: Shard = decode(key, bytes)?;
                self.stream(key, name)?.shards.insert(*id, Arc::new(shard));
            }
            ObjectKey::Consumer(name, id) => {
                let consumer: Consumer = decode(key, bytes)?;
                self.stream(key, name)?
                    .consumers
                    .insert(id.clone(), Arc::new(consumer));
            }
            ObjectKey::Reshard(name, id) => {
                let reshard: Reshard = decode(key, bytes)?;
                self.stream(key, name)?
                    .reshards
                    .insert(*id, Arc::new(reshard));
            }
        }
        Ok(())
    }

    /// Validates all streams and returns the catalog.
    pub fn finish(mut self) -> Result<Snapshot, RestoreError> {
        self.put_current_back();
        let mut snapshot = self.snapshot;
        for (name, mut stream) in self.streams {
            Arc::make_mut(&mut stream)
                .rebuild_open_shards()
                .map_err(|source| RestoreError::InvalidShardRanges {
                    stream: name,
                    source,
                })?;
            snapshot.put_stream(stream);
        }
        Ok(snapshot)
    }

    fn put_current_back(&mut self) {
        if let Some(stream) = self.current.take() {
            self.streams.insert(stream.name.clone(), Arc::new(stream));
        }
    }

    fn stream(&mut self, key: &ObjectKey, name: &StreamName) -> Result<&mut Stream, RestoreError> {
        if self
            .current
            .as_ref()
            .is_none_or(|stream| stream.name != *name)
        {
            self.put_current_back();
            let orphan = || RestoreError::Orphan { key: key.clone() };
            let stream = self.streams.remove(name).ok_or_else(orphan)?;
            self.current = Some(Arc::unwrap_or_clone(stream));
        }
        Ok(self.current.as_mut().expect("the stream was just set"))
    }
}
