//! Decides whether a stream has reached its `maxSize`.
//!
//! Each gateway measures the streams that it writes to, and adds what it has stored since.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::manifests::{SizeLimit, WhenFull};
use anabranch_domain::StreamUid;
use anabranch_domain::catalog::Stream;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// How often a stream with puts is measured.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
/// How often any other stream that drops records is measured, because its limit may have been lowered.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// A put waits for a measurement if the last one is older, and at most this long.
const AGE_MAX: Duration = Duration::from_secs(3);

/// What this gateway knows about the streams with a maximum size.
#[derive(Default)]
pub struct SizeLimits {
    by_stream: Mutex<HashMap<StreamUid, Known>>,
    wanted: Notify,
    measured: Notify,
}

#[derive(Default)]
struct Known {
    /// The last measurement, and the bytes that this gateway has stored since its start.
    bytes: u64,
    /// In bytes. `None` between measurements.
    stored_during_measurement: Option<u64>,
    measured_at: Option<Instant>,
    /// Whether a put has come since the last measurement began, or the stream has more to drop.
    is_busy: bool,
}

impl Known {
    fn age(&self) -> Duration {
        self.measured_at.map_or(Duration::MAX, |at| at.elapsed())
    }

    fn is_due(&self, limit: SizeLimit) -> bool {
        let age = self.age();
        let is_due = match limit.when_full {
            WhenFull::Reject => self.is_busy && age >= BUSY_INTERVAL,
            WhenFull::DropOldest if self.is_busy => age >= BUSY_INTERVAL,
            WhenFull::DropOldest => age >= IDLE_INTERVAL,
        };
        is_due && self.stored_during_measurement.is_none()
    }
}

impl SizeLimits {
    /// Whether `stream` rejects puts. It accepts them if its size cannot be measured.
    pub(crate) async fn is_full(&self, stream: &Stream, limit: SizeLimit) -> bool {
        let deciding = async {
            loop {
                let measured = self.measured.notified();
                if let Some(is_full) = self.decide(stream, limit) {
                    return is_full;
                }
                self.wanted.notify_one();
                measured.await;
            }
        };
        timeout(AGE_MAX, deciding).await.unwrap_or(false)
    }

    fn decide(&self, stream: &Stream, limit: SizeLimit) -> Option<bool> {
        let mut by_stream = self.by_stream.lock();
        let known = by_stream.entry(stream.uid).or_default();
        known.is_busy = true;
        match limit.when_full {
            WhenFull::Reject => (known.age() < AGE_MAX).then_some(known.bytes >= limit.bytes),
            WhenFull::DropOldest => Some(false),
        }
    }

    /// Makes the next put wait for a new measurement, because records were removed.
    pub(crate) fn note_purge(&self, stream: &Stream) {
        if let Some(known) = self.by_stream.lock().get_mut(&stream.uid) {
            known.measured_at = None;
        }
    }

    pub(crate) fn note_stored(&self, stream: &Stream, bytes: u64) {
        if let Some(known) = self.by_stream.lock().get_mut(&stream.uid) {
            known.bytes += bytes;
            if let Some(stored) = &mut known.stored_during_measurement {
                *stored += bytes;
            }
        }
    }

    /// Those of the `limited` streams whose measurement begins now. Forgets all other streams.
    pub(crate) fn take_due(
        &self,
        mut limited: Vec<(Arc<Stream>, SizeLimit)>,
    ) -> Vec<(Arc<Stream>, SizeLimit)> {
        let mut by_stream = self.by_stream.lock();
        let mut earlier = std::mem::take(&mut *by_stream);
        limited.retain(|(stream, limit)| {
            let mut known = earlier.remove(&stream.uid).unwrap_or_default();
            let is_due = known.is_due(*limit);
            if is_due {
                known.stored_during_measurement = Some(0);
                known.is_busy = false;
            }
            by_stream.insert(stream.uid, known);
            is_due
        });
        limited
    }

    /// Ends a measurement that has found `bytes`.
    pub(crate) fn note_measured(&self, stream: &Stream, bytes: u64, has_more_to_drop: bool) {
        if let Some(known) = self.by_stream.lock().get_mut(&stream.uid) {
            known.bytes = bytes + known.stored_during_measurement.take().unwrap_or(0);
            known.is_busy |= has_more_to_drop;
            known.measured_at = Some(Instant::now());
        }
        self.measured.notify_waiters();
    }

    /// Waits until a put needs a measurement.
    pub(crate) async fn wanted(&self) {
        self.wanted.notified().await;
    }
}
