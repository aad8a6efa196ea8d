//! Names the shards in a data directory for messages, without a running server.

use std::collections::HashMap;
use std::sync::Arc;

use anabranch_catalog::{Catalog as _, LocalCatalog};
use anabranch_domain::ShardUid;
use anabranch_domain::quota::Limits;
use anabranch_process::SystemClock;
use anabranch_shard::ShardManifest;
use anabranch_shard_api::messages::shard_from;
use anabranch_store::Store;
use futures_util::FutureExt as _;

use crate::options::account;

/// The stream and the ID of each shard in a data directory.
pub(crate) struct ShardNames(HashMap<ShardUid, String>);

impl ShardNames {
    /// `catalog` is a copy in memory, of a single server or of a shard pod. A shard that cannot be decoded gets no name.
    pub(crate) fn read(catalog: &Arc<dyn Store>) -> Self {
        let mut names = HashMap::new();

        // A single server lists its shards in its catalog. The account does not change their names.
        if let Ok(account) = account("000000000000", "us-east-1")
            && let Ok(local) = LocalCatalog::open(
                Arc::clone(catalog),
                Arc::new(SystemClock),
                account,
                Limits::default(),
            )
        {
            for stream in local.snapshot().streams.values() {
                for shard in stream.shards.values() {
                    let name = format!("{} of the stream {}", shard.id, stream.name);
                    names.insert(shard.uid, name);
                }
            }
        }

        // A shard pod lists them in its manifest.
        if let Some(Ok(manifest)) = ShardManifest::open(Arc::clone(catalog), 0).now_or_never() {
            for listed in manifest.all() {
                if let Ok(shard) = shard_from(Some(&listed)) {
                    let name = format!("{} of the stream {}", shard.id, shard.stream);
                    names.insert(shard.uid, name);
                }
            }
        }
        Self(names)
    }

    pub(crate) fn of(&self, shard: ShardUid) -> String {
        let name = self.0.get(&shard).cloned();
        name.unwrap_or_else(|| format!("the shard {shard}"))
    }
}
