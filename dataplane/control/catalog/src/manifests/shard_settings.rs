//! Applies the shard limits, the durability and the local retention of manifests to all shards of their streams.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use anabranch_crds::DesiredStream;
use anabranch_crds::data_stream::{Durability, ShardLimits as RequestedLimits};
use anabranch_shard_api::ShardTuning;

use crate::Catalog;
use crate::shard_limits::effective_limits;

/// Applies the settings after each change of the catalog, because reshards create shards. Returns when the catalog is
/// dropped.
pub async fn apply_shard_settings(
    catalog: Arc<dyn Catalog>,
    shards: Arc<dyn ShardTuning>,
    desired_streams: Vec<DesiredStream>,
) {
    let mut versions = catalog.subscribe();
    loop {
        let snapshot = catalog.snapshot();
        let existing = desired_streams
            .iter()
            .filter_map(|desired| Some((desired, snapshot.stream(&desired.stream_name)?)));
        let mut limits = HashMap::new();
        let mut async_durability = HashSet::new();
        let mut local_retentions = HashMap::new();
        for (desired, stream) in existing {
            let uids = || stream.shards.values().map(|shard| shard.uid);
            if desired.shard_limits != RequestedLimits::default() {
                let own = effective_limits(desired.shard_limits, shards.default_limits());
                limits.extend(uids().map(|shard| (shard, own)));
            }
            if let Some(retention) = desired.local_retention {
                local_retentions.extend(uids().map(|shard| (shard, retention)));
            }
            if desired.durability == Durability::Memory {
                async_durability.extend(uids());
            }
        }
        shards.set_limits(limits);
        shards.set_async_durability(async_durability);
        shards.set_local_retention(local_retentions);
        if versions.changed().await.is_err() {
            return;
        }
    }
}
