//! Exponentially weighted averages of a shard's load, and the load to expect from them.

use std::time::Duration;

use anabranch_domain::load_meter::{LoadReport, RATE_WINDOW};

/// The time constant of the fast average. It is short enough to detect a step within two scrapes.
const FAST: Duration = Duration::from_secs(15);
/// The time constant of the slow average. It is long enough to ignore a burst of a few seconds.
const SLOW: Duration = Duration::from_mins(1);

/// The averages of one shard, as fractions of its write limit.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Averages {
    /// Over 15 s.
    pub(crate) fast: f64,
    /// Over 60 s.
    pub(crate) slow: f64,
    /// The load at the end of the newest reading if the shard throttles, estimated by [`surge`]. Otherwise zero.
    surge: f64,
}

impl Averages {
    pub(crate) fn of(report: &LoadReport) -> Self {
        Self {
            fast: report.load,
            slow: report.load,
            surge: 0.0,
        }
    }

    /// Adds a report that was made `passed` after the previous one.
    pub(crate) fn update(&mut self, report: &LoadReport, passed: Duration) {
        self.surge = surge(self.slow.min(self.fast), report);
        self.fast += (report.load - self.fast) * weight(passed, FAST);
        self.slow += (report.load - self.slow) * weight(passed, SLOW);
    }

    /// The load to plan for. During growth the averages lag behind, so the difference between them is added.
    pub(crate) fn demand(&self) -> f64 {
        let growth = (self.fast - self.slow).max(0.0);
        self.slow.max(self.fast + growth).max(self.surge)
    }
}

/// The weight of a new value, `passed` after the previous one, in an exponential average with the time constant `over`.
pub(crate) fn weight(passed: Duration, over: Duration) -> f64 {
    1.0 - (-passed.div_duration_f64(over)).exp()
}

/// Estimates the load of a throttling shard at the end of a reading, given the load `before` the reading.
///
/// A step usually starts within a reading, whose mean is then too low. If a load of `r` lasts `t` seconds, its volume is
/// `r t` and its peak `r t / (1 + t)`. Both together give `t`. A batch counts as if it had taken one second.
fn surge(before: f64, report: &LoadReport) -> f64 {
    let window = RATE_WINDOW.as_secs_f64();
    if report.throttled <= 0.0 {
        return 0.0;
    }
    if report.is_held_back() || report.peak <= 1.0 || report.peak_age_secs > window {
        return report.load;
    }
    let base = before.min(report.load);
    let volume = (report.load - base) * window;
    let estimated_secs = (volume - report.peak) / (report.peak - base).max(0.1);
    // A producer that sends once a second has sent for `t + 1` seconds.
    let secs = (estimated_secs + 0.5).clamp(1.0, window);
    base + volume / secs
}
