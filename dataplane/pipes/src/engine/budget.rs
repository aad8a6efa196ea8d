//! The memory that the queues and batches of all pipes of a worker share.
//!
//! Nobody waits for the memory of another pipe, which may be blocked for days. While the budget is exceeded, queues hold one
//! response each, and batches are sent at a fair share.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use crate::batch::UserRecord;

/// For a process without a memory limit.
const LIMIT_DEFAULT: usize = 4 << 30;
/// The part of the limit that waiting records get. The rest is for encoding them, for responses and for the allocator.
const LIMIT_DIVISOR: usize = 6;
const SHARE_MIN: usize = 256 << 10;
/// Version 2 and version 1 of control groups, as a container sees them.
const LIMIT_FILES: [&str; 2] = [
    "/sys/fs/cgroup/memory.max",
    "/sys/fs/cgroup/memory/memory.limit_in_bytes",
];

#[derive(Debug)]
pub(super) struct Budget {
    total: usize,
    used: AtomicUsize,
    /// The accounts that hold something.
    holders: AtomicUsize,
}

impl Budget {
    pub(super) fn new(total: usize) -> Self {
        Self {
            total,
            used: AtomicUsize::new(0),
            holders: AtomicUsize::new(0),
        }
    }

    /// Follows from `ANABRANCH_PIPE_MEMORY_LIMIT` in bytes, or else from the limit of the container.
    pub(super) fn of_process() -> Self {
        let files = LIMIT_FILES.iter().map(std::fs::read_to_string);
        let texts = std::env::var("ANABRANCH_PIPE_MEMORY_LIMIT").ok();
        let mut texts = texts.into_iter().chain(files.flatten());
        let limit = texts.find_map(|text| text.trim().parse::<usize>().ok());
        // Version 1 shows no limit as a huge one.
        let limit = limit.filter(|limit| limit >> 30 < 4096);
        Self::new(limit.unwrap_or(LIMIT_DEFAULT) / LIMIT_DIVISOR)
    }
}

/// What one lane and its queue hold. Dropping it gives that back.
#[derive(Debug)]
pub(super) struct Account {
    budget: Arc<Budget>,
    held: AtomicUsize,
}

impl Account {
    pub(super) fn new(budget: &Arc<Budget>) -> Self {
        Self {
            budget: Arc::clone(budget),
            held: AtomicUsize::new(0),
        }
    }

    pub(super) fn take(&self, bytes: usize) {
        self.budget.used.fetch_add(bytes, Relaxed);
        if bytes > 0 && self.held.fetch_add(bytes, Relaxed) == 0 {
            self.budget.holders.fetch_add(1, Relaxed);
        }
    }

    pub(super) fn give_back(&self, bytes: usize) {
        self.budget.used.fetch_sub(bytes, Relaxed);
        if bytes > 0 && self.held.fetch_sub(bytes, Relaxed) == bytes {
            self.budget.holders.fetch_sub(1, Relaxed);
        }
    }

    pub(super) fn is_short(&self) -> bool {
        self.budget.used.load(Relaxed) > self.budget.total
    }

    /// The memory at which a batch is sent, although it is not full.
    pub(super) fn batch_memory_max(&self) -> usize {
        if !self.is_short() {
            return usize::MAX;
        }
        let holders = self.budget.holders.load(Relaxed).max(1);
        (self.budget.total / 2 / holders).max(SHARE_MIN)
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.give_back(self.held.load(Relaxed));
    }
}

/// The memory of a record.
pub(super) fn memory(record: &UserRecord) -> usize {
    // The sequence number and a typical partition key.
    const TEXTS: usize = 128;
    let prepared = record.prepared.as_ref().map_or(0, |it| it.bytes);
    size_of::<UserRecord>() + TEXTS + record.data.len() + record.parsed.memory_bytes() + prepared
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocked_pipe_shrinks_the_batches_of_others_only_while_it_holds_the_budget() {
        let budget = Arc::new(Budget::new(64 << 20));
        let (blocked, other) = (Account::new(&budget), Account::new(&budget));
        blocked.take(64 << 20);
        assert_eq!(other.batch_memory_max(), usize::MAX);
        other.take(1);
        assert_eq!(other.batch_memory_max(), 16 << 20);
        drop(blocked);
        assert_eq!(other.batch_memory_max(), usize::MAX);
    }
}
