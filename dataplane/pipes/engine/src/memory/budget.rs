//! The memory that all pipes of a worker share: for responses, decoded records, queues and batches.
//!
//! A pipe may hold twice what is still free, as a port in the shared buffer of a network switch (Choudhury and Hahne, "Dynamic
//! queue length thresholds", 1998). So one busy pipe gets two thirds, many get equal parts, and some memory is always left.
//!
//! **Invariant:** a shard waits only for the memory of its own pipe. Another pipe may be blocked for days. So a pipe that holds
//! nothing always gets one response and one record, whatever their size.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use anabranch_pipes_records::UserRecord;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio::time::timeout;

/// The part of the limit that is counted. The requests and files that are made of the batches take up to as much again. The
/// rest is for the code, the encoders and the allocator.
const LIMIT_DIVISOR: usize = 4;
/// However much blocked pipes hold, the pipes divide this part of the budget among them.
const RESERVE_DIVISOR: usize = 4;
const BATCH_BYTES_MIN: usize = 256 << 10;
/// The buffers of a subscription with a backlog, with those of the kernel.
const SUBSCRIPTION_BYTES: usize = 256 << 10;
/// While the budget is far exceeded, the pipes together get one response in this time.
const OVERDRAFT_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Budget {
    total: usize,
    used: AtomicUsize,
    subscriptions: AtomicUsize,
    pipes: AtomicUsize,
    shares: Mutex<BTreeMap<String, Weak<Share>>>,
    freed: Notify,
    overdraft: tokio::sync::Mutex<()>,
}

/// What one pipe holds.
#[derive(Debug)]
pub(crate) struct Share {
    budget: Arc<Budget>,
    responses: AtomicUsize,
    records: AtomicUsize,
    /// The lanes that hold records.
    lanes: AtomicUsize,
    waiting: AtomicUsize,
    /// How often a shard has begun to wait. A `watch` channel would wake the lanes in an order that no seed repeats.
    shortages: AtomicUsize,
    shortage: Notify,
    /// Lets the shards read in the order in which they asked.
    read_order: tokio::sync::Mutex<()>,
    /// Lets the shards of an unfinished batch read beyond the limit, one at a time.
    plan_permit: Arc<tokio::sync::Mutex<()>>,
}

/// What an amount counts.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Use {
    /// Records that are not decoded yet.
    Response,
    Records,
    Subscription,
    /// A shard that waits for memory.
    Waiting,
}

/// An amount that is counted for a pipe. Dropping it gives the amount back.
#[derive(Debug)]
pub(crate) struct Held {
    share: Arc<Share>,
    usage: Use,
    amount: usize,
    plan_permit: Option<OwnedMutexGuard<()>>,
}

/// What one lane and its queue hold. Dropping it gives that back.
#[derive(Debug)]
pub(crate) struct Account {
    held: Mutex<Held>,
    share: Arc<Share>,
}

impl Budget {
    pub(crate) fn new(total: usize) -> Self {
        Self {
            total,
            used: AtomicUsize::new(0),
            subscriptions: AtomicUsize::new(0),
            pipes: AtomicUsize::new(0),
            shares: Mutex::default(),
            freed: Notify::new(),
            overdraft: tokio::sync::Mutex::new(()),
        }
    }

    /// The budget of a process that may use `limit` bytes.
    pub(crate) fn within(limit: usize) -> Self {
        Self::new(limit / LIMIT_DIVISOR)
    }

    pub(crate) fn share(self: &Arc<Self>, pipe: &str) -> Arc<Share> {
        let mut shares = self.shares.lock();
        if let Some(share) = shares.get(pipe).and_then(Weak::upgrade) {
            return share;
        }
        shares.retain(|_, share| share.strong_count() > 0);
        self.pipes.fetch_add(1, Relaxed);
        let share = Arc::new(Share {
            budget: Arc::clone(self),
            responses: AtomicUsize::new(0),
            records: AtomicUsize::new(0),
            lanes: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            shortages: AtomicUsize::new(0),
            shortage: Notify::new(),
            read_order: tokio::sync::Mutex::new(()),
            plan_permit: Arc::default(),
        });
        shares.insert(pipe.to_owned(), Arc::downgrade(&share));
        share
    }

    /// What each pipe may hold now. At least 1.
    fn pipe_limit(&self) -> usize {
        let buffers = self.subscriptions.load(Relaxed) * SUBSCRIPTION_BYTES;
        let total = self.total - buffers.min(self.total / 2);
        let free = total.saturating_sub(self.used.load(Relaxed));
        let reserved = self.total / RESERVE_DIVISOR / self.pipes.load(Relaxed).max(1);
        free.saturating_mul(2).max(reserved).max(1)
    }

    /// Only the first responses of very many pipes, or very large records, lead here.
    fn is_far_exceeded(&self) -> bool {
        self.used.load(Relaxed) > self.total.saturating_add(self.total / 2)
    }

    async fn until(&self, condition: impl Fn() -> bool) {
        loop {
            let freed = self.freed.notified();
            if condition() {
                return;
            }
            freed.await;
        }
    }
}

impl Share {
    /// Counts an amount without waiting.
    pub(crate) fn hold(self: &Arc<Self>, usage: Use, amount: usize) -> Held {
        let mut held = Held {
            share: Arc::clone(self),
            usage,
            amount: 0,
            plan_permit: None,
        };
        held.resize(amount);
        held
    }

    /// Waits until the pipe may receive a response.
    pub(crate) async fn admit(self: &Arc<Self>, bytes: usize) -> Held {
        let budget = &self.budget;
        let _in_order = self.read_order.lock().await;
        self.wait_until(|| self.room() > 0).await;
        if budget.is_far_exceeded() {
            let _one_at_a_time = budget.overdraft.lock().await;
            let recovered = budget.until(|| !budget.is_far_exceeded());
            let _ = timeout(OVERDRAFT_INTERVAL, recovered).await;
        }
        self.hold(Use::Response, bytes)
    }

    /// Admits a response with records of the last worker's batch, even beyond the limit. Nothing is sent before that batch is whole,
    /// so no memory would become free.
    pub(crate) async fn admit_for_plan(self: &Arc<Self>, bytes: usize) -> Held {
        let mut plan_permit = None;
        if self.room() == 0 {
            plan_permit = Some(Arc::clone(&self.plan_permit).lock_owned().await);
        }
        let mut held = self.hold(Use::Response, bytes);
        held.plan_permit = plan_permit;
        held
    }

    /// Waits until the pipe may decode records. Responses do not count here, because only decoding frees them.
    pub(crate) async fn wait_to_decode(self: &Arc<Self>) {
        let has_room = || self.records.load(Relaxed) < self.budget.pipe_limit();
        self.wait_until(has_room).await;
    }

    /// The bytes up to the limit of the pipe.
    pub(crate) fn room(&self) -> usize {
        let held = self.responses.load(Relaxed) + self.records.load(Relaxed);
        self.budget.pipe_limit().saturating_sub(held)
    }

    async fn wait_until(self: &Arc<Self>, condition: impl Fn() -> bool) {
        if !condition() {
            let _waiting = self.hold(Use::Waiting, 1);
            self.shortages.fetch_add(1, Relaxed);
            self.shortage.notify_waiters();
            self.budget.until(condition).await;
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.budget.pipes.fetch_sub(1, Relaxed);
        self.budget.freed.notify_waiters();
    }
}

impl Held {
    /// Changes the amount. Also releases the permit of [`Share::admit_for_plan`], because the response has arrived.
    pub(crate) fn resize(&mut self, amount: usize) {
        self.plan_permit = None;
        let share = &*self.share;
        let budget = &*self.share.budget;
        let counters: &[&AtomicUsize] = match self.usage {
            Use::Response => &[&share.responses, &budget.used],
            Use::Records => &[&share.records, &budget.used],
            Use::Subscription => &[&budget.subscriptions],
            Use::Waiting => &[&share.waiting],
        };
        let before = std::mem::replace(&mut self.amount, amount);
        for counter in counters {
            counter.fetch_add(amount.wrapping_sub(before), Relaxed);
        }
        if amount < before && !matches!(self.usage, Use::Waiting) {
            budget.freed.notify_waiters();
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.resize(0);
    }
}

impl Account {
    pub(crate) fn new(share: Arc<Share>) -> Self {
        Self {
            held: Mutex::new(share.hold(Use::Records, 0)),
            share,
        }
    }

    pub(crate) fn take(&self, bytes: usize) {
        self.change(|held| held + bytes);
    }

    pub(crate) fn give_back(&self, bytes: usize) {
        self.change(|held| held - bytes);
    }

    /// Whether the pipe reads no more until it has sent something.
    pub(crate) fn is_short(&self) -> bool {
        self.share.waiting.load(Relaxed) > 0 || self.share.room() == 0
    }

    /// Waits until [`Self::batch_memory_max`] may have shrunk since the call that has set `seen`.
    pub(crate) async fn shortage(&self, seen: &mut usize) {
        let next = self.share.shortage.notified();
        if self.share.shortages.load(Relaxed) == *seen {
            next.await;
        }
        *seen = self.share.shortages.load(Relaxed);
    }

    /// What the queue may hold. A blocked lane leaves room for the others.
    pub(crate) fn queue_bytes_max(&self) -> usize {
        self.share.room() / self.lanes()
    }

    /// The memory at which a batch is sent, although it is not full.
    pub(crate) fn batch_memory_max(&self) -> usize {
        if !self.is_short() {
            return usize::MAX;
        }
        (self.share.budget.pipe_limit() / 4 * 3 / self.lanes()).max(BATCH_BYTES_MIN)
    }

    fn lanes(&self) -> usize {
        self.share.lanes.load(Relaxed).max(1)
    }

    fn change(&self, change: impl FnOnce(usize) -> usize) {
        let mut held = self.held.lock();
        let before = held.amount;
        let after = change(held.amount);
        held.resize(after);
        // The lane counts only while it holds something. The addition wraps, so it can subtract 1.
        let lanes = usize::from(after > 0).wrapping_sub(usize::from(before > 0));
        self.share.lanes.fetch_add(lanes, Relaxed);
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.change(|_| 0);
    }
}

/// The memory of a record.
pub(crate) fn memory(record: &UserRecord) -> usize {
    // The sequence number, a typical partition key, the entry in the ledger, and the headers of these allocations.
    const OVERHEAD: usize = 320;
    // One node of a map, with typical names and values.
    const FOLDERS: usize = 700;
    let prepared = record
        .prepared
        .as_ref()
        .map_or(0, |prepared| prepared.bytes);
    let folders = record.folder_values.as_ref().map_or(0, |_| FOLDERS);
    let parts = record.data.len() + record.parsed.memory_bytes() + prepared + folders;
    size_of::<UserRecord>() + OVERHEAD + parts
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    const MIB: usize = 1 << 20;

    /// What a pipe takes if it never sends anything.
    async fn fill(share: &Arc<Share>) -> Vec<Held> {
        let mut held = Vec::new();
        while let Ok(more) = timeout(Duration::from_secs(1), share.admit(MIB)).await {
            held.push(more);
        }
        held
    }

    #[tokio::test(start_paused = true)]
    async fn blocked_pipes_stay_near_the_budget_and_leave_something_for_the_next() {
        let budget = Arc::new(Budget::new(240 * MIB));
        let shares: Vec<_> = (0..20).map(|it| budget.share(&it.to_string())).collect();
        let mut held = Vec::new();
        for share in &shares {
            held.push(fill(share).await);
        }
        let sizes: Vec<_> = held.iter().map(Vec::len).collect();
        assert_eq!((sizes[0], sizes[19]), (160, 3));
        assert!(sizes.iter().sum::<usize>() <= 300, "{sizes:?}");
        held.clear();
        assert_eq!(budget.used.load(Relaxed), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_larger_than_the_budget_passes_beside_a_blocked_pipe() {
        let budget = Arc::new(Budget::new(MIB));
        let blocked = budget.share("blocked");
        let other = budget.share("other");
        let _stuck = blocked.admit(10 * MIB).await;
        let first = other.admit(10 * MIB).await;
        assert!(other.wait_to_decode().now_or_never().is_some());
        let mut second = Box::pin(other.admit(10 * MIB));
        assert!(timeout(Duration::from_mins(1), &mut second).await.is_err());
        drop(first);
        assert!(timeout(Duration::from_secs(1), second).await.is_ok());
    }

    #[tokio::test]
    async fn the_shards_of_an_unfinished_batch_pass_a_full_pipe_one_by_one() {
        let share = Arc::new(Budget::new(MIB)).share("p");
        let _batch = share.hold(Use::Records, 10 * MIB);
        let mut first = share.admit_for_plan(MIB).await;
        let mut second = Box::pin(share.admit_for_plan(MIB));
        assert!((&mut second).now_or_never().is_none());
        first.resize(MIB);
        assert!(second.now_or_never().is_some());
    }

    #[test]
    fn a_blocked_pipe_shrinks_the_batches_of_others_only_while_it_holds_the_budget() {
        let budget = Arc::new(Budget::new(64 * MIB));
        let [blocked, other] = ["blocked", "other"].map(|it| Account::new(budget.share(it)));
        blocked.take(64 * MIB);
        assert_eq!(other.batch_memory_max(), usize::MAX);
        other.take(8 * MIB);
        assert_eq!(other.batch_memory_max(), 6 * MIB);
        drop(blocked);
        assert_eq!(other.batch_memory_max(), usize::MAX);
    }
}
