//! Orders the lookups of retried calls against the appends of their earlier attempts.
//!
//! When an SDK retries a put, the gateway looks up what the earlier attempts have stored, and appends only the rest. But the first
//! attempt may just be slow. If it arrived after the lookup had found nothing, both attempts would store the records. So a lookup
//! waits for the appends of its call that are queued or in flight, and leaves a *fence* that rejects those still on their way.
//!
//! **Invariant:** while its fence lasts, the earlier attempts store nothing that a lookup has not seen.

use std::collections::VecDeque;
use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_domain::shard_state::CallId;
use anabranch_shard_api::{AppendError, CallAttempt, CallPart};

use super::error::Failure;
use super::reply::Reply;

/// How long a fence lasts. It is longer than a gateway keeps trying an append.
const FENCE_TIME: Duration = Duration::from_secs(15);
/// Above this number of fences, the oldest is dropped. The attempt that it fenced can then store records twice.
const FENCES_MAX: usize = 1_024;
const WAITING_MAX: usize = 4_096;

/// Sent when all that the shard will store of earlier attempts is applied.
pub(crate) type LookupReply = Reply<(), AppendError>;

#[derive(Debug, Default)]
pub(crate) struct CallLookups {
    waiting: Vec<(CallId, LookupReply)>,
    /// The oldest first.
    fences: VecDeque<Fence>,
}

/// A lookup by `attempt`, after which the appends of earlier attempts are rejected.
#[derive(Debug)]
struct Fence {
    attempt: CallAttempt,
    set_at: Timestamp,
}

impl CallLookups {
    pub(crate) fn add(&mut self, attempt: CallAttempt, reply: LookupReply, now: Timestamp) {
        if self.waiting.len() >= WAITING_MAX {
            reply.refuse(AppendError::Unavailable(
                "too many retries are waiting".to_owned(),
            ));
            return;
        }
        self.waiting.push((attempt.call, reply));
        while let Some(oldest) = self.fences.front()
            && (oldest.set_at < now.minus(FENCE_TIME) || self.fences.len() >= FENCES_MAX)
        {
            self.fences.pop_front();
        }
        self.fences.push_back(Fence {
            attempt,
            set_at: now,
        });
    }

    /// Whether a later attempt has looked the call up. A first attempt that reached its gateway after the lookup is not fenced:
    /// it may be a new call with a reused ID.
    pub(crate) fn is_fenced(&self, part: &CallPart) -> bool {
        let own = part.attempt;
        let applies = |at: Timestamp| own.number > 1 || at >= part.received;
        let mut fences = self
            .fences
            .iter()
            .rev()
            .take_while(|fence| applies(fence.set_at));
        fences.any(|fence| fence.attempt.call == own.call && fence.attempt.number > own.number)
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Answers the lookups of the calls that have no pending append.
    pub(crate) fn answer(&mut self, is_pending: impl Fn(CallId) -> bool) {
        for (_, reply) in self.waiting.extract_if(.., |(call, _)| !is_pending(*call)) {
            reply.accept(());
        }
    }

    pub(crate) fn fail_all(&mut self, failure: &Failure) {
        for (_, reply) in self.waiting.drain(..) {
            reply.refuse(failure.clone());
        }
    }
}
