//! Limits the bytes of unfinished appends, per shard and per process, before they are queued.
//!
//! New puts are throttled earlier, by [`AppendBudget::admits`]. What remains is for repeated attempts and replicated state.

use std::time::{Duration, Instant};

use anabranch_shard_api::AppendError;

/// A shard counts as stalled if no append finishes for this long, which is much longer than a write takes.
const STALLED_AFTER: Duration = Duration::from_millis(250);

/// The memory for appends that all shards of a process share. No method waits.
pub trait AppendBudget: Send + Sync {
    /// Whether the first attempt of an append fits. If not, its `records` count as throttled.
    fn admits(&self, bytes: usize, records: u32, is_store_full: bool) -> bool;

    /// Reserves `bytes`, unless that fails.
    fn reserve(&self, bytes: usize) -> Result<(), AppendError>;

    fn release(&self, bytes: usize);

    /// Measures the queueing delay of an append that has got into an entry.
    fn note_finished(&self, bytes: usize, delay: Duration, now: Instant);
}

/// An append larger than the limit fits if there is no other.
pub fn check_budget(used: usize, bytes: usize, limit: usize) -> Result<(), AppendError> {
    if used == 0 || used + bytes <= limit {
        return Ok(());
    }
    Err(AppendError::Overloaded {
        waiting_bytes: used as u64,
        limit_bytes: limit as u64,
    })
}

/// The unfinished appends of one shard.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    bytes: usize,
    /// When an append last finished, or entered an empty queue.
    progressed_at: Option<Instant>,
}

impl Backlog {
    pub(crate) fn check(&self, bytes: usize, limit: usize) -> Result<(), AppendError> {
        check_budget(self.bytes, bytes, limit)
    }

    /// Whether appends wait, and none has finished lately.
    pub(crate) fn is_stalled(&self, now: Instant) -> bool {
        self.bytes > 0 && (self.progressed_at).is_some_and(|at| now - at > STALLED_AFTER)
    }

    pub(super) fn add(&mut self, bytes: usize, now: Instant) {
        if self.bytes == 0 {
            self.note_progress(now);
        }
        self.bytes += bytes;
    }

    pub(super) fn remove(&mut self, bytes: usize) {
        self.bytes -= bytes;
    }

    pub(super) fn note_progress(&mut self, now: Instant) {
        self.progressed_at = Some(now);
    }
}

/// A budget without a limit.
#[cfg(test)]
pub(crate) struct Unlimited;

#[cfg(test)]
impl AppendBudget for Unlimited {
    fn admits(&self, _: usize, _: u32, _: bool) -> bool {
        true
    }

    fn reserve(&self, _: usize) -> Result<(), AppendError> {
        Ok(())
    }

    fn release(&self, _: usize) {}

    fn note_finished(&self, _: usize, _: Duration, _: Instant) {}
}
