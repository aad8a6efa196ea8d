//! Per-shard rate limiters with AWS's limits, in the process that serves the shard.
//!
//! Owns the token buckets of all shards used since the process started. The arithmetic is in
//! `anabranch_domain::throttle`. A restart fills all buckets, as AWS's own failover does. Invariant: at most one entry
//! for each shard in the catalog. Deleting a shard removes its entry.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_domain::quota::ShardLimits;
use anabranch_domain::throttle::{ReadThrottle, WriteThrottle};
use anabranch_domain::{ShardUid, Timestamp};

#[derive(Debug)]
pub struct Throttles {
    limits: ShardLimits,
    /// Limits of shards that are not in `overrides`.
    fallback: ShardLimits,
    /// Limits of individual shards.
    overrides: Mutex<HashMap<ShardUid, ShardLimits>>,
    by_shard: Mutex<HashMap<ShardUid, Arc<Mutex<ShardRateLimiters>>>>,
}

#[derive(Debug)]
pub struct ShardRateLimiters {
    pub limits: ShardLimits,
    pub write: WriteThrottle,
    /// Shared by all callers of `GetRecords`.
    pub read: ReadThrottle,
}

/// The rate limiters of one shard, shared by its requests.
#[derive(Debug, Clone)]
pub struct ShardThrottle(Arc<Mutex<ShardRateLimiters>>);

impl Throttles {
    /// Applies `limits` to every shard without its own.
    pub fn new(limits: ShardLimits) -> Self {
        Self {
            limits,
            fallback: limits,
            overrides: Mutex::default(),
            by_shard: Mutex::default(),
        }
    }

    /// Like [`Self::new`], but throttles no shard before [`Self::set_limits`] configures it. Clients of a stream with
    /// higher limits than AWS's are therefore not throttled while a new pod waits for the catalog or the API server is
    /// down.
    pub fn unlimited_until_configured(limits: ShardLimits) -> Self {
        Self {
            fallback: ShardLimits::unlimited(),
            ..Self::new(limits)
        }
    }

    /// Returns the rate limiters of a shard. They start with full buckets at its first use.
    pub fn of(&self, shard: ShardUid, now: Timestamp) -> ShardThrottle {
        let mut by_shard = lock(&self.by_shard);
        let limiters = by_shard.entry(shard).or_insert_with(|| {
            let overrides = lock(&self.overrides).get(&shard).copied();
            let limits = overrides.unwrap_or(self.fallback);
            Arc::new(Mutex::new(ShardRateLimiters {
                limits,
                write: WriteThrottle::new(&limits, now),
                read: ReadThrottle::new(&limits, now),
            }))
        });
        ShardThrottle(Arc::clone(limiters))
    }

    /// Limits of shards without their own.
    pub const fn limits(&self) -> ShardLimits {
        self.limits
    }

    /// The limits of one shard.
    pub fn limits_of(&self, shard: ShardUid) -> ShardLimits {
        let overrides = lock(&self.overrides).get(&shard).copied();
        overrides.unwrap_or(self.fallback)
    }

    /// Replaces the limits of individual shards. A shard whose limits changed starts with full buckets.
    pub fn set_limits(&self, overrides: HashMap<ShardUid, ShardLimits>) {
        let changed = {
            let mut known = lock(&self.overrides);
            let either = known.keys().chain(overrides.keys());
            let changed = either.filter(|shard| known.get(*shard) != overrides.get(*shard));
            let changed = changed.copied().collect();
            *known = overrides;
            changed
        };
        self.remove_deleted(&changed);
    }

    pub fn uids(&self) -> Vec<ShardUid> {
        lock(&self.by_shard).keys().copied().collect()
    }

    /// Removes the rate limiters of deleted shards.
    pub fn remove_deleted(&self, deleted: &HashSet<ShardUid>) {
        let mut by_shard = lock(&self.by_shard);
        for shard in deleted {
            by_shard.remove(shard);
        }
    }
}

impl ShardThrottle {
    /// Locks the rate limiters for one decision. Never held across an `await`.
    pub fn lock(&self) -> MutexGuard<'_, ShardRateLimiters> {
        lock(&self.0)
    }
}

/// A poisoned lock is safe to use: a panic cannot leave a rate limiter in an invalid state.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_keeps_its_own_limits_until_they_change() {
        let shared = ShardLimits {
            write_records_per_sec: Some(1),
            ..anabranch_domain::quota::Limits::unlimited().shard
        };
        let throttles = Throttles::new(shared);
        let (one, two) = (ShardUid::from_bits(1), ShardUid::from_bits(2));
        let now = Timestamp::from_secs(1_000);
        let taken = |shard| {
            let limiters = throttles.of(shard, now);
            let mut limiters = limiters.lock();
            (0..10)
                .filter(|_| limiters.write.take(now, 1).is_ok())
                .count()
        };
        let limited_to = |records| {
            let limits = ShardLimits {
                write_records_per_sec: Some(records),
                ..shared
            };
            HashMap::from([(one, limits)])
        };
        throttles.set_limits(limited_to(3));
        assert_eq!((taken(one), taken(two)), (3, 1));
        throttles.set_limits(limited_to(3));
        assert_eq!((taken(one), taken(two)), (0, 0), "nothing changed");
        throttles.set_limits(limited_to(5));
        assert_eq!((taken(one), taken(two)), (5, 0));
        throttles.set_limits(HashMap::new());
        assert_eq!(taken(one), 1);
    }

    #[test]
    fn an_unconfigured_shard_is_not_throttled() {
        let throttles = Throttles::unlimited_until_configured(ShardLimits::aws());
        let shard = ShardUid::from_bits(1);
        let now = Timestamp::from_secs(1_000);
        let taken = || {
            let limiters = throttles.of(shard, now);
            let mut limiters = limiters.lock();
            (0..10)
                .filter(|_| limiters.read.admit_call(now).is_ok())
                .count()
        };
        assert_eq!(taken(), 10);
        throttles.set_limits(HashMap::from([(shard, throttles.limits())]));
        assert_eq!(taken(), 5);
    }
}
