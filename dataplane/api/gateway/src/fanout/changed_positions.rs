//! Collects the positions of enhanced fan-out consumers until [`super::store_positions`] stores them.

use std::collections::HashMap;

use anabranch_consumers::Lease;
use parking_lot::Mutex;

/// The positions that changed since they were stored.
#[derive(Debug, Default)]
pub(crate) struct ChangedPositions(Mutex<HashMap<PositionKey, Lease>>);

/// A consumer in one shard.
#[derive(Debug, PartialEq, Eq, Hash)]
struct PositionKey {
    consumer: String,
    lease_key: String,
}

impl PositionKey {
    fn of(position: &Lease) -> Self {
        Self {
            consumer: position.application.clone(),
            lease_key: position.key.clone(),
        }
    }
}

impl ChangedPositions {
    pub(crate) fn set(&self, position: Lease) {
        let key = PositionKey::of(&position);
        self.0.lock().insert(key, position);
    }

    pub(super) fn take(&self) -> Vec<Lease> {
        std::mem::take(&mut *self.0.lock()).into_values().collect()
    }

    /// Keeps positions that could not be stored, unless there are newer ones.
    pub(super) fn put_back(&self, positions: Vec<Lease>) {
        let mut changed = self.0.lock();
        for position in positions {
            changed
                .entry(PositionKey::of(&position))
                .or_insert(position);
        }
    }
}
