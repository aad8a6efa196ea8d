//! Applies the shard limits, the durability and the local retention of manifests to all shards of their streams.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use anabranch_crds::data_stream::{Durability, ShardLimits as RequestedLimits};
use anabranch_shard_api::ShardTuning;

use super::origin::FileObjects;
use crate::Catalog;
use crate::shard_limits::effective_limits;

/// Applies the settings after each change of the catalog, because reshards create shards. Returns when the catalog is
/// dropped.
pub async fn apply_shard_settings(
    catalog: Arc<dyn Catalog>,
    shards: Arc<dyn ShardTuning>,
    files: Arc<FileObjects>,
) {
    let mut versions = catalog.subscribe();
    let mut was_tuned = false;
    loop {
        let snapshot = catalog.snapshot();
        let mut limits = HashMap::new();
        let mut async_durability = HashSet::new();
        let mut local_retentions = HashMap::new();
        for stream in snapshot.streams.values() {
            let desired = files.settings(stream);
            let uids = || stream.shards.values().map(|shard| shard.uid);
            if desired.shard_limits != RequestedLimits::default() {
                let own = effective_limits(desired.shard_limits, shards.default_limits());
                limits.extend(uids().map(|shard| (shard, own)));
            }
            if let Some(retention) = desired.local_retention() {
                local_retentions.extend(uids().map(|shard| (shard, retention)));
            }
            if desired.durability == Durability::Memory {
                async_durability.extend(uids());
            }
        }
        // The calls visit every shard, and most servers have no such settings.
        let has_settings =
            !(limits.is_empty() && async_durability.is_empty() && local_retentions.is_empty());
        if has_settings || was_tuned {
            shards.set_limits(limits);
            shards.set_async_durability(async_durability);
            shards.set_local_retention(local_retentions);
        }
        was_tuned = has_settings;
        if versions.changed().await.is_err() {
            return;
        }
    }
}
