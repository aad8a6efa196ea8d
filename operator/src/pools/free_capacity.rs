//! Tracks how many more replicas of open shards each pool can hold. The autoscaler checks this before it splits shards.
//!
//! Only the net change of a reshard counts: the boundaries that it adds, minus those that it removes.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_domain::catalog::Snapshot;
use parking_lot::Mutex;

use super::occupancy::needed_places;
use crate::streams::PlacementSpec;

#[derive(Debug, Default)]
pub struct FreeCapacity(Mutex<Option<CountedCapacity>>);

/// What a reconcile of the pools has counted, and the streams that it has seen.
#[derive(Debug)]
pub(super) struct CountedCapacity {
    pub(super) free_replicas: BTreeMap<String, u32>,
    pub(super) snapshot: Arc<Snapshot>,
    pub(super) placements: BTreeMap<String, PlacementSpec>,
}

impl FreeCapacity {
    /// Free replicas by pool name, without those that reshards have claimed between the last reconcile and `current`.
    pub fn all(&self, current: &Snapshot) -> BTreeMap<String, u32> {
        let counted = self.0.lock();
        let Some(counted) = counted.as_ref() else {
            return BTreeMap::new();
        };
        let mut free_replicas = counted.free_replicas.clone();
        for (stream, placement) in &counted.placements {
            if let Some(before) = counted.snapshot.stream(stream)
                && let Some(now) = current.stream(stream)
                && let Some(free) = free_replicas.get_mut(&placement.pool)
            {
                let added = needed_places(now).saturating_sub(needed_places(before));
                *free = free.saturating_sub(added.saturating_mul(placement.factor));
            }
        }
        free_replicas
    }

    pub(super) fn set(&self, counted: CountedCapacity) {
        *self.0.lock() = Some(counted);
    }
}
