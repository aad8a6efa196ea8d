//! Translates a position at the source of a mirror into one in its target, without comparing the clocks of the two sites.
//!
//! Each report of the source gives a [`Point`]. A consumer that is a day behind needs the point of a day ago, and there is one every
//! few seconds. But while the mirrors keep up, all points have about the same distance between their two times. So one [`Span`]
//! stands for all of them, and a new span begins only when a mirror or the link changes its pace.
//!
//! **Invariant:** a translated time is never later than that of the last point before the position.

use serde::{Deserialize, Serialize};

use super::{LocalTime, SourceTime};

/// Neighbours become one span if that makes no translation earlier by more than this.
const SPREAD_MAX_MILLIS: i64 = 4_000;
/// Beyond this number, the most similar neighbours become one span whatever their spread.
const SPANS_MAX: usize = 64;

/// A consumer that has processed the records before `source` at the source has processed those before `local` in the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Point {
    pub(super) source: SourceTime,
    pub(super) local: LocalTime,
}

/// The points from `first` up to the next span. The *distance* of a point is from its `local` to the `source` of the next point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Span {
    first: Point,
    distance_min: i64,
    distance_max: i64,
}

impl Span {
    fn joined(self, next: Self) -> Self {
        Self {
            first: self.first,
            distance_min: self.distance_min.min(next.distance_min),
            distance_max: self.distance_max.max(next.distance_max),
        }
    }

    fn spread(self) -> i64 {
        self.distance_max.saturating_sub(self.distance_min)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Timeline {
    spans: Vec<Span>,
    newest: Option<Point>,
}

impl Timeline {
    pub(super) fn newest(&self) -> Option<Point> {
        self.newest
    }

    /// Ignores the point while the clock of the source is before a time that it has shown already, because the records of both
    /// periods have the same times.
    pub(super) fn push(&mut self, point: Point) {
        if let Some(previous) = self.newest {
            if point.source <= previous.source {
                return;
            }
            let distance = point.source.0.saturating_sub(previous.local.0);
            self.spans.push(Span {
                first: previous,
                distance_min: distance,
                distance_max: distance,
            });
            self.join_most_similar();
        }
        self.newest = Some(point);
    }

    fn join_most_similar(&mut self) {
        let candidates = self.spans.windows(2).map(|pair| pair[0].joined(pair[1]));
        let best = candidates.enumerate().min_by_key(|(_, span)| span.spread());
        if let Some((index, joined)) = best
            && (joined.spread() <= SPREAD_MAX_MILLIS || self.spans.len() > SPANS_MAX)
        {
            self.spans[index] = joined;
            self.spans.remove(index + 1);
        }
    }

    /// `None` if the position is before the first point.
    pub(super) fn translate(&self, source: SourceTime) -> Option<LocalTime> {
        if let Some(newest) = self.newest.filter(|newest| newest.source <= source) {
            return Some(newest.local);
        }
        let span = self.spans.iter().rfind(|it| it.first.source <= source)?;
        let by_distance = LocalTime(source.0.saturating_sub(span.distance_max));
        Some(by_distance.max(span.first.local))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeline(points: &[Point]) -> Timeline {
        let mut timeline = Timeline::default();
        for point in points {
            timeline.push(*point);
        }
        timeline
    }

    /// A point every 2 s. The clock of the source is an hour ahead, and the opposite mirror is behind by `lag`.
    fn points(count: i64, lag: impl Fn(i64) -> i64) -> Vec<Point> {
        let point = |step| Point {
            source: SourceTime(3_600_000 + step * 2_000),
            local: LocalTime(step * 2_000 - lag(step)),
        };
        (0..count).map(point).collect()
    }

    #[test]
    fn a_day_at_one_pace_is_one_span_and_stays_exact() {
        let points = points(43_200, |step| step % 3 * 1_000);
        let timeline = timeline(&points);
        assert_eq!(timeline.spans.len(), 1);
        assert_eq!(timeline.translate(SourceTime(points[0].source.0 - 1)), None);
        for point in points.iter().step_by(1_000) {
            let local = timeline.translate(point.source).expect("a time");
            assert!((point.local.minus(4_000)..=point.local).contains(&local));
        }
    }

    #[test]
    fn an_outage_makes_only_its_own_period_inexact() {
        let mut points = points(1_000, |_| 0);
        points.drain(300..600);
        let timeline = timeline(&points);
        let translate = |step: i64| timeline.translate(SourceTime(3_600_000 + step * 2_000));
        assert_eq!(translate(200), Some(LocalTime(199 * 2_000)));
        assert_eq!(translate(599), Some(LocalTime(299 * 2_000)));
        assert_eq!(translate(700), Some(LocalTime(699 * 2_000)));
    }

    #[test]
    fn no_translation_is_too_late_when_the_pace_changes_all_the_time() {
        let points = points(2_000, |step| step * step % 97 * 1_000);
        let timeline = timeline(&points);
        assert_eq!(timeline.spans.len(), SPANS_MAX);
        let mut proven = LocalTime(i64::MIN);
        for point in &points {
            proven = proven.max(point.local);
            for source in [point.source, SourceTime(point.source.0 + 1_999)] {
                assert!(timeline.translate(source).expect("a time") <= proven);
            }
        }
    }

    #[test]
    fn a_clock_that_was_set_back_at_the_source_holds_the_translation() {
        let point = |source, local| Point {
            source: SourceTime(source),
            local: LocalTime(local),
        };
        let timeline = timeline(&[point(100, 10), point(200, 20), point(150, 30)]);
        assert_eq!(timeline.translate(SourceTime(160)), Some(LocalTime(10)));
        assert_eq!(timeline.newest(), Some(point(200, 20)));
    }
}
