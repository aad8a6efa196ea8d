//! Tracks which watches of this process fail, for its log, its metrics and the status.

use std::error::Error as _;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kube::runtime::watcher;
use parking_lot::Mutex;
use prometheus::{PullingGauge, Registry};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::error_text::with_causes;

/// A resumed watch works once it has run for this long. By then, the API server has sent the missed events, or has asked for a new list.
const CATCH_UP_TIME: Duration = Duration::from_secs(2);
const LOG_INTERVAL: Duration = Duration::from_mins(5);

/// The watches of the process. Each adds itself, so that none can fail unreported.
static WATCHES: Mutex<Vec<Weak<WatchHealth>>> = Mutex::new(Vec::new());

/// For how long the longest-failing watch of this process has failed. `None` while all work.
pub(crate) fn stale_for() -> Option<Duration> {
    let watches = WATCHES.lock();
    let running = watches.iter().filter_map(Weak::upgrade);
    running.filter_map(|watch| watch.failing_for()).max()
}

/// Registers the gauge that covers all watches of this process.
pub fn register_watch_metrics(registry: &Registry) -> prometheus::Result<()> {
    let stale = PullingGauge::new(
        "anabranch_kubernetes_watch_stale_seconds",
        "Time for which a watch of the Kubernetes API has failed, so that the process uses old objects; 0 while all watches work",
        Box::new(|| stale_for().unwrap_or_default().as_secs_f64()),
    )?;
    registry.register(Box::new(stale))
}

/// Whether the definition or the permission is missing.
pub(crate) fn is_not_installed(failure: &watcher::Error) -> bool {
    matches!(failure, watcher::Error::InitialListFailed(kube::Error::Api(status)) if [403, 404].contains(&status.code))
}

/// Whether one watch works.
pub(crate) struct WatchHealth {
    /// Names the watched objects in the log.
    objects: &'static str,
    outage: Mutex<Option<Outage>>,
}

struct Outage {
    since: Instant,
    next_log_at: Instant,
    is_not_installed: bool,
    /// When the API server accepted the watch again.
    resumed_at: Option<Instant>,
}

impl WatchHealth {
    pub(crate) fn new(objects: &'static str) -> Arc<Self> {
        let health = Arc::new(Self {
            objects,
            outage: Mutex::new(None),
        });
        let mut watches = WATCHES.lock();
        watches.retain(|watch| watch.strong_count() > 0);
        watches.push(Arc::downgrade(&health));
        health
    }

    pub(crate) fn failing_for(&self) -> Option<Duration> {
        Some(self.outage.lock().as_ref()?.since.elapsed())
    }

    /// Whether the watch fails for another reason than a missing definition or permission.
    pub(crate) fn is_interrupted(&self) -> bool {
        let outage = self.outage.lock();
        outage.as_ref().is_some_and(|it| !it.is_not_installed)
    }

    pub(crate) fn note_failure(&self, error: &watcher::Error) {
        let now = Instant::now();
        let mut current = self.outage.lock();
        let outage = current.get_or_insert(Outage {
            since: now,
            next_log_at: now,
            is_not_installed: false,
            resumed_at: None,
        });
        outage.is_not_installed = is_not_installed(error);
        outage.resumed_at = None;
        if now >= outage.next_log_at {
            outage.next_log_at = now + LOG_INTERVAL;
            warn!(
                objects = self.objects,
                stale_seconds = outage.since.elapsed().as_secs(),
                failure = with_causes(error.source().unwrap_or(error)),
                "watch failed, keeping the last known objects and retrying"
            );
        }
    }

    /// The objects stay old until the list is complete and the watch has resumed from it.
    pub(crate) fn note_listing(&self) {
        if let Some(outage) = self.outage.lock().as_mut() {
            outage.resumed_at = None;
        }
    }

    pub(crate) fn note_accepted(&self) {
        if let Some(outage) = self.outage.lock().as_mut() {
            outage.resumed_at.get_or_insert_with(Instant::now);
        }
    }

    pub(crate) fn end_outage_if_caught_up(&self) {
        let ended = self.outage.lock().take_if(|outage| {
            outage
                .resumed_at
                .is_some_and(|resumed| resumed.elapsed() >= CATCH_UP_TIME)
        });
        if ended.is_some() && stale_for().is_none() {
            info!("all watches work again");
        }
    }
}
