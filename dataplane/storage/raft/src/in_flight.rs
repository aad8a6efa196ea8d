//! Counts unfinished writes. A failed group starts again only when there are none: an unfinished write might still
//! reach the disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Notify;

#[derive(Debug, Default)]
pub struct InFlightWrites {
    count: AtomicUsize,
    drained: Notify,
}

impl InFlightWrites {
    /// Counts one write until the returned guard is dropped.
    pub fn begin(self: &Arc<Self>) -> InFlightWrite {
        self.count.fetch_add(1, Ordering::AcqRel);
        InFlightWrite(self.clone())
    }

    /// Waits until no write is unfinished.
    pub async fn drained(&self) {
        loop {
            let drained = self.drained.notified();
            if self.count.load(Ordering::Acquire) == 0 {
                return;
            }
            drained.await;
        }
    }
}

#[derive(Debug)]
pub struct InFlightWrite(Arc<InFlightWrites>);

impl Drop for InFlightWrite {
    fn drop(&mut self) {
        if self.0.count.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.drained.notify_waiters();
        }
    }
}
