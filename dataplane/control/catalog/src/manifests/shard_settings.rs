//! Applies the shard limits, the durability and the local retention of manifests to all shards of their streams.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_crds::data_stream::{Durability, ShardLimits};
use anabranch_domain::ShardUid;
use anabranch_shard_api::ShardTuning;

use super::origin::FileObjects;
use super::settings::StreamSettings;
use crate::Catalog;
use crate::shard_limits::effective_limits;

/// The settings of individual shards, for a single server or a shard pod.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ShardSettings {
    limits: HashMap<ShardUid, ShardLimits>,
    async_durability: HashSet<ShardUid>,
    local_retentions: HashMap<ShardUid, Duration>,
}

impl ShardSettings {
    /// Adds the shards of one stream.
    pub fn add(&mut self, settings: &StreamSettings, shards: impl Iterator<Item = ShardUid>) {
        let StreamSettings {
            autoscaling: _,
            is_autoscaling_paused: _,
            is_retained: _,
            size_limit: _,
            format: _,
            shard_limits,
            durability,
            local_retention_secs,
        } = *settings;
        for shard in shards {
            // Default limits are listed too, because a shard pod does not throttle a shard until it knows them.
            self.limits.insert(shard, shard_limits);
            if durability == Durability::Memory {
                self.async_durability.insert(shard);
            }
            if let Some(retention) = local_retention_secs.map(Duration::from_secs) {
                self.local_retentions.insert(shard, retention);
            }
        }
    }

    /// Replaces the settings of all shards of a process.
    pub fn apply(self, shards: &dyn ShardTuning) {
        let Self {
            limits,
            async_durability,
            local_retentions,
        } = self;
        let effective = |(shard, own)| (shard, effective_limits(own, shards.default_limits()));
        shards.set_limits(limits.into_iter().map(effective).collect());
        shards.set_async_durability(async_durability);
        shards.set_local_retention(local_retentions);
    }
}

/// Applies the settings of a single server after each change of the catalog, because reshards create shards. Returns when the
/// catalog is dropped.
pub async fn apply_shard_settings(
    catalog: Arc<dyn Catalog>,
    shards: Arc<dyn ShardTuning>,
    files: Arc<FileObjects>,
) {
    let mut versions = catalog.subscribe();
    let mut was_tuned = false;
    loop {
        let mut settings = ShardSettings::default();
        for stream in catalog.snapshot().streams.values() {
            let own = StreamSettings {
                autoscaling: None,
                is_retained: false,
                size_limit: None,
                format: None,
                ..files.settings(stream)
            };
            if own != StreamSettings::default() {
                settings.add(&own, stream.shards.values().map(|shard| shard.uid));
            }
        }
        // Applying visits every shard, and most servers have no such settings.
        let has_settings = settings != ShardSettings::default();
        if has_settings || was_tuned {
            settings.apply(&*shards);
        }
        was_tuned = has_settings;
        if versions.changed().await.is_err() {
            return;
        }
    }
}
