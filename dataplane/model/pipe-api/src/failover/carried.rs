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
/// How long the positions in a replaced stream count. Without a failover in this time, the replacement was probably intended.
const FORMER_KEPT_MILLIS: i64 = 24 * 60 * 60 * 1_000;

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
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    former: Vec<FormerConsumer>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    jump: Option<ClockJump>,
}

/// The local clock has jumped ahead of that of the source, for example when this site returned. The records that wait for the opposite
/// mirror have the times of the old clock, so the old offset applies until that mirror has passed the jump.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ClockJump {
    /// The local time minus that of the source, in milliseconds.
    offset_before: i64,
    /// By the clock of the source.
    noticed_at: i64,
}

/// A consumer of a stream that the source has lost. A site that returns empty creates its consumers again or not at all, and
/// neither says what they have processed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct FormerConsumer {
    consumer: ConsumerPosition,
    start: i64,
    seen_at: i64,
    expires_at: i64,
}

impl CarriedPositions {
    /// Adds a report to what was known `before`.
    pub fn after(
        before: Option<Self>,
        generation: u64,
        asked_at: i64,
        mut report: PositionReport,
    ) -> Self {
        let former = before.as_ref().map(|it| it.former_after(asked_at, &report));
        let jump = before
            .as_ref()
            .and_then(|it| it.jump_after(asked_at, &report));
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
        if let Some(point) = point(asked_at, &report, jump) {
            timeline.push(point);
        }
        Self {
            generation,
            asked_at,
            report,
            timeline,
            former: former.unwrap_or_default(),
            jump,
        }
    }

    /// The jump that still counts after `report`.
    fn jump_after(&self, asked_at: i64, report: &PositionReport) -> Option<ClockJump> {
        let offset_before = self.asked_at.saturating_sub(self.report.time);
        let offset = asked_at.saturating_sub(report.time);
        let new = (offset.saturating_sub(offset_before) > JITTER_MILLIS).then(|| ClockJump {
            offset_before: self
                .jump
                .map_or(offset_before, |it| it.offset_before.min(offset_before)),
            noticed_at: report.time,
        });
        let copied_until = report.way_back.and_then(|it| it.copied_until);
        new.or(self.jump)
            .filter(|it| copied_until < Some(it.noticed_at))
    }

    /// A consumer that has a role at the source has failed over since the loss.
    fn former_after(&self, asked_at: i64, report: &PositionReport) -> Vec<FormerConsumer> {
        let mut former = self.former.clone();
        if self.report.origin_id != report.origin_id {
            let lost = (self.report.consumers.iter()).filter(|it| self.former(it).is_none());
            former.extend(lost.map(|consumer| FormerConsumer {
                consumer: consumer.clone(),
                start: self.start_of(consumer),
                seen_at: self.asked_at,
                expires_at: asked_at.saturating_add(FORMER_KEPT_MILLIS),
            }));
        }
        former.retain(|it| {
            let role = report.find(&it.consumer).and_then(|now| now.role);
            asked_at < it.expires_at && role.is_none()
        });
        former
    }

    fn former(&self, consumer: &ConsumerPosition) -> Option<&FormerConsumer> {
        self.former.iter().find(|it| it.consumer.is(consumer))
    }

    /// The consumers that a failover takes.
    pub fn consumers(&self) -> impl Iterator<Item = &ConsumerPosition> {
        let former = self.former.iter().map(|it| &it.consumer);
        let missing = former.filter(|it| self.report.find(it).is_none());
        self.report.consumers.iter().chain(missing)
    }

    /// When the mirror asked for the position from which `consumer` would continue.
    pub fn seen_at(&self, consumer: &ConsumerPosition) -> i64 {
        self.former(consumer).map_or(self.asked_at, |it| it.seen_at)
    }

    /// Gives `consumer` its last known position, if the source cannot tell it now.
    fn complete(&self, consumer: &mut ConsumerPosition) {
        let known = self.report.find(consumer);
        if let Some(known) = known.filter(|_| consumer.processed_until.is_none()) {
            consumer.processed_until = known.processed_until;
            if consumer.detail == ConsumerDetail::IsAmbiguous {
                consumer.detail = known.detail;
            }
        }
    }

    /// The time before which `consumer` has processed all records of the target. 0 if there is no such time.
    pub fn start_of(&self, consumer: &ConsumerPosition) -> i64 {
        if let Some(former) = self.former(consumer) {
            return former.start;
        }
        let position = consumer.processed_until;
        let local = position.and_then(|position| self.timeline.translate(position));
        local.map_or(0, |local| local.saturating_sub(MARGIN_MILLIS).max(0))
    }

    /// The source had the records that arrived in the target before this time, or no mirror copies them.
    pub fn copied_back_until(&self) -> Option<i64> {
        self.timeline.newest().map(|newest| newest.local)
    }

    /// Whether `consumer` runs, but would repeat a backlog that one of the two mirrors has lately caught up with. This mirror had
    /// its last one at `behind_at`.
    pub fn is_settling(&self, consumer: &ConsumerPosition, behind_at: Option<i64>) -> bool {
        let Some((newest, position)) = self.timeline.newest().zip(consumer.processed_until) else {
            return false;
        };
        let lag = newest.source.saturating_sub(position);
        let ordinary_start = newest.local.saturating_sub(lag) - MARGIN_MILLIS;
        let start = self.start_of(consumer);
        self.former(consumer).is_none()
            && lag < RUNNING_LAG_MAX_MILLIS
            && (start < ordinary_start - MARGIN_MILLIS || Some(start) < behind_at)
    }
}

/// What a report proves about a consumer that has processed all records before `report.time`. `None` if it proves nothing.
///
/// Each copy that arrived in the target before `asked_at` has an original from before the report, so the consumer has processed it.
/// But the target can also have records of its own, such as those of an outage. The consumer has seen only those that the
/// opposite mirror had copied by then.
fn point(asked_at: i64, report: &PositionReport, jump: Option<ClockJump>) -> Option<Point> {
    let mut local = asked_at;
    if let Some(way_back) = report.way_back {
        let offset = asked_at.saturating_sub(report.time);
        let offset = jump.map_or(offset, |it| it.offset_before.min(offset));
        local = local.min(way_back.copied_until?.saturating_add(offset));
    }
    Some(Point {
        source: report.time,
        local,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::failover::{PositionKind, Role, WayBack};

    /// The clock of the source is this much ahead.
    const SKEW: i64 = 5_000;

    /// A report at the local time `now`. All arguments are local times in seconds.
    fn report(now: i64, copied_back: Option<i64>, processed: Option<i64>) -> PositionReport {
        let at_source = |seconds: i64| (seconds + SKEW) * 1_000;
        PositionReport {
            without_way_back_at: None,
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
        assert!(behind.is_settling(&behind.report.consumers[0], None));

        let passed = history(912);
        assert_eq!(start(&passed), 901);
        assert!(!passed.is_settling(&passed.report.consumers[0], Some(900_000)));
        // The copies of the whole outage have arrived within the margin.
        assert!(passed.is_settling(&passed.report.consumers[0], Some(905_000)));
    }

    #[test]
    fn an_unknown_position_is_the_last_known_one() {
        let known = [report(100, None, Some(100)), report(200, None, None)];
        assert_eq!(start(&carried(known)), 90);
    }

    #[test]
    fn the_positions_in_a_lost_stream_count_until_a_failover_or_for_a_day() {
        let of_new_stream = |now| PositionReport {
            origin_id: 8,
            ..report(now, None, Some(now))
        };
        let mut empty = of_new_stream(200);
        empty.consumers.clear();
        let after = |last: PositionReport| {
            let carried = carried([report(100, None, Some(100)), empty.clone(), last]);
            let found = carried.consumers();
            let times = found.map(|it| (carried.start_of(it), carried.seen_at(it)));
            times.collect::<Vec<_>>()
        };
        assert_eq!(after(empty.clone()), [(90_000, 100_000)]);
        assert_eq!(after(of_new_stream(300)), [(90_000, 100_000)]);
        assert_eq!(after(of_new_stream(90_000)), [(89_990_000, 90_000_000)]);

        let mut failed_over = of_new_stream(300);
        failed_over.consumers[0].role = Some(Role {
            failover: 1,
            taken_from: None,
        });
        assert_eq!(after(failed_over), [(290_000, 300_000)]);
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
    fn a_local_clock_that_has_jumped_ahead_does_not_pass_the_late_records() {
        let add = |before, now: i64, copied_back| {
            let report = report(now, Some(copied_back), Some(now));
            CarriedPositions::after(Some(before), 0, (now + 3_600) * 1_000, report)
        };
        for back_at in [201, 205, 900] {
            let mut known = carried([report(200, Some(198), Some(200))]);
            for now in back_at..back_at + 20 {
                known = add(known, now, 199);
                assert_eq!(start(&known), 189, "back at {back_at}, at {now}");
            }
            assert_eq!(start(&add(known, 930, 929)), 3_600 + 919);
        }
    }

    #[test]
    fn a_jump_of_the_clock_outlasts_an_unknown_lag_and_a_move_of_the_mirror() {
        let before = carried([report(200, Some(199), Some(200))]);
        let mut unknown = report(900, None, Some(900));
        unknown.way_back = Some(WayBack { copied_until: None });
        let returned = CarriedPositions::after(Some(before), 0, 4_500_000, unknown);
        for generation in [0, 1] {
            let report = report(902, Some(199), Some(902));
            let after =
                CarriedPositions::after(Some(returned.clone()), generation, 4_502_000, report);
            assert_eq!(start(&after), 189);
        }
    }

    #[test]
    fn a_jump_has_golden_bytes() {
        let before = carried([report(200, Some(199), Some(200))]);
        let entry = CarriedPositions::after(Some(before), 0, 900_000, report(202, Some(199), None));
        let jump = json!({ "OffsetBefore": -5_000_000, "NoticedAt": 5_202_000 });
        assert_eq!(json!(entry)["Jump"], jump);
        assert_eq!(serde_json::from_value(json!(entry)).ok(), Some(entry));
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
