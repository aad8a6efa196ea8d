//! Gives readers the database, which the commit thread closes and opens again after a shortage.

use std::sync::Arc;
use std::time::Duration;

use anabranch_store::StoreError;
use parking_lot::{Condvar, Mutex};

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

    /// Waits while the database is being opened again. Keep the result for one read only:
    /// the commit thread waits for all readers before it closes the database.
    pub(crate) fn get(&self) -> Slot {
        let is_reopening = |slot: &mut Slot| slot.as_ref().is_err_and(StoreError::is_retryable);
        let mut slot = self.slot.lock();
        self.changed
            .wait_while_for(&mut slot, is_reopening, WAIT_MAX);
        slot.clone()
    }

    pub(crate) fn get_now(&self) -> Slot {
        self.slot.lock().clone()
    }

    pub(crate) fn set(&self, slot: Slot) {
        *self.slot.lock() = slot;
        self.changed.notify_all();
    }
}
