//! The figures of the page.

use serde::Serialize;

use crate::simulation::{Outcome, Second};

/// Over all runs of one rule in one scenario.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Score {
    /// Refused at the first attempt of what was offered, less what one key makes unavoidable.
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

/// Refused less than this part of a second's load is no overload: a peak of one second in a shard that is nearly full.
const OVERLOAD_FROM: f64 = 0.01;
/// An overload is over when nothing was refused for so long.
const OVER_AFTER_SECS: usize = 60;

impl Score {
    pub(crate) fn of(outcomes: &[Outcome], adapted_from: usize) -> Self {
        let mut overloads: Vec<_> = outcomes.iter().flat_map(overloads).collect();
        overloads.sort_unstable();
        let from = |first: usize| outcomes.iter().flat_map(move |it| &it.seconds[first..]);
        let seconds = from(0).count() as f64;
        let sum = |first, of: fn(&Second) -> f64| from(first).map(of).sum::<f64>();
        let throttled = |first| 100.0 * sum(first, |it| it.refused) / sum(first, |it| it.offered);
        let delay = |first| from(first).map(|it| it.delay).fold(0.0, f64::max);
        let reshards: u64 = outcomes.iter().map(|it| it.reshards).sum();
        Self {
            throttled_percent: throttled(0),
            adapted_throttled_percent: throttled(adapted_from),
            resolved_p50_secs: quantile(&overloads, 0.5),
            resolved_p99_secs: quantile(&overloads, 0.99),
            reshards_per_day: reshards as f64 * 86_400.0 / seconds,
            open_shards: sum(0, |it| it.shards) / seconds,
            closed_shards: sum(0, |it| it.closed_shards) / seconds,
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

fn overloads(outcome: &Outcome) -> Vec<usize> {
    let refused = outcome.seconds.iter().enumerate();
    let refused = refused.filter(|(_, it)| it.refused > OVERLOAD_FROM * it.offered);
    let mut lengths = Vec::new();
    let mut current: Option<(usize, usize)> = None;
    for (second, _) in refused {
        current = match current {
            Some((first, last)) if second - last <= OVER_AFTER_SECS => Some((first, second)),
            Some((first, last)) => {
                lengths.push(last - first + 1);
                Some((second, second))
            }
            None => Some((second, second)),
        };
    }
    lengths.extend(current.map(|(first, last)| last - first + 1));
    lengths
}

fn quantile(sorted: &[usize], part: f64) -> f64 {
    let place = (part * sorted.len().saturating_sub(1) as f64).round() as usize;
    sorted.get(place).copied().unwrap_or(0) as f64
}
