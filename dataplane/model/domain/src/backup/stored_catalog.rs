//! Converts the whole catalog to and from the single value that a backup stores. That value does not name the pods of shards, so
//! that a cluster and a single server can restore each other's backups.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::point::backed_up_streams;
use crate::catalog::{Account, Consumer, Reshard, Shard, Snapshot, Stream};
use crate::lineage::InvalidShardRanges;
use crate::quota::Limits;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoredCatalog {
    account: Account,
    streams: Vec<StoredStream>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct StoredStream {
    settings: Stream,
    shards: Vec<Shard>,
    consumers: Vec<Arc<Consumer>>,
    reshards: Vec<Arc<Reshard>>,
}

impl StoredCatalog {
    /// Omits the streams that are being deleted.
    pub fn of(catalog: &Snapshot) -> Self {
        let unplaced = |shard: &Arc<Shard>| Shard {
            replicas: Vec::new(),
            archive: None,
            ..Shard::clone(shard)
        };
        let stored = |stream: &Stream| StoredStream {
            settings: stream.clone(),
            shards: stream.shards.values().map(unplaced).collect(),
            consumers: stream.consumers.values().cloned().collect(),
            reshards: stream.reshards.values().cloned().collect(),
        };
        Self {
            account: Account::clone(&catalog.account),
            streams: backed_up_streams(catalog).map(stored).collect(),
        }
    }

    pub fn into_snapshot(self) -> Result<Snapshot, InvalidShardRanges> {
        let mut snapshot = Snapshot::new(self.account, Limits::default());
        for stored in self.streams {
            let shards = stored
                .shards
                .into_iter()
                .map(|shard| (shard.id, Arc::new(shard)));
            let consumers = stored
                .consumers
                .into_iter()
                .map(|consumer| (consumer.name.clone(), consumer));
            let reshards = stored
                .reshards
                .into_iter()
                .map(|reshard| (reshard.id, reshard));
            snapshot = snapshot.with_stream(Stream {
                shards: shards.collect(),
                consumers: consumers.collect(),
                reshards: reshards.collect(),
                ..stored.settings
            })?;
        }
        Ok(snapshot)
    }
}
