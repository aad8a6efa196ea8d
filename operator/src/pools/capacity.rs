//! What the pools and those who reshard their streams tell each other.
//!
//! The pools count the free slots of the pods that have run. The autoscaler splits only as far as those reach, and asks
//! for the rest. Any other reshard waits before its first step until its result fits, so it can still be withdrawn.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::{ShardUid, StreamUid};
use parking_lot::Mutex;

use super::occupancy::{awaited_slots, taken_slots};
use super::placement::Room;
use crate::streams::PlacementSpec;

#[derive(Debug, Default)]
pub struct Capacity {
    counted: Mutex<Option<CountedCapacity>>,
    demands: Mutex<HashMap<StreamUid, Demand>>,
}

/// What the autoscaler says about one of its streams.
#[derive(Debug, Clone, Copy, Default)]
pub struct Demand {
    /// The open shards that the stream would have if its pool had the slots. 0 if it lacks none.
    pub shards: u32,
    /// Whether the autoscaler replaces shards when the pool asks for that.
    pub renews_shards: bool,
}

/// What a reconcile of the pools has counted, and the streams that it has seen.
#[derive(Debug)]
pub(super) struct CountedCapacity {
    pub(super) pools: BTreeMap<String, PoolCapacity>,
    pub(super) renewals: HashSet<ShardUid>,
    pub(super) snapshot: Arc<Snapshot>,
    pub(super) placements: BTreeMap<String, PlacementSpec>,
}

#[derive(Debug, Clone)]
pub struct PoolCapacity {
    pub free_slots: Room,
    /// Why the pool has no more slots, and what helps.
    pub limit: String,
}

/// The capacity of all pools at one time.
#[derive(Debug, Default)]
pub struct FreeCapacity {
    /// By name.
    pub pools: BTreeMap<String, PoolCapacity>,
    /// The streams whose next reshard has got its slots.
    admitted: HashSet<StreamUid>,
    /// The streams whose pool was counted, and has too few slots for their next reshard.
    lacking: HashSet<StreamUid>,
}

impl FreeCapacity {
    /// Whether the reshard of `stream` waits for slots.
    pub fn holds_back(&self, stream: &Stream) -> bool {
        awaited_slots(stream) > 0 && !self.admitted.contains(&stream.uid)
    }

    /// Like [`Self::holds_back`], but false while the pool has not been counted.
    pub fn lacks_slots_for(&self, stream: &Stream) -> bool {
        self.lacking.contains(&stream.uid)
    }

    /// Takes the slots for `shards` more shards.
    pub fn take(&mut self, placement: &PlacementSpec, shards: u32) {
        if let Some(pool) = self.pools.get_mut(&placement.pool) {
            let taken = Room::for_shards(shards, placement.factor);
            pool.free_slots = pool.free_slots.minus(taken);
        }
    }

    /// How many more shards fit. None do in a pool that has not been counted.
    pub fn shards(&self, placement: &PlacementSpec) -> u32 {
        let pool = self.pools.get(&placement.pool);
        pool.map_or(0, |pool| pool.free_slots.shards(placement.factor))
    }

    /// Why no more shards fit the pool `name`.
    pub fn limit(&self, name: &str) -> String {
        match self.pools.get(name) {
            Some(pool) => format!(
                "the pods of the pool are full. ShardPool {name}: {}",
                pool.limit
            ),
            None => format!("the operator has not seen ShardPool {name}"),
        }
    }
}

impl Capacity {
    /// The last count, without the slots that reshards have taken between that count and `current`. Waiting reshards
    /// get their slots by age, and one that does not fit takes none.
    pub fn free(&self, current: &Snapshot) -> FreeCapacity {
        let mut free = FreeCapacity::default();
        let counted = self.counted.lock();
        let Some(counted) = counted.as_ref() else {
            return free;
        };
        free.pools.clone_from(&counted.pools);

        let mut resharding = Vec::new();
        for (name, placement) in &counted.placements {
            let Some(stream) = current.stream(name) else {
                continue;
            };
            let before = counted.snapshot.stream(name);
            let before = before.map_or(0, |before| taken_slots(before));
            free.take(placement, taken_slots(stream).saturating_sub(before));
            if let Some(reshard) = stream.running_reshard() {
                resharding.push((reshard.created, stream, placement));
            }
        }
        resharding.sort_by_key(|(created, ..)| *created);
        for (_, stream, placement) in resharding {
            let awaited = awaited_slots(stream);
            if awaited <= free.shards(placement) {
                free.take(placement, awaited);
                free.admitted.insert(stream.uid);
            } else if free.pools.contains_key(&placement.pool) {
                free.lacking.insert(stream.uid);
            }
        }
        free
    }

    /// The shards of `stream` that its pool wants to have replaced. A reshard since the count outdates that wish.
    pub fn renewals(&self, stream: &Stream) -> HashSet<ShardUid> {
        let counted = self.counted.lock();
        let Some(counted) = counted.as_ref().filter(|it| !it.renewals.is_empty()) else {
            return HashSet::new();
        };
        let seen = counted.snapshot.streams.get(&stream.name);
        let is_current =
            seen.is_some_and(|seen| seen.epoch == stream.epoch && seen.running_reshard().is_none());
        let uids = stream.shards.values().map(|shard| shard.uid);
        uids.filter(|uid| is_current && counted.renewals.contains(uid))
            .collect()
    }

    pub fn set_demands(&self, demands: HashMap<StreamUid, Demand>) {
        *self.demands.lock() = demands;
    }

    pub(super) fn demand(&self, stream: StreamUid) -> Demand {
        let demands = self.demands.lock();
        demands.get(&stream).copied().unwrap_or_default()
    }

    pub(super) fn set_counted(&self, counted: CountedCapacity) {
        *self.counted.lock() = Some(counted);
    }
}
