//! One slot for each shard that this process has served: its handle, rate limiters, load measurements and counters.
//!
//! A put finds the slots of all its shards under one read lock, and then locks only each slot. The parts of a slot are
//! created at their first use. Invariant: deleting a shard removes its slot.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockReadGuard, Weak};

use anabranch_domain::load_meter::LoadReport;
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::quota::ShardLimits;
use anabranch_domain::{ShardUid, Timestamp};
use anabranch_shard_api::{OwnedShardRef, ShardRef};

use crate::load_meters::Meter;
use crate::load_sketches::SampledSketch;
use crate::metrics::{ShardCounters, ShardMetrics};
use crate::throttles::{ShardRateLimiters, Throttles};
use crate::{ShardHandle, ShardRegistry};

#[derive(Default)]
pub(crate) struct Slots(RwLock<HashMap<ShardUid, Arc<Slot>>>);

pub(crate) struct Slot {
    pub(crate) shard: OwnedShardRef,
    counters: OnceLock<Arc<ShardCounters>>,
    state: Mutex<SlotState>,
}

#[derive(Default)]
pub(crate) struct SlotState {
    /// Weak, because the registry decides how long a handle lives.
    handle: Weak<ShardHandle>,
    limiters: Option<ShardRateLimiters>,
    /// Exists only for a short time after the last traffic.
    meter: Option<Box<Meter>>,
    pub(crate) sketch: Option<Box<SampledSketch>>,
}

impl Slots {
    pub(crate) fn get(&self, shard: ShardUid) -> Option<Arc<Slot>> {
        self.read().get(&shard).cloned()
    }

    pub(crate) fn get_each(
        &self,
        shards: impl Iterator<Item = ShardUid>,
    ) -> Vec<Option<Arc<Slot>>> {
        let slots = self.read();
        shards.map(|shard| slots.get(&shard).cloned()).collect()
    }

    /// Creates the slot if it is missing.
    pub(crate) fn of(&self, shard: ShardRef<'_>) -> Arc<Slot> {
        self.get(shard.uid).unwrap_or_else(|| {
            let mut slots = self.0.write().unwrap_or_else(PoisonError::into_inner);
            let slot = slots.entry(shard.uid).or_insert_with(|| {
                Arc::new(Slot {
                    shard: shard.owned(),
                    counters: OnceLock::new(),
                    state: Mutex::default(),
                })
            });
            Arc::clone(slot)
        })
    }

    /// A copy, so that a new shard does not wait for a round over all slots.
    pub(crate) fn all(&self) -> Vec<Arc<Slot>> {
        self.read().values().cloned().collect()
    }

    pub(crate) fn remove(&self, deleted: &HashSet<ShardUid>) {
        let mut slots = self.0.write().unwrap_or_else(PoisonError::into_inner);
        for shard in deleted {
            slots.remove(shard);
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, HashMap<ShardUid, Arc<Slot>>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Slot {
    /// Never held across an `await`. A poisoned lock is safe to use: a partly updated limiter, meter or sketch is still valid.
    pub(crate) fn lock(&self) -> MutexGuard<'_, SlotState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The registry marks a handle as destroyed before it replaces it.
    pub(crate) fn handle(&self, registry: &ShardRegistry) -> Arc<ShardHandle> {
        let known = self.lock().handle.upgrade();
        known
            .filter(|it| !it.journal().is_destroyed())
            .unwrap_or_else(|| {
                let handle = registry.shard(self.shard.uid, self.shard.initial_state);
                self.lock().handle = Arc::downgrade(&handle);
                handle
            })
    }

    pub(crate) fn counters(&self, metrics: &ShardMetrics) -> &ShardCounters {
        let OwnedShardRef {
            uid, stream, id, ..
        } = &self.shard;
        self.counters.get_or_init(|| metrics.of(*uid, stream, *id))
    }

    /// `None` if nothing was counted.
    pub(crate) fn used_counters(&self) -> Option<&ShardCounters> {
        self.counters.get().map(Arc::as_ref)
    }

    /// `None` if the shard is idle.
    pub(crate) fn report(&self, now: Timestamp) -> Option<LoadReport> {
        self.lock().meter.as_ref()?.report(now)
    }

    /// `None` if the shard had no writes.
    pub(crate) fn sketch(&self) -> Option<LoadSketch> {
        Some(self.lock().sketch.as_ref()?.sketch().clone())
    }

    pub(crate) fn free_idle_meter(&self, now: Timestamp) {
        self.lock().meter.take_if(|meter| meter.is_idle(now));
    }

    /// The next request starts with the current limits, and with full buckets.
    pub(crate) fn reset_limiters(&self) {
        self.lock().limiters = None;
    }
}

impl SlotState {
    pub(crate) fn limiters(
        &mut self,
        throttles: &Throttles,
        shard: ShardUid,
        now: Timestamp,
    ) -> &mut ShardRateLimiters {
        self.limiters
            .get_or_insert_with(|| ShardRateLimiters::new(throttles.limits_of(shard), now))
    }

    /// A shard whose limits have changed starts with an empty meter.
    pub(crate) fn meter(&mut self, limits: &ShardLimits) -> &mut Meter {
        self.meter.take_if(|meter| meter.limits() != limits);
        self.meter
            .get_or_insert_with(|| Box::new(Meter::new(*limits)))
    }
}
