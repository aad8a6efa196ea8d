//! Holds the throughput limits of each shard.

use std::collections::{HashMap, HashSet};

use anabranch_domain::ShardUid;
use anabranch_domain::quota::ShardLimits;
use parking_lot::Mutex;

#[derive(Debug)]
pub struct Throttles {
    limits: ShardLimits,
    /// Limits of shards that are not in `overrides`.
    fallback: ShardLimits,
    /// Limits of individual shards.
    overrides: Mutex<HashMap<ShardUid, ShardLimits>>,
}

impl Throttles {
    /// Applies `limits` to every shard without its own.
    pub fn new(limits: ShardLimits) -> Self {
        Self {
            limits,
            fallback: limits,
            overrides: Mutex::default(),
        }
    }

    /// Like [`Self::new`], but throttles no shard before its limits are set. Clients of a stream with higher limits than
    /// AWS's are therefore not throttled while a new pod waits for the catalog or the API server is down.
    pub fn unlimited_until_configured(limits: ShardLimits) -> Self {
        Self {
            fallback: ShardLimits::unlimited(),
            ..Self::new(limits)
        }
    }

    /// Limits of shards without their own.
    pub(crate) const fn limits(&self) -> &ShardLimits {
        &self.limits
    }

    /// The limits of one shard.
    pub(crate) fn limits_of(&self, shard: ShardUid) -> ShardLimits {
        let overrides = self.overrides.lock();
        overrides.get(&shard).copied().unwrap_or(self.fallback)
    }

    /// Replaces the limits of individual shards. Returns the shards whose limits have changed.
    pub(crate) fn replace(&self, overrides: HashMap<ShardUid, ShardLimits>) -> HashSet<ShardUid> {
        let mut known = self.overrides.lock();
        let either = known.keys().chain(overrides.keys());
        let changed = either
            .filter(|shard| known.get(*shard) != overrides.get(*shard))
            .copied()
            .collect();
        *known = overrides;
        changed
    }
}
