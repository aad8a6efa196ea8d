//! Limits the memory used by records that consumers have not received yet: `GetRecords` responses, queue responses and
//! subscription events.
//!
//! As the budget fills, reads get smaller. So stalled consumers slow the others down, but do not stop them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;

/// The smallest read. A socket takes that much at once, so its memory is soon free again.
const READ_BYTES_MIN: usize = 64 << 10;
/// A response of at most this size is never throttled for the memory of others.
const SMALL_RESPONSE_BYTES: usize = 512 << 10;
/// Other polls never shorten a poll below this size. A consumer that polls once a second so gets the read limit of an AWS shard.
const SHARED_POLL_BYTES_MIN: usize = 2 << 20;

#[derive(Debug)]
pub struct ResponseBudget {
    unsent: Arc<AtomicUsize>,
    /// What subscriptions are reading.
    reserved: Arc<AtomicUsize>,
    /// The number of [`Poll`]s.
    polls: AtomicUsize,
    bytes_max: usize,
}

/// A number of bytes that is charged to the budget until this value is dropped.
pub(crate) struct Share {
    pub bytes: usize,
    total: Arc<AtomicUsize>,
}

/// A `GetRecords` call that is being executed.
pub(crate) struct Poll<'a> {
    pub bytes_max: usize,
    polls: &'a AtomicUsize,
}

struct Counted {
    bytes: Bytes,
    _share: Share,
}

impl ResponseBudget {
    pub fn new(bytes_max: usize) -> Self {
        Self {
            unsent: Arc::default(),
            reserved: Arc::default(),
            polls: AtomicUsize::new(0),
            bytes_max,
        }
    }

    /// Concurrent polls divide the budget. Otherwise each would read a full response, and most of those would not be admitted.
    pub(crate) fn begin_poll(&self, wanted: usize) -> Poll<'_> {
        let polls = self.polls.fetch_add(1, Relaxed) + 1;
        let part = (self.bytes_max / 2 / polls).max(SHARED_POLL_BYTES_MIN);
        Poll {
            bytes_max: self.read_limit(wanted.min(part)),
            polls: &self.polls,
        }
    }

    /// How much of `wanted` a read may return beside the unsent responses.
    pub(crate) fn read_limit(&self, wanted: usize) -> usize {
        self.limit(wanted, self.unsent.load(Relaxed))
    }

    /// How much of `wanted` a subscription may read. Its event cannot be throttled afterwards, so concurrent reads count too.
    pub(crate) fn reserve(&self, wanted: usize) -> Share {
        let used = self.unsent.load(Relaxed) + self.reserved.load(Relaxed);
        Share::of(&self.reserved, self.limit(wanted, used))
    }

    /// Half of what is free, because base64 makes the records larger.
    fn limit(&self, wanted: usize, used: usize) -> usize {
        let free = self.bytes_max.saturating_sub(used);
        wanted.min((free / 2).max(READ_BYTES_MIN))
    }

    /// Counts `bytes` until their last part is dropped.
    pub(crate) fn count(&self, bytes: Bytes) -> Bytes {
        let share = Share::of(&self.unsent, bytes.len());
        Bytes::from_owner(Counted {
            bytes,
            _share: share,
        })
    }

    /// Stands for a response of about `bytes` while it is encoded.
    pub(crate) fn hold(&self, bytes: usize) -> Share {
        Share::of(&self.unsent, bytes)
    }

    /// Like [`Self::hold`]. `None` if the response is large and does not fit beside the others.
    pub(crate) fn admit(&self, bytes: usize) -> Option<Share> {
        let share = self.hold(bytes);
        let fits = self.unsent.load(Relaxed) <= self.bytes_max.max(bytes);
        (fits || bytes <= SMALL_RESPONSE_BYTES).then_some(share)
    }
}

impl Share {
    fn of(total: &Arc<AtomicUsize>, bytes: usize) -> Self {
        total.fetch_add(bytes, Relaxed);
        let total = Arc::clone(total);
        Self { bytes, total }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Relaxed);
    }
}

impl Drop for Poll<'_> {
    fn drop(&mut self) {
        self.polls.fetch_sub(1, Relaxed);
    }
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES: usize = 1 << 20;

    #[test]
    fn a_large_response_counts_until_its_last_part_is_sent() {
        let budget = ResponseBudget::new(BYTES);
        let room = budget.admit(2 * BYTES).expect("alone");
        assert!(budget.admit(BYTES).is_none());
        let rest = budget.count(vec![0; 2 * BYTES].into()).slice(9..);
        drop(room);
        assert!(budget.admit(BYTES).is_none());
        assert!(budget.admit(1_000).is_some());
        assert_eq!(budget.read_limit(BYTES), READ_BYTES_MIN);
        drop(rest);
        assert_eq!(budget.read_limit(BYTES), BYTES / 2);
        assert!(budget.admit(2 * BYTES).is_some());
    }

    #[test]
    fn the_responses_of_twenty_busy_consumers_are_all_admitted() {
        let budget = ResponseBudget::new(64 * BYTES);
        let mut polls: Vec<_> = (0..20).map(|_| budget.begin_poll(10 * BYTES)).collect();
        for poll in &mut polls {
            *poll = budget.begin_poll(10 * BYTES);
            assert!(poll.bytes_max >= 2 * BYTES);
        }
        let in_base64 = polls.iter().map(|poll| poll.bytes_max / 3 * 4);
        let admitted: Vec<_> = in_base64.filter_map(|bytes| budget.admit(bytes)).collect();
        assert_eq!(admitted.len(), 20);
        drop((polls, admitted));
        assert_eq!(budget.begin_poll(10 * BYTES).bytes_max, 10 * BYTES);
    }

    #[test]
    fn concurrent_reads_of_subscriptions_share_the_memory_and_leave_polls_alone() {
        let budget = ResponseBudget::new(8 * BYTES);
        let shares: Vec<_> = (0..100).map(|_| budget.reserve(BYTES)).collect();
        let total: usize = shares.iter().map(|share| share.bytes).sum();
        assert!(total <= 8 * BYTES + 100 * READ_BYTES_MIN);
        assert_eq!(budget.read_limit(BYTES), BYTES);
        drop(shares);
        assert_eq!(budget.reserve(BYTES).bytes, BYTES);
    }
}
