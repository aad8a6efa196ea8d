//! Implements [`ShardTuning`] for the shards of this process.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use anabranch_domain::ShardUid;
use anabranch_domain::load_meter::LoadReport;
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::quota::ShardLimits;
use anabranch_shard_api::ShardTuning;

use super::ServedShards;
use crate::Tiering;

impl ShardTuning for ServedShards {
    fn report(&self, shard: ShardUid) -> Option<LoadReport> {
        self.report_of(shard)
    }

    fn sketch(&self, shard: ShardUid) -> Option<LoadSketch> {
        self.sketch_of(shard)
    }

    fn default_limits(&self) -> ShardLimits {
        *self.throttles.limits()
    }

    fn set_limits(&self, limits: HashMap<ShardUid, ShardLimits>) {
        let now = self.clock.now();
        let changed = self.throttles.replace(limits).into_iter();
        for slot in self.slots.get_each(changed).into_iter().flatten() {
            slot.reset_read_limiter();
            let uid = slot.shard.uid;
            self.with_intake(uid, |it| it.set_limits(self.throttles.limits_of(uid), now));
        }
    }

    fn set_async_durability(&self, shards: HashSet<ShardUid>) {
        self.registry.set_async_durability(shards);
    }

    fn set_local_retention(&self, retentions: HashMap<ShardUid, Duration>) {
        Tiering::of(&self.registry).set_local_retentions(retentions);
    }
}
