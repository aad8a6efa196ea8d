//! Which window applies when, also on the days when the clocks change, and which windows are invalid.

use super::*;

fn schedule(windows: &str) -> Schedule {
    let spec = format!("{{minShards: 1, maxShards: 64, schedule: [{windows}]}}");
    Schedule::of(&serde_yaml::from_str(&spec).expect("a section"))
}

/// `minute` is in UTC, such as `2027-01-04T07:00`.
fn time(minute: &str) -> Time {
    format!("{minute}:00Z").parse().expect("a time")
}

fn minimum(schedule: &Schedule, minute: &str) -> Option<u32> {
    let active = schedule.at(time(minute)).active;
    active.map(|window| window.min_shards)
}

/// Checks the start and the end of the next window after `now`.
#[track_caller]
fn assert_next(schedule: &Schedule, now: &str, start: &str, end: &str) {
    let next = schedule.at(time(now)).next.expect("a next window");
    let [found, expected] = [[next.start, next.end], [time(start), time(end)]];
    assert_eq!(
        found.map(|it| it.to_string()),
        expected.map(|it| it.to_string())
    );
}

const OFFICE: &str = "{name: office, minShards: 8, timeZone: Europe/Berlin, days: [Mon, Tue, Wed, Thu, Fri], \
                      start: '08:00', end: '18:00'}";

#[test]
fn a_window_applies_from_ten_minutes_before_its_start_until_its_end() {
    let office = schedule(OFFICE);
    // 4 January 2027 is a Monday.
    for (minute, expected) in [
        ("2027-01-04T06:49", None),
        ("2027-01-04T06:50", Some(8)),
        ("2027-01-04T16:59", Some(8)),
        ("2027-01-04T17:00", None),
        ("2027-01-09T12:00", None),
        ("2027-07-05T05:49", None),
        ("2027-07-05T05:50", Some(8)),
        ("2027-07-05T16:00", None),
    ] {
        assert_eq!(minimum(&office, minute), expected, "{minute}");
    }
    let friday = "2027-01-08T12:00";
    assert_next(&office, friday, "2027-01-11T07:00", "2027-01-11T17:00");
}

#[test]
fn a_window_over_midnight_belongs_to_the_day_of_its_start() {
    let night = schedule("{name: a, minShards: 4, days: [Fri], start: '22:00', end: '02:00'}");
    for (minute, expected) in [
        ("2027-01-08T01:00", None),
        ("2027-01-08T23:00", Some(4)),
        ("2027-01-09T01:59", Some(4)),
        ("2027-01-09T23:00", None),
    ] {
        assert_eq!(minimum(&night, minute), expected, "{minute}");
    }
}

#[test]
fn the_lead_time_reaches_into_the_day_before() {
    let monday = schedule(
        "{name: a, minShards: 4, days: [Mon], start: '00:00', end: '24:00', leadTimeSeconds: 86400}",
    );
    assert_eq!(minimum(&monday, "2027-01-02T23:59"), None);
    assert_eq!(minimum(&monday, "2027-01-03T00:00"), Some(4));
    assert_eq!(minimum(&monday, "2027-01-04T23:59"), Some(4));
    let sunday = "2027-01-03T00:00";
    assert_next(&monday, sunday, "2027-01-11T00:00", "2027-01-12T00:00");
}

#[test]
fn the_greatest_minimum_of_overlapping_windows_applies() {
    let sale = "{name: sale, minShards: 32, start: '2027-01-04T10:00', end: '2027-01-04T11:00:30'}";
    let small = "{name: small, minShards: 2, start: '00:00', end: '24:00'}";
    let all = schedule(&format!("{OFFICE}, {sale}, {small}"));
    for (minute, expected) in [
        ("09:49", 8),
        ("09:50", 32),
        ("11:00", 32),
        ("11:01", 8),
        ("20:00", 2),
    ] {
        let minute = format!("2027-01-04T{minute}");
        assert_eq!(minimum(&all, &minute), Some(expected), "{minute}");
    }
    let afterwards = schedule(sale).at(time("2027-01-05T00:00"));
    assert_eq!(afterwards, ScheduleState::default());
}

/// Berlin skips 02:00 to 03:00 on 28 March 2027, and repeats it on 31 October. Both happen at 01:00 UTC.
#[test]
fn a_change_of_the_clocks_neither_skips_nor_interrupts_a_window() {
    for (start, end, day, first, last) in [
        ("02:15", "02:45", "2027-03-2", "8T00:15", "8T01:45"),
        ("02:30", "03:15", "2027-03-2", "8T00:30", "8T01:15"),
        ("22:00", "06:00", "2027-03-2", "7T21:00", "8T04:00"),
        ("02:15", "02:45", "2027-10-3", "1T00:15", "1T01:45"),
        ("22:00", "06:00", "2027-10-3", "0T20:00", "1T05:00"),
    ] {
        let night = schedule(&format!(
            "{{name: a, minShards: 4, timeZone: Europe/Berlin, start: '{start}', end: '{end}'}}"
        ));
        let noon_before = if day == "2027-03-2" {
            "2027-03-27T12:00"
        } else {
            "2027-10-30T12:00"
        };
        let first = format!("{day}{first}");
        let last = format!("{day}{last}");
        assert_next(&night, noon_before, &first, &last);
    }
}

#[test]
fn an_invalid_window_is_reported_and_the_others_apply() {
    for (fields, expected) in [
        (
            "timeZone: Europe/Berln, start: '08:00', end: '09:00'",
            "timeZone \"Europe/Berln\": timeZone must be",
        ),
        // YAML 1.1 reads 18:00 without quotes as this number.
        ("start: '08:00', end: 1080", "end \"1080\": start and end"),
        ("start: '8:00', end: '09:00'", "start \"8:00\""),
        ("start: '24:00', end: '09:00'", "start \"24:00\""),
        (
            "start: '08:00', end: '08:00:00'",
            "end \"08:00:00\": end must",
        ),
        (
            "start: '2027-02-29T08:00', end: '2027-03-01T08:00'",
            "start \"2027-02-29T08:00\"",
        ),
        (
            "start: '2027-03-01T08:00:00Z', end: '2027-03-02T08:00'",
            "start \"2027-03-01T08:00:00Z\"",
        ),
    ] {
        let both = schedule(&format!("{OFFICE}, {{name: b, minShards: 9, {fields}}}"));
        let [invalid] = both.invalid() else {
            panic!("{fields}: {:?}", both.invalid());
        };
        let text = invalid.to_string();
        let expected = format!("spec.autoscaling.schedule[1]: {expected}");
        assert!(text.starts_with(&expected), "{text}");
        assert_eq!(minimum(&both, "2027-01-04T08:30"), Some(8));
    }
}

#[test]
fn the_ends_of_time_are_no_error() {
    let always = schedule(
        "{name: a, minShards: 4, timeZone: Pacific/Kiritimati, start: '0000-01-01T00:00', end: '9999-01-01T00:00'}",
    );
    assert_eq!(minimum(&always, "2027-01-04T08:30"), Some(4));
    assert_eq!(minimum(&schedule(OFFICE), "9999-12-30T21:00"), None);
}
