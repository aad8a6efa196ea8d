//! How many more replicas of open shards each pool can hold. The autoscaler reads it before it splits shards.
//!
//! Only the net change of a reshard counts: the boundaries that it adds, minus those that it removes.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// Free replicas by pool name.
#[derive(Debug, Default)]
pub struct FreeCapacity(Mutex<BTreeMap<String, u32>>);

impl FreeCapacity {
    pub fn all(&self) -> BTreeMap<String, u32> {
        let replicas_by_pool = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        replicas_by_pool.clone()
    }

    pub(super) fn set(&self, replicas: BTreeMap<String, u32>) {
        let mut replicas_by_pool = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *replicas_by_pool = replicas;
    }
}
