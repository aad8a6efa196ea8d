//! Keeps streams within their `maxSize`.
//!
//! Each gateway measures the streams that it writes to, and adds what it has stored since. A full stream rejects puts, or the
//! gateway moves its trim horizon in the catalog, which the shard pods follow as they do a shorter retention.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::manifests::{SizeLimit, WhenFull};
use anabranch_domain::StreamUid;
use anabranch_domain::catalog::{PurgeStream, Stream};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use crate::services::Services;

/// How often a stream with puts is measured.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
/// How often any other stream that drops records is measured, because its limit may have been lowered.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
const TICK: Duration = Duration::from_millis(250);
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
    /// All that this gateway has stored.
    stored_bytes: u64,
    measured_at: Option<Instant>,
    is_measuring: bool,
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
        is_due && !self.is_measuring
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
            known.stored_bytes += bytes;
        }
    }

    /// The streams whose measurement begins now. Forgets those without a limit.
    fn take_due(&self, services: &Services) -> Vec<(Arc<Stream>, SizeLimit)> {
        let snapshot = services.snapshot();
        let serving = snapshot.streams.values().filter(|it| it.is_serving());
        let mut limited: Vec<_> = serving
            .filter_map(|stream| Some((Arc::clone(stream), services.status.size_limit(stream)?)))
            .collect();

        let mut by_stream = self.by_stream.lock();
        let mut earlier = std::mem::take(&mut *by_stream);
        limited.retain(|(stream, limit)| {
            let mut known = earlier.remove(&stream.uid).unwrap_or_default();
            let is_due = known.is_due(*limit);
            known.is_measuring |= is_due;
            known.is_busy &= !is_due;
            by_stream.insert(stream.uid, known);
            is_due
        });
        limited
    }

    async fn measure(&self, services: &Services, stream: Arc<Stream>, limit: SizeLimit) {
        let stored_bytes = |known: &Known| known.stored_bytes;
        let stored_before = self.by_stream.lock().get(&stream.uid).map(stored_bytes);
        let spans = services.shards.spans(&stream).await;
        let drops = limit.when_full == WhenFull::DropOldest;
        let horizon = spans.horizon(limit.bytes).filter(|_| drops);
        // A horizon in the future, from the clock of one pod, would drop the next records of all others.
        let horizon = horizon.map(|time| time.min(services.now()));
        if let Some(time) = horizon.filter(|time| *time > stream.dropped_before()) {
            let change = PurgeStream {
                stream: stream.name.clone(),
                purge: stream.drop_before(time),
                replaces: stream.purge.clone(),
            };
            if let Err(error) = services.catalog.commit(change.into()).await {
                warn!(stream = %stream.name, %error, "oldest records not dropped, retrying");
            }
        }

        if let Some(known) = self.by_stream.lock().get_mut(&stream.uid) {
            let stored_since = (known.stored_bytes).saturating_sub(stored_before.unwrap_or(0));
            known.bytes = spans.bytes() + stored_since;
            known.is_measuring = false;
            known.is_busy |= horizon.is_some();
            known.measured_at = Some(Instant::now());
        }
        self.measured.notify_waiters();
    }
}

/// Measures the streams with a maximum size, and drops their oldest records where that is chosen. Runs until dropped.
pub async fn enforce_size_limits(services: Arc<Services>) {
    let limits = &services.size_limits;
    let mut running = FuturesUnordered::new();
    loop {
        for (stream, limit) in limits.take_due(&services) {
            running.push(limits.measure(&services, stream, limit));
        }
        let measuring = async {
            while running.next().await.is_some() {}
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = measuring => {}
            () = limits.wanted.notified() => {}
            () = sleep(TICK) => {}
        }
    }
}
