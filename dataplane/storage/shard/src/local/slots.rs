//! One slot for each shard that this process has served: its read limiter and its counters. Archived shards have one too.
//!
//! The parts of a slot are created at their first use. Invariant: deleting a shard removes its slot.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use anabranch_domain::throttle::ReadThrottle;
use anabranch_domain::{ShardUid, Timestamp};
use anabranch_shard_api::{OwnedShardRef, ShardRef};
use parking_lot::{Mutex, RwLock};

use crate::local::throttles::Throttles;
use crate::metrics::{ShardCounters, ShardMetrics};

#[derive(Default)]
pub(crate) struct Slots(RwLock<HashMap<ShardUid, Arc<Slot>>>);

pub(crate) struct Slot {
    pub(crate) shard: OwnedShardRef,
    counters: OnceLock<Arc<ShardCounters>>,
    /// Shared by all callers of `GetRecords`.
    reads: Mutex<Option<ReadThrottle>>,
}

impl Slots {
    pub(crate) fn get(&self, shard: ShardUid) -> Option<Arc<Slot>> {
        self.0.read().get(&shard).cloned()
    }

    pub(crate) fn get_each(
        &self,
        shards: impl Iterator<Item = ShardUid>,
    ) -> Vec<Option<Arc<Slot>>> {
        let slots = self.0.read();
        shards.map(|shard| slots.get(&shard).cloned()).collect()
    }

    /// Creates the slot if it is missing.
    pub(crate) fn of(&self, shard: ShardRef<'_>) -> Arc<Slot> {
        self.get(shard.uid).unwrap_or_else(|| {
            let mut slots = self.0.write();
            let slot = slots.entry(shard.uid).or_insert_with(|| {
                Arc::new(Slot {
                    shard: shard.owned(),
                    counters: OnceLock::new(),
                    reads: Mutex::default(),
                })
            });
            Arc::clone(slot)
        })
    }

    /// Returns a copy, so that a new shard does not wait for a round over all slots.
    pub(crate) fn all(&self) -> Vec<Arc<Slot>> {
        self.0.read().values().cloned().collect()
    }

    pub(crate) fn remove(&self, deleted: &HashSet<ShardUid>) {
        let mut slots = self.0.write();
        for shard in deleted {
            slots.remove(shard);
        }
    }
}

impl Slot {
    pub(crate) fn counters(&self, metrics: &ShardMetrics) -> &Arc<ShardCounters> {
        let OwnedShardRef {
            uid, stream, id, ..
        } = &self.shard;
        self.counters.get_or_init(|| metrics.of(*uid, stream, *id))
    }

    /// `None` if nothing was counted.
    pub(crate) fn used_counters(&self) -> Option<&ShardCounters> {
        self.counters.get().map(Arc::as_ref)
    }

    pub(crate) fn limit_read<T>(
        &self,
        throttles: &Throttles,
        now: Timestamp,
        change: impl FnOnce(&mut ReadThrottle) -> T,
    ) -> T {
        let full = || ReadThrottle::new(&throttles.limits_of(self.shard.uid), now);
        change(self.reads.lock().get_or_insert_with(full))
    }

    /// The next read starts with the current limits, and with full buckets.
    pub(crate) fn reset_read_limiter(&self) {
        *self.reads.lock() = None;
    }
}
