//! Knows whether the pipes may still have to follow a reset, a purge or a new manifest. Until then, their lag says too little.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A worker reads its orders, and reports, every three seconds.
const FOLLOWED_WITHIN: Duration = Duration::from_secs(6);

/// When this process last took such an order.
#[derive(Default)]
pub struct PipeOrders(Mutex<Option<Instant>>);

impl PipeOrders {
    pub(crate) fn note(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    pub(crate) fn may_be_pending(&self) -> bool {
        self.0
            .lock()
            .is_some_and(|at| at.elapsed() < FOLLOWED_WITHIN)
    }
}
