//! The settings and resources that all shards of a process share. Nothing here refers to a single shard's handle.

use std::sync::{Arc, OnceLock};

use anabranch_process::Clock;
use anabranch_raft::Damage;
use anabranch_store::Store;
use anabranch_store::entry::KeyRing;
use parking_lot::{Mutex, RwLock};

use crate::pod::disk_turns::DiskTurns;
use crate::volume::space::Space;
use crate::{Faults, PodBudget, RetentionRules, ShardLimits, Tier};

pub(crate) struct Shared {
    pub limits: ShardLimits,
    pub clock: Arc<dyn Clock>,
    pub budget: Arc<PodBudget>,
    pub store: Arc<dyn Store>,
    pub disk_turns: DiskTurns,
    pub faults: Arc<Faults>,
    pub retention: RetentionRules,
    /// Empty in a process without a bucket.
    pub tier: OnceLock<Arc<Tier>>,
    /// A move of entries to the bucket holds this lock for reading. A trim that counts entries from the start of a log holds it
    /// for writing, so that the start does not move meanwhile.
    pub offloads: tokio::sync::RwLock<()>,
    /// `None` before the first measurement of the volume.
    pub space: Mutex<Option<Space>>,
    keys: RwLock<Arc<KeyRing>>,
}

impl Shared {
    pub(crate) fn new(
        store: Arc<dyn Store>,
        limits: ShardLimits,
        keys: KeyRing,
        clock: Arc<dyn Clock>,
        damage: &Damage,
    ) -> Self {
        Self {
            limits: limits.clamped(),
            budget: Arc::new(PodBudget::new(&limits)),
            disk_turns: DiskTurns::new(),
            faults: Faults::new(store.clone(), damage),
            retention: RetentionRules::new(clock.clone()),
            store,
            clock,
            space: Mutex::default(),
            tier: OnceLock::new(),
            offloads: tokio::sync::RwLock::default(),
            keys: RwLock::new(Arc::new(keys)),
        }
    }

    /// The keys that decrypt records.
    pub(crate) fn keys(&self) -> Arc<KeyRing> {
        self.keys.read().clone()
    }

    /// Replaces the keys that decrypt records, and ends the faults of the keys that are back.
    pub(crate) fn reload_keys(&self, keys: KeyRing) {
        *self.keys.write() = Arc::new(keys);
        self.faults.end_missing_keys(&self.keys());
    }
}
