//! Keeps what a mirror has learnt about the consumers of its source, and says where each would continue in its target. Pure.

use serde::{Deserialize, Serialize};

use super::timeline::{Point, Timeline};
use super::{ConsumerDetail, ConsumerPosition, PositionReport};

/// A consumer starts this much earlier than the timeline says, because the pods of a site date records by different clocks.
const MARGIN_MILLIS: i64 = 10_000;
/// A mirror estimates the time of its server, so the time may go back by this much without a change of the clock.
const JITTER_MILLIS: i64 = 2_000;
/// A consumer that is behind by less than this is taken to be running.
const RUNNING_LAG_MAX_MILLIS: i64 = 15_000;

/// The entry `source-consumers/PIPE`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CarriedPositions {
    /// The generation of the mirror's lease.
    generation: u64,
    /// When the mirror asked for `report`, by the clock of its own server.
    pub asked_at: i64,
    /// The last report. A position that it lacks is that of an earlier report.
    pub report: PositionReport,
    timeline: Timeline,
}

impl CarriedPositions {
    /// Adds a report to what was known `before`.
    pub fn after(
        before: Option<Self>,
        generation: u64,
        asked_at: i64,
        mut report: PositionReport,
    ) -> Self {
        let before = before.filter(|before| before.report.origin_id == report.origin_id);
        if let Some(before) = &before {
            for consumer in &mut report.consumers {
                before.complete(consumer);
            }
        }

        let continued = before.filter(|before| {
            // The points from before the opposite mirror say nothing about the records that it brings.
            let has_new_way_back = report.way_back.is_some() && before.report.way_back.is_none();
            let has_clock_gone_back = asked_at < before.asked_at - JITTER_MILLIS;
            before.generation == generation && !has_new_way_back && !has_clock_gone_back
        });
        let mut timeline = continued.map(|it| it.timeline).unwrap_or_default();
        if let Some(point) = point(asked_at, &report) {
            timeline.push(point);
        }
        Self {
            generation,
            asked_at,
            report,
            timeline,
        }
    }

    /// Gives `consumer` its last known position, if the source cannot tell it now.
    fn complete(&self, consumer: &mut ConsumerPosition) {
        let mut known = self.report.consumers.iter();
        let known = known.find(|it| it.kind == consumer.kind && it.name == consumer.name);
        if let Some(known) = known.filter(|_| consumer.processed_until.is_none()) {
            consumer.processed_until = known.processed_until;
            if consumer.detail == ConsumerDetail::IsAmbiguous {
                consumer.detail = known.detail;
            }
        }
    }

    /// The time before which `consumer` has processed all records of the target. 0 if there is no such time.
    pub fn start_of(&self, consumer: &ConsumerPosition) -> i64 {
        let position = consumer.processed_until;
        let local = position.and_then(|position| self.timeline.translate(position));
        local.map_or(0, |local| local.saturating_sub(MARGIN_MILLIS).max(0))
    }

    /// The source had the records that arrived in the target before this time, or no mirror copies them.
    pub fn copied_back_until(&self) -> Option<i64> {
        self.timeline.newest().map(|newest| newest.local)
    }

    /// Whether `consumer` runs, but has not yet passed the records that the opposite mirror has lately caught up with.
    pub fn is_settling(&self, consumer: &ConsumerPosition) -> bool {
        let Some((newest, position)) = self.timeline.newest().zip(consumer.processed_until) else {
            return false;
        };
        let lag = newest.source.saturating_sub(position);
        let ordinary_start = newest.local.saturating_sub(lag) - MARGIN_MILLIS;
        lag < RUNNING_LAG_MAX_MILLIS && self.start_of(consumer) < ordinary_start - MARGIN_MILLIS
    }
}

/// What a report proves about a consumer that has processed all records before `report.time`. `None` if it proves nothing.
///
/// Each copy that arrived in the target before `asked_at` has an original from before the report, so the consumer has processed it.
/// But the target can also have records of its own, such as those of an outage. The consumer has seen only those that the
/// opposite mirror had copied by then.
fn point(asked_at: i64, report: &PositionReport) -> Option<Point> {
    let lag_of_way_back = match report.way_back {
        Some(way_back) => report.time.saturating_sub(way_back.copied_until?).max(0),
        None => 0,
    };
    Some(Point {
        source: report.time,
        local: asked_at.saturating_sub(lag_of_way_back),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::failover::{PositionKind, WayBack};

    /// The clock of the source is this much ahead.
    const SKEW: i64 = 5_000;

    /// A report at the local time `now`. All arguments are local times in seconds.
    fn report(now: i64, copied_back: Option<i64>, processed: Option<i64>) -> PositionReport {
        let at_source = |seconds: i64| (seconds + SKEW) * 1_000;
        PositionReport {
            origin_id: 7,
            time: at_source(now),
            way_back: copied_back.map(|until| WayBack {
                copied_until: Some(at_source(until)),
            }),
            consumers: vec![ConsumerPosition {
                kind: PositionKind::Application,
                name: "billing".to_owned(),
                processed_until: processed.map(at_source),
                role: None,
                detail: ConsumerDetail::Ordinary,
            }],
        }
    }

    fn carried(reports: impl IntoIterator<Item = PositionReport>) -> CarriedPositions {
        let add = |before, report: PositionReport| {
            let asked_at = report.time - SKEW * 1_000;
            Some(CarriedPositions::after(before, 0, asked_at, report))
        };
        reports.into_iter().fold(None, add).expect("a report")
    }

    fn start(carried: &CarriedPositions) -> i64 {
        carried.start_of(&carried.report.consumers[0]) / 1_000
    }

    #[test]
    fn a_consumer_starts_shortly_before_its_position_however_far_behind_it_is() {
        let reports = |position: i64| {
            (100..4_000).map(move |now| report(now, Some(now - 2), Some(position.min(now))))
        };
        assert_eq!(start(&carried(reports(4_000))), 3_987);
        assert_eq!(start(&carried(reports(500))), 487);
        // The mirror has started after that position.
        assert_eq!(start(&carried(reports(50))), 0);
    }

    #[test]
    fn a_consumer_that_has_not_passed_the_late_records_starts_before_them() {
        // This site was lost at 200 and is back at 900. Its last records reach the source at 910.
        let history = |position: i64| {
            let before = (100..200).map(|now| report(now, Some(now), Some(now)));
            let catching_up = (900..910).map(|now| report(now, Some(199), Some(now)));
            let after = (910..915).map(move |now| report(now, Some(now), Some(position)));
            carried(before.chain(catching_up).chain(after))
        };
        let behind = history(908);
        assert!(start(&behind) <= 199 - 10);
        assert!(behind.is_settling(&behind.report.consumers[0]));

        let passed = history(912);
        assert_eq!(start(&passed), 901);
        assert!(!passed.is_settling(&passed.report.consumers[0]));
    }

    #[test]
    fn an_unknown_position_is_the_last_known_one_of_the_same_stream() {
        let known = [report(100, None, Some(100)), report(200, None, None)];
        assert_eq!(start(&carried(known.clone())), 90);
        let of_new_stream = PositionReport {
            origin_id: 8,
            ..report(300, None, None)
        };
        assert_eq!(start(&carried(known.into_iter().chain([of_new_stream]))), 0);
    }

    #[test]
    fn a_new_opposite_mirror_voids_the_earlier_points() {
        let reports = [
            report(100, None, Some(100)),
            report(200, Some(50), Some(150)),
        ];
        assert_eq!(start(&carried(reports)), 0);
    }

    #[test]
    fn a_local_clock_that_was_set_back_voids_the_earlier_points() {
        let before = carried([report(100, None, Some(100))]);
        let after = CarriedPositions::after(Some(before), 0, 40_000, report(102, None, Some(101)));
        assert_eq!(start(&after), 0);
    }

    #[test]
    fn the_entry_has_golden_bytes() {
        let stored = json!({
            "Generation": 0,
            "AskedAt": 102_000,
            "Report": {
                "OriginId": 7, "Time": 5_102_000, "WayBack": { "CopiedUntil": 5_101_000 },
                "Consumers": [{
                    "Kind": "Application", "Name": "billing", "ProcessedUntil": 5_100_000, "Role": null, "Detail": "Ordinary",
                }],
            },
            "Timeline": {
                "Spans": [{ "First": { "Source": 5_100_000, "Local": 99_000 }, "DistanceMin": 5_003_000, "DistanceMax": 5_003_000 }],
                "Newest": { "Source": 5_102_000, "Local": 101_000 },
            },
        });
        let entry = carried([100, 102].map(|now| report(now, Some(now - 1), Some(100))));
        assert_eq!(json!(entry), stored);
        assert_eq!(serde_json::from_value(stored).ok(), Some(entry));
    }
}
