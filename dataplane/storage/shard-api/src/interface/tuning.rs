//! Load measurements and settings of the shards that this process serves, for the autoscaler and for manifests.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use anabranch_domain::ShardUid;
use anabranch_domain::load_meter::LoadReport;
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::quota::ShardLimits;

pub trait ShardTuning: Send + Sync {
    /// The recent load of a shard. `None` if it is idle or closed.
    fn report(&self, shard: ShardUid) -> Option<LoadReport>;

    /// Distribution of the shard's load over hash keys. `None` if it had no writes.
    fn sketch(&self, shard: ShardUid) -> Option<LoadSketch>;

    /// Limits of shards without their own limits.
    fn default_limits(&self) -> ShardLimits;

    /// Replaces all limits of individual shards. All other shards get the default limits.
    fn set_limits(&self, limits: HashMap<ShardUid, ShardLimits>);

    /// Sets the shards with asynchronous durability: their appends are acknowledged before they are on stable storage.
    /// All other shards wait for the fsync.
    fn set_async_durability(&self, shards: HashSet<ShardUid>);

    /// Sets how long shards keep the records that the bucket has. All other shards follow the default of the process.
    fn set_local_retention(&self, retentions: HashMap<ShardUid, Duration>);
}
