//! Gives readers the database, which the commit thread closes and opens again after a shortage.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anabranch_store::StoreError;

use crate::open::Database;

/// How long a read waits for the database to be opened again.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The database, or why it is closed.
type Slot = Result<Arc<Database>, StoreError>;

pub(crate) struct SharedDatabase {
    slot: Mutex<Slot>,
    changed: Condvar,
}

impl SharedDatabase {
    pub(crate) fn new(database: Arc<Database>) -> Self {
        Self {
            slot: Mutex::new(Ok(database)),
            changed: Condvar::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Slot> {
        self.slot.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keep it for one read only: the commit thread waits for all readers before it closes the database.
    pub(crate) fn get(&self) -> Slot {
        let is_reopening = |slot: &mut Slot| slot.as_ref().is_err_and(StoreError::is_retryable);
        let waited = self
            .changed
            .wait_timeout_while(self.lock(), WAIT_MAX, is_reopening);
        let (slot, _) = waited.unwrap_or_else(PoisonError::into_inner);
        slot.clone()
    }

    pub(crate) fn get_now(&self) -> Slot {
        self.lock().clone()
    }

    pub(crate) fn set(&self, slot: Slot) {
        *self.lock() = slot;
        self.changed.notify_all();
    }
}
