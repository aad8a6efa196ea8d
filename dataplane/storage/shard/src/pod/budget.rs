//! Limits the memory that all shards of a process share: for appends, for the tokens and calls that deduplicate retries, and for
//! reads.
//!
//! Invariant: only the first attempt of an append is throttled here, before any of it is stored.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anabranch_domain::health::OVERLOADED_AFTER;
use anabranch_domain::shard_state::{BytesByAge, RetryWindow};
use anabranch_process::{Admission, MemoryPool, Overload};
use anabranch_raft::{AppendBudget, check_budget};
use anabranch_shard_api::{AppendError, ServerProblem};
use prometheus::{IntCounterVec, IntGauge, Opts, Registry};

use crate::ShardLimits;

/// The target for the queueing delay of appends: a third of the time after which a gateway resends an append.
const DELAY_TARGET: Duration = Duration::from_millis(500);
/// The value of the label `cause` if the memory for append tokens is full.
const TOKENS: &str = "tokens";

#[derive(Debug)]
pub struct PodBudget {
    /// Admits first attempts. Its limit is four fifths of `append_bytes_max`.
    pub(crate) appends: Admission,
    pub(crate) append_bytes_max: usize,
    token_bytes_max: usize,
    /// How many appends may still get a token before the retry window is computed again.
    tokens_left: AtomicUsize,
    /// The entries that reads hold. It has half of the memory for reads, because a response is a copy of them.
    pub(crate) reads: MemoryPool,
    throttled: IntCounterVec,
    window_seconds: IntGauge,
    window_bytes: IntGauge,
}

impl PodBudget {
    pub(crate) fn new(limits: &ShardLimits) -> Self {
        let throttled = Opts::new(
            "anabranch_overload_throttled_records_total",
            "Records that a shard pod or server throttled because it is full, by cause (delay, memory, tokens)",
        );
        let gauge = |name, help| IntGauge::new(name, help).expect("the name is valid");
        Self {
            appends: Admission::new(limits.total_inflight_bytes_max / 5 * 4, DELAY_TARGET),
            append_bytes_max: limits.total_inflight_bytes_max,
            token_bytes_max: limits.token_bytes_max,
            tokens_left: AtomicUsize::new(usize::MAX),
            reads: MemoryPool::new(limits.read_bytes_max / 2),
            throttled: IntCounterVec::new(throttled, &["cause"]).expect("the names are valid"),
            window_seconds: gauge(
                "anabranch_retry_window_seconds",
                "How long the shards of this process remember a call, so that its retry stores nothing twice",
            ),
            window_bytes: gauge(
                "anabranch_retry_window_bytes",
                "Memory of the remembered calls and append tokens",
            ),
        }
    }

    pub fn register(&self, registry: &Registry) -> Result<(), prometheus::Error> {
        for cause in [Overload::Delay.name(), Overload::Memory.name(), TOKENS] {
            self.throttled.with_label_values(&[cause]);
        }
        registry.register(Box::new(self.throttled.clone()))?;
        registry.register(Box::new(self.window_seconds.clone()))?;
        registry.register(Box::new(self.window_bytes.clone()))
    }

    /// For how long this process has throttled puts because it is full.
    pub fn overloaded_for(&self) -> Duration {
        self.appends.overloaded_for()
    }

    /// Notes that the API of this process has throttled a put.
    pub fn note_throttled(&self) {
        self.appends.note_refused();
    }

    /// Counts records that a gateway has not sent, because this pod was too slow for them.
    pub(crate) fn note_throttled_by_gateway(&self, records: u32) {
        self.appends.note_refused();
        let throttled = self.throttled.with_label_values(&[Overload::Delay.name()]);
        throttled.inc_by(records.into());
    }

    pub(crate) fn problem(&self) -> Option<ServerProblem> {
        (self.overloaded_for() >= OVERLOADED_AFTER).then(|| {
            ServerProblem::warning(
                "The process is overloaded, and throttles puts that their shards have room for.".to_owned(),
                "More shards do not help. Give it more CPU, memory or disk throughput. In a cluster, more pods help too.",
            )
        })
    }

    /// Admits the first attempt of an append with `bytes`. The error is the value of the metric's label `cause`.
    fn admit(&self, bytes: usize, is_store_full: bool) -> Result<(), &'static str> {
        let fits = self.appends.check(bytes + Admission::OVERHEAD_BYTES);
        fits.map_err(Overload::name)?;
        if is_store_full {
            return Err(Overload::Memory.name());
        }
        let left = &self.tokens_left;
        let taken = left.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        taken.map(drop).map_err(|_| TOKENS)
    }

    /// The retry window in which the tokens and calls with these `ages` fit into their budget. Limits the next appends to it.
    pub(crate) fn fit_retry_window(&self, ages: &BytesByAge) -> Duration {
        let window = RetryWindow::within(self.token_bytes_max, ages);
        self.tokens_left.store(window.appends, Relaxed);
        window.length
    }

    /// Sets the metrics of the retry window.
    pub(crate) fn report_retry_window(&self, length: Duration, bytes: usize) {
        self.window_seconds.set(length.as_secs().cast_signed());
        self.window_bytes.set((bytes as u64).cast_signed());
    }
}

impl AppendBudget for PodBudget {
    fn admits(&self, bytes: usize, records: u32, is_store_full: bool) -> bool {
        let Err(cause) = self.admit(bytes, is_store_full) else {
            return true;
        };
        self.appends.note_refused();
        self.throttled
            .with_label_values(&[cause])
            .inc_by(records.into());
        false
    }

    fn reserve(&self, bytes: usize) -> Result<(), AppendError> {
        let counted = bytes + Admission::OVERHEAD_BYTES;
        let before = self.appends.take(counted);
        check_budget(before, counted, self.append_bytes_max).inspect_err(|_| self.release(bytes))
    }

    fn release(&self, bytes: usize) {
        self.appends.release(bytes + Admission::OVERHEAD_BYTES);
    }

    fn note_finished(&self, bytes: usize, delay: Duration, now: Instant) {
        (self.appends).note_finished(bytes + Admission::OVERHEAD_BYTES, delay, now.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Has room for two appends with `bytes` together.
    fn pod(bytes: usize) -> PodBudget {
        PodBudget::new(&ShardLimits {
            total_inflight_bytes_max: bytes + 2 * Admission::OVERHEAD_BYTES,
            ..ShardLimits::default()
        })
    }

    #[test]
    fn a_refused_or_released_append_holds_no_bytes() {
        let total = pod(15);
        total.reserve(10).expect("there is room");
        assert!(matches!(
            total.reserve(10),
            Err(AppendError::Overloaded { .. })
        ));
        total.reserve(5).expect("there is room");
        total.release(10);
        assert!(total.reserve(10).is_ok());
    }

    #[test]
    fn the_largest_append_fits_alone() {
        assert!(pod(1).reserve(100_000).is_ok());
    }
}
