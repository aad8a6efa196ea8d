//! Limits the rate at which this process sends old entries to lagging followers: one token bucket for all its shards.
//!
//! Only entries that are no longer in memory are charged. Reading them takes capacity from the disk that serves the
//! clients. A follower that keeps up is sent entries from memory, without any limit.
//!
//! The limit applies to the sender, not to the receiver: leaders serve the clients, they know before a read whether
//! an entry is old, and a waiting follower holds no memory on the leader. A pod that receives entries from `n` others
//! gets up to `n` times the rate.
//!
//! Followers take turns, and a turn has the bytes of a full message. A message has a limited number of entries, so with one
//! message in each turn, a shard with small entries would get a small share, and might never catch up beside other copies.
//!
//! **Invariants.** In any period the process sends at most the rate times the period, plus one second's worth, plus
//! the growth of the logs ([`FollowerLag`]), plus one turn per follower. A put never waits for this limit: see
//! [`FollowerLag::is_exempt`].

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_domain::throttle::{Bucket, RetryAfter};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep};

use crate::Journal;
use crate::core::log_state::LogState;
use crate::group::throttle::follower::{FollowerLag, LogProgress};
use crate::values::message_size::MESSAGE_TARGET_BYTES;

/// How often a waiting follower checks whether it has become exempt.
const EXEMPTION_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Messages with old entries that are being read or sent, over all shards. Bounds their memory to about 16 MiB.
const MESSAGES_MAX: usize = 8;

/// The rate limit for old entries, shared by all shards of a process.
pub struct FollowerThrottle {
    /// `None`: unlimited.
    bucket: Option<Mutex<Bucket>>,
    /// Orders the waiting followers: first come, first served.
    queue: tokio::sync::Mutex<()>,
    messages: Arc<Semaphore>,
    started_at: Instant,
    sent_bytes: AtomicU64,
}

impl FollowerThrottle {
    /// `None`: unlimited.
    pub fn new(bytes_per_sec: Option<u64>) -> Self {
        let bucket = bytes_per_sec.map(|rate| Mutex::new(Bucket::new(rate, Timestamp::EPOCH)));
        Self {
            bucket,
            queue: tokio::sync::Mutex::default(),
            messages: Arc::new(Semaphore::new(MESSAGES_MAX)),
            started_at: Instant::now(),
            sent_bytes: AtomicU64::new(0),
        }
    }

    /// The size of the old entries sent since the last call.
    pub fn take_sent_bytes(&self) -> u64 {
        self.sent_bytes.swap(0, Ordering::Relaxed)
    }

    /// Waits for the memory of one message.
    pub(crate) async fn reserve_message(&self) -> OwnedSemaphorePermit {
        let permit = self.messages.clone().acquire_owned().await;
        permit.expect("the semaphore is never closed")
    }

    /// Monotonic: a wall clock that is set forward would fill the bucket.
    fn now(&self) -> Timestamp {
        Timestamp::EPOCH.plus(self.started_at.elapsed())
    }

    /// Waits until the bucket has no debt.
    async fn acquire(&self) {
        let Some(bucket) = &self.bucket else { return };
        let _first_in_line = self.queue.lock().await;
        loop {
            let checked = bucket.lock().check_debt(self.now());
            match checked {
                Ok(()) => return,
                Err(RetryAfter(pause)) => sleep(pause).await,
            }
        }
    }

    fn charge(&self, bytes: u64) {
        if let Some(bucket) = &self.bucket {
            bucket.lock().charge(self.now(), bytes);
        }
    }
}

/// The throttled reads for one follower of one shard.
#[derive(Clone, Debug)]
pub(crate) struct FollowerReads {
    follower_throttle: Arc<FollowerThrottle>,
    lag: FollowerLag,
    /// What the follower may still read in its turn.
    turn_bytes: u64,
}

/// Permission to read entries for one message.
#[must_use]
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Permit {
    /// The caller passes their size to [`FollowerReads::charge`].
    Charged,
    /// The entries are in memory, or it is not known yet whether the follower lags.
    Free,
}

impl FollowerReads {
    pub(crate) fn new(follower_throttle: Arc<FollowerThrottle>) -> Self {
        let lag = FollowerLag::default();
        Self {
            follower_throttle,
            lag,
            turn_bytes: 0,
        }
    }

    /// Waits until old entries may be read for this follower.
    pub(crate) async fn acquire(&mut self, journal: &Journal) -> Permit {
        let Some(progress) = log_progress(journal) else {
            return Permit::Free;
        };
        if !progress.has_quorum {
            return Permit::Free;
        }
        if !self.lag.is_exempt(&progress, Instant::now()) && self.turn_bytes == 0 {
            let follower_throttle = Arc::clone(&self.follower_throttle);
            tokio::select! {
                biased;
                () = follower_throttle.acquire() => self.turn_bytes = MESSAGE_TARGET_BYTES as u64,
                () = self.exempted(journal) => {}
            }
        }
        Permit::Charged
    }

    /// Waits until this follower is exempt from the limit.
    async fn exempted(&mut self, journal: &Journal) {
        loop {
            sleep(EXEMPTION_POLL_INTERVAL).await;
            let Some(progress) = log_progress(journal) else {
                return;
            };
            if self.lag.is_exempt(&progress, Instant::now()) {
                return;
            }
        }
    }

    /// Charges `bytes` that were read with [`Permit::Charged`].
    pub(crate) fn charge(&mut self, bytes: u64) {
        self.follower_throttle
            .sent_bytes
            .fetch_add(bytes, Ordering::Relaxed);
        let charged = self.lag.charged_bytes(bytes);
        self.turn_bytes = self.turn_bytes.saturating_sub(charged);
        self.follower_throttle.charge(charged);
    }
}

fn log_progress(journal: &Journal) -> Option<LogProgress> {
    journal.with(|state| LogProgress {
        has_quorum: has_quorum(state),
        appended_bytes: state.appended_bytes,
        applied_end: state.visible_end(),
        end: state.next_index(),
    })
}

/// Whether this leader has committed an entry of its own term. Before that it does not know which followers lag, and
/// puts wait for the majority.
fn has_quorum(state: &LogState) -> bool {
    let term = state.vote.map(|vote| vote.leader.term);
    state.applied.map(|applied| applied.term) == term
}

impl fmt::Debug for FollowerThrottle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FollowerThrottle").finish_non_exhaustive()
    }
}

#[cfg(test)]
#[path = "budget_test.rs"]
mod budget_test;
