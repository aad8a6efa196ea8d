//! Turns the counters of periods into rates, curves and loads. Pure.

use std::time::Duration;

use anabranch_domain::quota::ShardLimits;
use anabranch_domain::{LoadCounts, LoadPeriod, Resolution, Timestamp};

use crate::health::is_throttled;
use crate::shapes::{Curve, Limits, Rates};

/// How far the rates look back.
const RATE_WINDOW: Duration = Duration::from_mins(1);
/// How far a warning about the write load looks back. With the period that has begun, it ends within 15 seconds.
const RECENT_WINDOW: Duration = Duration::from_secs(10);

/// What was counted from `since` on.
pub(crate) fn sum(periods: &[LoadPeriod], since: Timestamp) -> LoadCounts {
    let mut total = LoadCounts::default();
    for period in periods.iter().filter(|it| it.start >= since) {
        total += period.counts;
    }
    total
}

/// How much of the last minute is counted for something that exists since `since`.
pub(crate) fn counted_time(since: Timestamp, now: Timestamp) -> Duration {
    // A start in the future comes from a clock that was ahead.
    if since > now.plus(RATE_WINDOW) {
        return RATE_WINDOW;
    }
    let period = Resolution::FiveSeconds;
    let counted = period.start_of(now).saturating_since(since);
    counted.clamp(period.period(), RATE_WINDOW)
}

/// The start of the last minute, at the border of a period.
pub(crate) fn last_minute(now: Timestamp) -> Timestamp {
    Resolution::FiveSeconds.start_of(now.minus(RATE_WINDOW))
}

#[allow(clippy::cast_precision_loss, reason = "a rate")]
pub(crate) fn rates(counts: LoadCounts, time: Duration) -> Rates {
    let per_second = |count: u64| count as f64 / time.as_secs_f64();
    Rates {
        incoming_bytes: per_second(counts.accepted_bytes),
        incoming_records: per_second(counts.accepted_records),
        outgoing_bytes: per_second(counts.read_bytes),
        throttled_records: per_second(counts.refused_records),
    }
}

/// The share of the write limit that producers use, also with throttled records. 0 without limits.
#[allow(clippy::cast_precision_loss, reason = "a share")]
pub(crate) fn load(counts: LoadCounts, time: Duration, limits: &ShardLimits) -> f64 {
    let share = |accepted: u64, refused: u64, limit: Option<u64>| {
        let capacity = limit? as f64 * time.as_secs_f64();
        (capacity > 0.0).then(|| (accepted + refused) as f64 / capacity)
    };
    let bytes = share(
        counts.accepted_bytes,
        counts.refused_bytes,
        limits.write_bytes_per_sec,
    );
    let records = share(
        counts.accepted_records,
        counts.refused_records,
        limits.write_records_per_sec,
    );
    bytes.unwrap_or(0.0).max(records.unwrap_or(0.0))
}

fn recent_start(now: Timestamp) -> Timestamp {
    Resolution::FiveSeconds.start_of(now.minus(RECENT_WINDOW))
}

/// `of_minute`, without throttled records if the throttling has ended.
pub(crate) fn lasting_rates(of_minute: Rates, periods: &[LoadPeriod], now: Timestamp) -> Rates {
    if is_throttled(rates(sum(periods, recent_start(now)), RECENT_WINDOW)) {
        return of_minute;
    }
    Rates {
        throttled_records: 0.0,
        ..of_minute
    }
}

/// The highest load of the last seconds.
pub(crate) fn recent_load(periods: &[LoadPeriod], limits: &ShardLimits, now: Timestamp) -> f64 {
    let since = recent_start(now);
    let recent = periods.iter().filter(|it| it.start >= since);
    let loads = recent.map(|period| load(period.counts, Resolution::FiveSeconds.period(), limits));
    loads.fold(0.0, f64::max)
}

/// A curve of `count` steps. `None` without traffic.
pub(crate) fn curve<'a>(
    periods: impl Iterator<Item = &'a LoadPeriod>,
    start: Timestamp,
    step: Duration,
    count: usize,
) -> Option<Curve> {
    let mut sums = vec![LoadCounts::default(); count];
    let mut has_traffic = false;
    for period in periods.filter(|it| it.start >= start) {
        if let Some(sum) = sums.get_mut(index(period.start, start, step)) {
            *sum += period.counts;
            has_traffic = true;
        }
    }
    let secs = step.as_secs().max(1);
    let series = |of: fn(&LoadCounts) -> u64| sums.iter().map(|counts| of(counts) / secs).collect();
    has_traffic.then(|| Curve {
        start: start.as_millis(),
        step: step.as_secs() * 1_000,
        incoming_bytes: series(|it| it.accepted_bytes),
        incoming_records: series(|it| it.accepted_records),
        outgoing_bytes: series(|it| it.read_bytes),
        throttled_records: series(|it| it.refused_records),
    })
}

/// The step that contains `time`.
pub(crate) fn index(time: Timestamp, start: Timestamp, step: Duration) -> usize {
    let steps = time.saturating_since(start).as_millis() / step.as_millis().max(1);
    usize::try_from(steps).unwrap_or(usize::MAX)
}

pub(crate) fn limits(limits: &ShardLimits) -> Limits {
    Limits {
        write_bytes: limits.write_bytes_per_sec,
        write_records: limits.write_records_per_sec,
        read_bytes: limits.read_bytes_per_sec,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Timestamp = Timestamp::from_secs(1_700_000_100);

    #[test]
    fn a_shard_from_the_future_has_the_rates_of_a_whole_minute() {
        let ahead = START.plus(Duration::from_hours(24));
        assert_eq!(counted_time(ahead, START), RATE_WINDOW);
        assert_eq!(counted_time(START, START), Duration::from_secs(5));
    }

    fn period(second: u64, accepted_bytes: u64, refused_records: u64) -> LoadPeriod {
        LoadPeriod {
            start: START.plus(Duration::from_secs(second)),
            counts: LoadCounts {
                accepted_bytes,
                refused_records,
                ..LoadCounts::default()
            },
        }
    }

    #[test]
    fn a_curve_has_the_average_of_each_step() {
        let periods = [period(0, 100, 0), period(5, 200, 30), period(15, 30, 0)];
        let drawn = curve(periods.iter(), START, Duration::from_secs(15), 2).expect("traffic");
        assert_eq!(drawn.incoming_bytes, [20, 2]);
        assert_eq!(drawn.throttled_records, [2, 0]);
        assert!(curve([].iter(), START, Duration::from_secs(15), 2).is_none());
    }

    #[test]
    fn throttling_and_a_high_load_count_for_at_most_15_seconds() {
        let periods = [period(0, 10 << 20, 30_000)];
        let of_minute = rates(periods[0].counts, RATE_WINDOW);
        for (second, lasts) in [(5, true), (14, true), (15, false), (59, false)] {
            let now = START.plus(Duration::from_secs(second));
            let lasting = lasting_rates(of_minute, &periods, now);
            assert_eq!(is_throttled(lasting), lasts, "{second}");
            let load = recent_load(&periods, &ShardLimits::aws(), now);
            assert_eq!(load > 1.0, lasts, "{second}");
        }
    }

    #[test]
    fn the_rates_of_a_new_shard_cover_its_lifetime() {
        let now = START.plus(Duration::from_secs(23));
        for (age, counted) in [(1, 5), (23, 20), (300, 60)] {
            let since = now.minus(Duration::from_secs(age));
            assert_eq!(counted_time(since, now).as_secs(), counted);
        }
    }

    #[test]
    fn the_load_includes_refused_records_and_the_nearer_limit() {
        let limits = ShardLimits::aws();
        let counts = LoadCounts {
            accepted_bytes: 30 << 20,
            accepted_records: 30_000,
            refused_records: 60_000,
            ..LoadCounts::default()
        };
        let load = load(counts, Duration::from_mins(1), &limits);
        assert!((load - 1.5).abs() < 1e-9, "{load}");
    }
}
