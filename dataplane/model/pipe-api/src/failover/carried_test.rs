use serde_json::json;

use super::*;
use crate::failover::WayBack;

/// The clock of the source is this much ahead.
const SKEW: i64 = 5_000;

/// A report at the local time `now`. All arguments are local times in seconds.
fn report(now: i64, copied_back: Option<i64>, processed: Option<i64>) -> Report {
    let at_source = |seconds: i64| SourceTime((seconds + SKEW) * 1_000);
    PositionReport {
        without_way_back_at: None,
        last_arrival: None,
        origin_id: 7,
        time: at_source(now),
        way_back: copied_back.map(|until| WayBack {
            copied_since: None,
            copied_until: Some(at_source(until)),
            has_dead_letters: false,
            has_dropped_records: false,
        }),
        consumers: vec![ConsumerPosition {
            processed_until: processed.map(at_source),
            ..ConsumerPosition::new(PositionKind::Application, "billing")
        }],
    }
}

fn carried(reports: impl IntoIterator<Item = Report>) -> CarriedPositions {
    let add = |before, report: Report| {
        let asked_at = LocalTime(report.time.0 - SKEW * 1_000);
        Some(CarriedPositions::after(before, 0, asked_at, report))
    };
    reports.into_iter().fold(None, add).expect("a report")
}

fn billing(carried: &CarriedPositions) -> CarriedConsumer {
    carried.consumers().next().expect("a consumer")
}

fn start(carried: &CarriedPositions) -> i64 {
    billing(carried).start.0 / 1_000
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
    assert!(behind.is_settling(&billing(&behind), None));

    let passed = history(912);
    assert_eq!(start(&passed), 901);
    assert!(!passed.is_settling(&billing(&passed), Some(LocalTime(900_000))));
    // The copies of the whole outage have arrived within the margin.
    assert!(passed.is_settling(&billing(&passed), Some(LocalTime(905_000))));
}

#[test]
fn an_unknown_position_is_the_last_known_one() {
    let known = [report(100, None, Some(100)), report(200, None, None)];
    let carried = carried(known.into_iter().chain([report(300, None, None)]));
    assert_eq!(start(&carried), 90);
    assert_eq!(billing(&carried).seen_at, LocalTime(100_000));
    let unknown_since = |millis| carried.unknown_since(LocalTime(millis)).count();
    assert_eq!([100_000, 100_001].map(unknown_since), [0, 1]);
}

#[test]
fn a_rebuilt_site_stands_by_and_a_third_site_does_not() {
    let taken_from = |own_id, copied_back| {
        let mut report = report(100, copied_back, Some(100));
        report.consumers[0].role = Some(Role {
            failover: 1,
            command: None,
            taken_from: Some(1),
            placed_at: None,
            standby_since: None,
            lease_generation: None,
        });
        carried([report]).taken_from(own_id).count()
    };
    assert_eq!(taken_from(1, None), 1);
    assert_eq!(taken_from(2, Some(100)), 1);
    assert_eq!(taken_from(2, None), 0);
}

#[test]
fn a_copy_is_behind_only_if_the_source_has_newer_records() {
    let is_behind = |last_arrival: Option<i64>, copied_until: i64| {
        let mut report = report(700, None, None);
        report.last_arrival = last_arrival.map(|it| SourceTime((it + SKEW) * 1_000));
        carried([report]).was_copy_behind(LocalTime(copied_until * 1_000))
    };
    assert!(is_behind(Some(101), 100));
    assert!(is_behind(None, 100));
    assert!(!is_behind(Some(99), 100));
    assert!(!is_behind(Some(700), 690));
}

#[test]
fn the_positions_in_a_lost_stream_count_until_a_failover_or_for_a_day() {
    let of_new_stream = |now| PositionReport {
        origin_id: 8,
        ..report(now, None, Some(now))
    };
    let mut empty = of_new_stream(200);
    empty.consumers.clear();
    let after = |last: Report| {
        let carried = carried([report(100, None, Some(100)), empty.clone(), last]);
        let found = carried.consumers();
        let times = found.map(|it| (it.start.0, it.seen_at.0));
        times.collect::<Vec<_>>()
    };
    assert_eq!(after(empty.clone()), [(90_000, 100_000)]);
    assert_eq!(after(of_new_stream(300)), [(90_000, 100_000)]);
    assert_eq!(after(of_new_stream(90_000)), [(89_990_000, 90_000_000)]);

    let mut failed_over = of_new_stream(300);
    failed_over.consumers[0].role = Some(Role {
        failover: 1,
        command: None,
        taken_from: None,
        placed_at: None,
        standby_since: None,
        lease_generation: None,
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
fn a_standby_consumer_does_not_pass_records_while_the_opposite_mirror_has_not_reached_this_site() {
    let start_at = |own_id, has_mirror: bool| {
        let mut report = report(200, None, Some(200));
        report.without_way_back_at = (!has_mirror).then_some(report.time);
        report.consumers[0].role = Some(Role {
            failover: 1,
            command: None,
            taken_from: Some(1),
            placed_at: None,
            standby_since: None,
            lease_generation: None,
        });
        start(&carried([report.with_pending_way_back(own_id)]))
    };
    assert_eq!(start_at(1, true), 0);
    // No mirror will copy the records of a third site, or those of a site whose mirror was deleted.
    assert_eq!(start_at(2, true), 190);
    assert_eq!(start_at(1, false), 190);
}

#[test]
fn a_local_clock_that_was_set_back_voids_the_earlier_points() {
    let before = carried([report(100, None, Some(100))]);
    let after = CarriedPositions::after(
        Some(before),
        0,
        LocalTime(40_000),
        report(102, None, Some(101)),
    );
    assert_eq!(start(&after), 0);
}

#[test]
fn a_local_clock_that_has_jumped_ahead_does_not_pass_the_late_records() {
    let add = |before, now: i64, copied_back| {
        let report = report(now, Some(copied_back), Some(now));
        CarriedPositions::after(Some(before), 0, LocalTime((now + 3_600) * 1_000), report)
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
    unknown.way_back = Some(WayBack {
        copied_since: None,
        copied_until: None,
        has_dead_letters: false,
        has_dropped_records: false,
    });
    let returned = CarriedPositions::after(Some(before), 0, LocalTime(4_500_000), unknown);
    for generation in [0, 1] {
        let report = report(902, Some(199), Some(902));
        let after = CarriedPositions::after(
            Some(returned.clone()),
            generation,
            LocalTime(4_502_000),
            report,
        );
        assert_eq!(start(&after), 189);
    }
}

#[test]
fn a_jump_has_golden_bytes() {
    let before = carried([report(200, Some(199), Some(200))]);
    let entry = CarriedPositions::after(
        Some(before),
        0,
        LocalTime(900_000),
        report(202, Some(199), None),
    );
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

#[test]
fn a_consumer_lacks_the_dead_letters_of_the_opposite_mirror_until_it_has_processed_their_replay() {
    let mut with_letters = report(200, Some(199), Some(190));
    with_letters.way_back = (with_letters.way_back).map(|it| WayBack {
        has_dead_letters: true,
        ..it
    });
    let reports = [
        with_letters,
        report(201, Some(200), Some(195)),
        report(300, Some(299), Some(200)),
        report(301, Some(300), Some(201)),
    ];
    let lacks =
        |count| billing(&carried(reports[..count].to_vec())).originals_since == LocalTime::NEVER;
    assert_eq!([1, 2, 3, 4].map(lacks), [true, true, true, false]);
}

#[test]
fn a_pipe_may_be_taken_while_the_site_of_its_twin_is_silent() {
    let may_be_taken = |detail, own: Option<Role>, now: i64| {
        let mut report = report(100, Some(100), None);
        report.consumers = vec![ConsumerPosition {
            detail,
            ..ConsumerPosition::new(PositionKind::Pipe, "table")
        }];
        carried([report]).may_have_taken("table", own, LocalTime(now * 1_000))
    };
    let taken_at = |seconds: i64| Some(Role::active(None, None, 7, LocalTime(seconds * 1_000)));
    assert!(may_be_taken(ConsumerDetail::IsStandby, None, 200));
    assert!(may_be_taken(ConsumerDetail::IsStandby, taken_at(50), 200));
    assert!(!may_be_taken(ConsumerDetail::IsStandby, taken_at(150), 200));
    assert!(!may_be_taken(ConsumerDetail::IsStandby, None, 105));
    assert!(!may_be_taken(ConsumerDetail::Ordinary, None, 200));
}
