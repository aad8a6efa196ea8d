//! The memory budget for request bodies.
//!
//! The whole gateway has one budget. A body takes its bytes from the budget *before* it is read: all at once if it has
//! a `Content-Length`, else piece by piece. Dropping the permit returns the bytes. Invariant: the admitted bodies never
//! exceed the budget.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes per semaphore permit. A semaphore counts permits in 32 bits.
const UNIT_BYTES: usize = 1024;

/// How long a request waits for the budget before it is refused. Shorter than the timeout of every SDK.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Small requests other than puts have memory of their own, so that reads and the status go on while puts fill the budget.
const SMALL_BODY_BYTES_MAX: usize = 16 << 10;
const SMALL_BODIES_BYTES: usize = 4 << 20;

/// The budget for all request bodies.
#[derive(Debug, Clone)]
pub struct BodyBudget {
    units: Arc<Semaphore>,
    small_units: Arc<Semaphore>,
}

/// A part of the budget. Dropping it returns the bytes.
#[derive(Debug)]
#[must_use = "dropping the permit returns its bytes to the budget"]
pub struct BodyPermit {
    permit: OwnedSemaphorePermit,
}

/// The budget is used up. The client should retry later.
#[derive(Debug, thiserror::Error)]
#[error("the memory budget for request bodies had no room within {WAIT_MAX:?}")]
pub struct BudgetExhausted;

impl BodyBudget {
    pub fn new(bytes: usize) -> Self {
        let units = (bytes / UNIT_BYTES).clamp(1, Semaphore::MAX_PERMITS);
        Self {
            units: Arc::new(Semaphore::new(units)),
            small_units: Arc::new(Semaphore::new(SMALL_BODIES_BYTES / UNIT_BYTES)),
        }
    }

    /// The budget for a request that is no put, and has this `Content-Length`.
    pub(super) fn of_other(&self, length: Option<u64>) -> Self {
        let mut budget = self.clone();
        if length.is_some_and(|bytes| bytes <= SMALL_BODY_BYTES_MAX as u64) {
            budget.units = Arc::clone(&self.small_units);
        }
        budget
    }

    /// Also true while a request waits, because it is given the bytes that are free.
    pub(super) fn is_used_up(&self) -> bool {
        self.units.available_permits() == 0
    }

    /// Takes `bytes` from the budget. Waits at most five seconds.
    pub async fn admit(&self, bytes: usize) -> Result<BodyPermit, BudgetExhausted> {
        let units = u32::try_from(bytes.div_ceil(UNIT_BYTES)).map_err(|_| BudgetExhausted)?;
        let acquired = Arc::clone(&self.units).acquire_many_owned(units);
        match tokio::time::timeout(WAIT_MAX, acquired).await {
            Ok(Ok(permit)) => Ok(BodyPermit { permit }),
            Ok(Err(_)) | Err(_) => Err(BudgetExhausted),
        }
    }
}

impl BodyPermit {
    /// Adds the bytes of `more` to this permit.
    pub fn merge(&mut self, more: Self) {
        self.permit.merge(more.permit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_dropped_permit_returns_its_bytes() {
        let budget = BodyBudget::new(4096);
        let held = budget.admit(4000).await.expect("fits");
        assert!(budget.admit(1).await.is_err());
        drop(held);
        let _all = budget.admit(4096).await.expect("fits again");
    }

    #[tokio::test(start_paused = true)]
    async fn puts_leave_room_for_small_requests() {
        let budget = BodyBudget::new(1 << 20);
        let _all = budget.admit(1 << 20).await.expect("fits");
        assert!(budget.of_other(Some(500)).admit(500).await.is_ok());
        assert!(budget.of_other(None).admit(500).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn an_empty_body_needs_no_budget() {
        let budget = BodyBudget::new(1024);
        let _all = budget.admit(1024).await.expect("fits");
        assert!(budget.admit(0).await.is_ok());
    }
}
