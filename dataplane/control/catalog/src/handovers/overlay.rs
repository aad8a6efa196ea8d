//! The completed handovers that the stored catalog does not show yet, laid over its snapshot.

use std::sync::Arc;

use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Handover, Snapshot};

/// A handover whose children are active.
#[derive(Clone)]
pub(super) struct Completed {
    pub(super) handover: Arc<Handover>,
    /// The arrival time of the last record in the closed parents.
    pub(super) last_arrival: Timestamp,
}

#[derive(Clone)]
pub(super) struct Overlay {
    pub(super) stored: Arc<Snapshot>,
    /// In the order of their completion, so parents come before their children.
    pub(super) completed: Vec<Completed>,
    /// `stored` with all of `completed`.
    pub(super) snapshot: Arc<Snapshot>,
}

impl Overlay {
    /// Forgets those of `completed` that `stored` has caught up with.
    pub(super) fn new(stored: Arc<Snapshot>, completed: Vec<Completed>) -> Self {
        let mut overlay = Self {
            snapshot: Arc::clone(&stored),
            stored,
            completed: Vec::new(),
        };
        for next in completed {
            overlay.add(next);
        }
        overlay
    }

    pub(super) fn add(&mut self, next: Completed) {
        let added = self
            .snapshot
            .with_handover(&next.handover, next.last_arrival);
        if let Some(snapshot) = added {
            self.snapshot = Arc::new(snapshot);
            self.completed.push(next);
        }
    }
}
