//! Computes the figures of the report from the outcomes of runs.

use serde::Serialize;

use crate::simulation::{Outcome, Second};

/// The figures over all runs of one rule in one scenario.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Score {
    /// The part of the offered load that was refused at the first attempt, less what a single key makes unavoidable.
    pub(crate) throttled_percent: f64,
    /// The same, from when the rule has had the time to adapt.
    pub(crate) adapted_throttled_percent: f64,
    /// From the first refused record of an overload to its last.
    pub(crate) resolved_p50_secs: f64,
    pub(crate) resolved_p99_secs: f64,
    pub(crate) reshards_per_day: f64,
    /// Means over time. A closed shard counts for a day.
    pub(crate) open_shards: f64,
    pub(crate) closed_shards: f64,
    /// The greatest delay of the consumer, and the same from when the rule has had the time to adapt.
    pub(crate) delay_max_secs: f64,
    pub(crate) adapted_delay_max_secs: f64,
}

/// A second counts as overloaded if more than this part of its load is refused. Less is only a short peak in a shard that is
/// nearly full.
const OVERLOAD_FROM: f64 = 0.01;
/// An overload is over when nothing was refused for so long.
const OVER_AFTER_SECS: usize = 60;

impl Score {
    pub(crate) fn of(outcomes: &[Outcome], adapted_from: usize) -> Self {
        let mut overloads: Vec<_> = outcomes.iter().flat_map(overloads).collect();
        overloads.sort_unstable();
        let from = |first: usize| {
            outcomes
                .iter()
                .flat_map(move |outcome| &outcome.seconds[first..])
        };
        let seconds = from(0).count() as f64;
        let sum = |first, of: fn(&Second) -> f64| from(first).map(of).sum::<f64>();
        let throttled = |first| {
            100.0 * sum(first, |second| second.refused) / sum(first, |second| second.offered)
        };
        let delay = |first| from(first).map(|second| second.delay).fold(0.0, f64::max);
        let reshards: u64 = outcomes.iter().map(|outcome| outcome.reshards).sum();
        Self {
            throttled_percent: throttled(0),
            adapted_throttled_percent: throttled(adapted_from),
            resolved_p50_secs: quantile(&overloads, 0.5),
            resolved_p99_secs: quantile(&overloads, 0.99),
            reshards_per_day: reshards as f64 * 86_400.0 / seconds,
            open_shards: sum(0, |second| second.shards) / seconds,
            closed_shards: sum(0, |second| second.closed_shards) / seconds,
            delay_max_secs: delay(0),
            adapted_delay_max_secs: delay(adapted_from),
        }
    }
}

impl std::fmt::Display for Score {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "throttled {:7.4} % ({:7.4})  resolved {:3.0} {:4.0} s  reshards {:5.1}  open {:5.1}  closed {:6.1}  delay {:4.0} s ({:4.0})",
            self.throttled_percent,
            self.adapted_throttled_percent,
            self.resolved_p50_secs,
            self.resolved_p99_secs,
            self.reshards_per_day,
            self.open_shards,
            self.closed_shards,
            self.delay_max_secs,
            self.adapted_delay_max_secs,
        )
    }
}

/// The length of each overload, in seconds.
fn overloads(outcome: &Outcome) -> Vec<usize> {
    let overloaded: Vec<_> = outcome
        .seconds
        .iter()
        .enumerate()
        .filter(|(_, second)| second.refused > OVERLOAD_FROM * second.offered)
        .map(|(index, _)| index)
        .collect();
    overloaded
        .chunk_by(|earlier, later| later - earlier <= OVER_AFTER_SECS)
        .map(|overload| overload[overload.len() - 1] - overload[0] + 1)
        .collect()
}

fn quantile(sorted: &[usize], part: f64) -> f64 {
    let place = (part * sorted.len().saturating_sub(1) as f64).round() as usize;
    sorted.get(place).copied().unwrap_or(0) as f64
}
