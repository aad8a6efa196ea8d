//! Measures how much of a batch of files a worker fills in a `batch.window`. Pure.

use std::time::Duration;

use tokio::time::Instant;

/// A measurement of [`Fill`] takes at least this time, and then ends after [`FILL_WINDOWS`] or [`FILL_PERCENT`].
const FILL_INTERVAL: Duration = Duration::from_secs(5);
const FILL_WINDOWS: u32 = 4;
const FILL_PERCENT: usize = 1_600;

#[derive(Debug, Default)]
pub(super) struct Fill {
    /// When the measurement began, and the window.
    since: Option<(Instant, Duration)>,
    /// The sum over the batches since then, in percent.
    pub(super) sum: usize,
    percent: Option<usize>,
}

impl Fill {
    pub(super) fn since(now: Instant, window: Duration) -> Self {
        Self {
            since: Some((now, window)),
            ..Self::default()
        }
    }

    pub(super) fn measure(&mut self, now: Instant) -> Option<usize> {
        let (since, window) = self.since?;
        let elapsed = now.saturating_duration_since(since);
        if elapsed >= FILL_INTERVAL
            && (elapsed >= window * FILL_WINDOWS || self.sum >= FILL_PERCENT)
        {
            let percent = self.sum as u128 * window.as_millis() / elapsed.as_millis();
            self.percent = usize::try_from(percent).ok();
            self.since = Some((now, window));
            self.sum = 0;
        }
        self.percent
    }
}
