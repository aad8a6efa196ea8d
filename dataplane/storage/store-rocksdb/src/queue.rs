//! The queue between writers and the commit thread. It is bounded in bytes and write sets, and keeps their order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use anabranch_store::{CommitCallback, StoreError, WriteSet};
use parking_lot::{Condvar, Mutex};

use crate::segments::contents::Remains;
use crate::segments::sparse::Copied;

/// A queued write set and its callback.
pub(crate) struct Pending {
    pub(crate) set: WriteSet,
    pub(crate) done: CommitCallback,
    pub(crate) queued_at: Instant,
}

/// A write set that was not queued. The caller reports `error` to `done`, outside of the lock of the queue.
pub(crate) struct Rejected {
    pub(crate) done: CommitCallback,
    pub(crate) error: StoreError,
}

/// Takes the answer to a request.
pub(crate) type Answer<T> = Box<dyn FnOnce(Result<T, StoreError>) + Send>;

/// A task for the commit thread other than a write set.
pub(crate) enum Request {
    /// Flush the index, which releases segments without entries. The answer has the segments with deleted entries.
    Release(Answer<Vec<Remains>>),
    /// Like `Release`, however little there is to release.
    Flush(Answer<Vec<Remains>>),
    /// Write log entries again.
    Copy(Vec<Copied>, Answer<()>),
    /// End the open segment, and reuse no file up to it. The answer has the size of the entries in each ended segment.
    EndSegment(Answer<BTreeMap<u64, u64>>),
    /// List the entries that these segments have.
    Remains(BTreeSet<u64>, Answer<Vec<Remains>>),
}

impl Request {
    fn refuse(self, error: StoreError) {
        match self {
            Self::Release(done) | Self::Flush(done) | Self::Remains(_, done) => done(Err(error)),
            Self::EndSegment(done) => done(Err(error)),
            Self::Copy(_, done) => done(Err(error)),
        }
    }
}

#[derive(Default)]
struct State {
    waiting: VecDeque<Pending>,
    waiting_bytes: usize,
    requests: Vec<Request>,
    closed: bool,
}

/// Limits of the queue and of one group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) queue_bytes: usize,
    pub(crate) queue_sets: usize,
    pub(crate) group_bytes: usize,
}

/// Queue with many writers and one reader.
pub(crate) struct CommitQueue {
    bounds: Bounds,
    state: Mutex<State>,
    not_empty: Condvar,
}

impl CommitQueue {
    pub(crate) fn new(bounds: Bounds) -> Self {
        Self {
            bounds,
            state: Mutex::default(),
            not_empty: Condvar::new(),
        }
    }

    /// Whether a refusable write set of `bytes` would be accepted now.
    pub(crate) fn admits(&self, bytes: usize) -> Result<(), StoreError> {
        self.check(&self.state.lock(), bytes)
    }

    fn check(&self, state: &State, bytes: usize) -> Result<(), StoreError> {
        let is_over_bytes =
            state.waiting_bytes + bytes > self.bounds.queue_bytes && state.waiting_bytes > 0;
        if is_over_bytes || state.waiting.len() >= self.bounds.queue_sets {
            return Err(StoreError::Overloaded {
                waiting_bytes: state.waiting_bytes as u64,
                limit_bytes: self.bounds.queue_bytes as u64,
            });
        }
        Ok(())
    }

    /// Queues `set`, unless the queue is closed or full.
    pub(crate) fn push(&self, set: WriteSet, done: CommitCallback) -> Result<(), Rejected> {
        let mut state = self.state.lock();
        if state.closed {
            return Err(Rejected {
                done,
                error: StoreError::Closed,
            });
        }
        // Other sets are limited where they are created: they are trims, or entries that `admits` has accepted.
        if set.grows()
            && let Err(error) = self.check(&state, set.bytes())
        {
            return Err(Rejected { done, error });
        }
        state.waiting_bytes += set.bytes();
        state.waiting.push_back(Pending {
            set,
            done,
            queued_at: Instant::now(),
        });
        // The commit thread only sleeps when the queue is empty.
        let was_empty = state.waiting.len() == 1;
        drop(state);
        if was_empty {
            self.not_empty.notify_one();
        }
        Ok(())
    }

    pub(crate) fn request(&self, request: Request) {
        let mut state = self.state.lock();
        if state.closed {
            drop(state);
            return request.refuse(StoreError::Closed);
        }
        state.requests.push(request);
        drop(state);
        self.not_empty.notify_one();
    }

    pub(crate) fn take_requests(&self) -> Vec<Request> {
        std::mem::take(&mut self.state.lock().requests)
    }

    /// Waits for write sets and moves the next group into `group`, or leaves it empty if none arrive until `deadline`, or if
    /// there are requests.
    /// Returns false once the queue is closed and empty.
    pub(crate) fn take(&self, group: &mut Vec<Pending>, deadline: Option<Instant>) -> bool {
        let mut state = self.state.lock();
        while state.waiting.is_empty() {
            if state.closed {
                return false;
            }
            if !state.requests.is_empty() {
                return true;
            }
            let Some(deadline) = deadline else {
                self.not_empty.wait(&mut state);
                continue;
            };
            let remaining = deadline.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                return true;
            }
            self.not_empty.wait_for(&mut state, remaining);
        }
        let mut bytes = 0;
        while let Some(next) = state.waiting.front() {
            bytes += next.set.bytes();
            if bytes > self.bounds.group_bytes && !group.is_empty() {
                break;
            }
            group.extend(state.waiting.pop_front());
        }
        state.waiting_bytes -= group
            .iter()
            .map(|pending| pending.set.bytes())
            .sum::<usize>();
        true
    }

    /// Removes all write sets, so that they can be refused.
    pub(crate) fn drain(&self) -> VecDeque<Pending> {
        let mut state = self.state.lock();
        state.waiting_bytes = 0;
        std::mem::take(&mut state.waiting)
    }

    pub(crate) fn refuse_requests(&self, error: &StoreError) {
        for request in self.take_requests() {
            request.refuse(error.clone());
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        let state = self.state.lock();
        state.waiting.is_empty() && state.requests.is_empty()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// Refuses new write sets. Those in the queue are still written.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.not_empty.notify_one();
    }
}
