//! Tracks how many more replicas of open shards each pool can hold. The autoscaler checks this before it splits shards.
//!
//! Only the net change of a reshard counts: the boundaries that it adds, minus those that it removes.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// Free replicas by pool name.
#[derive(Debug, Default)]
pub struct FreeCapacity(Mutex<BTreeMap<String, u32>>);

impl FreeCapacity {
    pub fn all(&self) -> BTreeMap<String, u32> {
        self.0.lock().clone()
    }

    pub(super) fn set(&self, replicas: BTreeMap<String, u32>) {
        *self.0.lock() = replicas;
    }
}
