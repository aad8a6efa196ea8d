//! The shard limits, the durability and the local retention of all streams, from their specs.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use anabranch_catalog::effective_limits;
use anabranch_crds::data_stream::Durability;
use anabranch_crds::quantity;
use anabranch_domain::ShardUid;
use anabranch_domain::quota::ShardLimits;

use crate::catalog::KubernetesCatalog;

impl KubernetesCatalog {
    /// The limits of all shards. `default` replaces limits that the spec does not change from AWS's value.
    pub fn shard_limits(&self, default: ShardLimits) -> HashMap<ShardUid, ShardLimits> {
        let view = self.shared.view();
        let mut limits = HashMap::new();
        for (name, stream) in &view.objects.streams {
            let own = effective_limits(stream.spec.shard_limits, default);
            let uids = view.objects.shards_of(name).filter_map(uid_of);
            limits.extend(uids.map(|uid| (uid, own)));
        }
        limits
    }

    /// The shards of streams with `durability: Memory`. Their puts succeed before the records are on disk.
    pub fn shards_with_async_durability(&self) -> HashSet<ShardUid> {
        let view = self.shared.view();
        view.objects
            .streams
            .iter()
            .filter(|(_, stream)| stream.spec.durability == Durability::Memory)
            .flat_map(|(name, _)| view.objects.shards_of(name))
            .filter_map(uid_of)
            .collect()
    }

    /// The shards of streams with `localRetention`.
    pub fn local_retentions(&self) -> HashMap<ShardUid, Duration> {
        let view = self.shared.view();
        let mut retentions = HashMap::new();
        for (name, stream) in &view.objects.streams {
            let text = stream.spec.local_retention.as_deref();
            if let Some(retention) = text.and_then(quantity::duration) {
                let uids = view.objects.shards_of(name).filter_map(uid_of);
                retentions.extend(uids.map(|uid| (uid, retention)));
            }
        }
        retentions
    }
}

fn uid_of(shard: &anabranch_crds::Shard) -> Option<ShardUid> {
    shard.spec.uid.parse().ok()
}
