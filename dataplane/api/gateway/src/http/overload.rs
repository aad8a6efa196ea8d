//! Throttles puts before their bodies are decoded, while the gateway is short of CPU time or memory.
//!
//! Invariant: a throttled request stores nothing, and neither did an earlier attempt of the same SDK call. A retry is therefore
//! admitted unless this gateway throttled all its earlier attempts, and gets the sequence numbers of the records that they
//! stored.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anabranch_process::{Admission, Overload};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::Instant;
use twox_hash::XxHash3_128;

use crate::routing::Invocation;

/// Half of the target of the shards, so that a single server throttles here first, where it costs less.
const DELAY_TARGET: Duration = Duration::from_millis(250);
const BUSY_PERIOD: Duration = Duration::from_millis(250);

/// Counts the puts in flight in a gateway, to decide when to throttle new ones.
pub struct PutAdmission {
    puts: Admission,
    throttled: ThrottledCalls,
    workers: Mutex<Workers>,
    on_throttled: Box<dyn Fn() + Send + Sync>,
}

/// A put that counts as unfinished until this is dropped.
pub(super) struct AdmittedPut<'a> {
    of: &'a PutAdmission,
    bytes: usize,
    admitted_at: Instant,
    /// Whether no earlier attempt can have stored anything.
    pub(super) is_new: bool,
}

impl PutAdmission {
    /// As many bytes as the budget of the bodies has may wait for it.
    pub fn new(body_bytes_max: usize) -> Self {
        Self {
            puts: Admission::new(body_bytes_max.saturating_mul(2), DELAY_TARGET),
            throttled: ThrottledCalls((0..=u16::MAX).map(|_| AtomicU64::new(0)).collect()),
            workers: Mutex::new(Workers {
                measured_at: Instant::now(),
                busy: Duration::ZERO,
                are_busy: false,
            }),
            on_throttled: Box::new(|| ()),
        }
    }

    /// Calls `listener` for each throttled put.
    #[must_use]
    pub fn with_listener(self, listener: impl Fn() + Send + Sync + 'static) -> Self {
        Self {
            on_throttled: Box::new(listener),
            ..self
        }
    }

    /// Makes `invocation` a first attempt if all earlier ones were throttled here, so that it needs no lookup.
    pub(super) fn admit(
        &self,
        body_bytes: usize,
        invocation: &mut Option<Invocation<'_>>,
    ) -> Result<AdmittedPut<'_>, Overload> {
        let bytes = body_bytes + Admission::OVERHEAD_BYTES;
        let is_new = invocation.is_none_or(|invocation| {
            invocation.attempt == 1 || self.throttled.take_before(invocation)
        });
        if is_new && let Err(cause) = self.puts.check(bytes) {
            (self.on_throttled)();
            if let Some(invocation) = invocation {
                self.throttled.note(*invocation);
            }
            return Err(cause);
        }
        if is_new && let Some(invocation) = invocation {
            invocation.attempt = 1;
        }
        self.puts.take(bytes);
        Ok(AdmittedPut {
            of: self,
            bytes,
            admitted_at: Instant::now(),
            is_new,
        })
    }
}

impl Drop for AdmittedPut<'_> {
    fn drop(&mut self) {
        let now = Instant::now();
        let mut delay = now - self.admitted_at;
        // With CPU time to spare, a put waits for a reshard, an election or one slow pod. Other puts can still succeed.
        if delay > DELAY_TARGET {
            let mut workers = self.of.workers.lock();
            if !workers.are_busy(now) {
                delay = Duration::ZERO;
            }
        }
        self.of.puts.release(self.bytes);
        self.of.puts.note_finished(self.bytes, delay, now);
    }
}

/// The worker threads of the runtime.
#[derive(Debug)]
struct Workers {
    measured_at: Instant,
    /// The mean time that one had worked by then. It includes the time for which the system gave it no CPU.
    busy: Duration,
    are_busy: bool,
}

impl Workers {
    fn are_busy(&mut self, now: Instant) -> bool {
        let passed = now - self.measured_at;
        if passed >= BUSY_PERIOD
            && let Ok(runtime) = Handle::try_current()
        {
            let metrics = runtime.metrics();
            let each = (0..metrics.num_workers()).map(|it| metrics.worker_total_busy_duration(it));
            let busy = each.sum::<Duration>() / u32::try_from(metrics.num_workers()).unwrap_or(1);
            self.are_busy = busy.saturating_sub(self.busy) > passed * 3 / 4;
            self.measured_at = now;
            self.busy = busy;
        }
        self.are_busy
    }
}

/// Calls of which every attempt so far was throttled. A slot has the hash of an invocation ID, plus the last attempt.
#[derive(Debug)]
struct ThrottledCalls(Box<[AtomicU64]>);

impl ThrottledCalls {
    /// The slot of the invocation `id`, and the value that stands for `attempt` in it.
    fn slot(&self, id: &[u8], attempt: u32) -> (&AtomicU64, u64) {
        let [a, b, _, _, _, _, _, _, hash @ ..] = XxHash3_128::oneshot(id).to_be_bytes();
        let slot = &self.0[usize::from(u16::from_be_bytes([a, b]))];
        (slot, u64::from_be_bytes(hash).wrapping_add(attempt.into()))
    }

    fn note(&self, invocation: Invocation<'_>) {
        let (slot, value) = self.slot(invocation.id, invocation.attempt);
        slot.store(value, Relaxed);
    }

    /// Whether the attempt before was noted. True only once, because a proxy may repeat an attempt.
    fn take_before(&self, invocation: Invocation<'_>) -> bool {
        let (slot, value) = self.slot(invocation.id, invocation.attempt - 1);
        slot.compare_exchange(value, 0, Relaxed, Relaxed).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES: usize = 1 << 20;

    /// The number that an admitted attempt goes on with.
    fn attempt(puts: &PutAdmission, id: &str, attempt: u32) -> Option<u32> {
        let id = id.as_bytes();
        let mut invocation = Some(Invocation { id, attempt });
        drop(puts.admit(BYTES, &mut invocation).ok()?);
        invocation.map(|it| it.attempt)
    }

    #[test]
    fn a_retry_is_throttled_only_if_all_earlier_attempts_were() {
        let puts = PutAdmission::new(BYTES);
        assert_eq!(attempt(&puts, "stored", 1), Some(1));
        let other = puts.admit(BYTES, &mut None).expect("the first fits");
        assert!(puts.admit(BYTES, &mut None).is_err());
        assert_eq!(attempt(&puts, "stored", 2), Some(2));
        for id in ["throttled", "moved"] {
            assert_eq!(attempt(&puts, id, 1), None);
        }
        assert_eq!(attempt(&puts, "throttled", 2), None);
        // Its second attempt went to another gateway.
        assert_eq!(attempt(&puts, "moved", 3), Some(3));
        drop(other);
        assert_eq!(attempt(&puts, "throttled", 3), Some(1));
        assert_eq!(attempt(&puts, "throttled", 3), Some(3));
        assert_eq!(attempt(&puts, "throttled", 4), Some(4));
    }
}
