//! Reads times: the spellings of ISO 8601, and epoch numbers. All results are in UTC.

use std::borrow::Cow;
use std::ops::Range;

use anabranch_crds::pipe::EpochUnit;
use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time, date};
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;

use super::convert::misfit;
use super::{DataType, FieldPath};
use crate::batch::UserRecord;
use crate::decode::RecordError;
use crate::json::{Kind, Node, Number};

pub(crate) const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
/// From 1980 to 2286, in seconds. Within these years, the size of an epoch number tells its unit.
const UNAMBIGUOUS: Range<i128> = 315_532_800..10_000_000_000;
/// Smaller numbers in a date column count days, as in Avro and Debezium.
const DAYS_MAX: u64 = 3_000_000;

/// A time, and whether its text said in which time zone it is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Parsed {
    pub(super) time: DateTime,
    pub(super) has_offset: bool,
}

/// The time in a field, or without a path the time of arrival. `None` if the field is missing or null.
pub(crate) fn event_time(
    record: &UserRecord,
    path: Option<&FieldPath>,
    unit: Option<EpochUnit>,
) -> Result<Option<jiff::Timestamp>, RecordError> {
    let Some(path) = path else {
        let millis = record
            .approximate_arrival_timestamp
            .map(anabranch_wire::Timestamp::as_millis);
        return Ok(millis.and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok()));
    };
    let node = path.find(record.object()?);
    let Some(node) = node.filter(|node| node.kind() != Kind::Null) else {
        return Ok(None);
    };
    let time = scalar(node).and_then(|text| parse(&text, unit));
    let time = time.and_then(|parsed| Offset::UTC.to_timestamp(parsed.time).ok());
    let error = || misfit(&path.to_string(), node.raw(), &DataType::Timestamp);
    time.map(Some).ok_or_else(error)
}

/// The text of a number or a string.
pub(super) fn scalar(node: Node<'_>) -> Option<Cow<'_, str>> {
    match node.kind() {
        Kind::Number => Some(Cow::Borrowed(node.raw())),
        _ => node.text(),
    }
}

pub(super) fn of_millis(millis: i64) -> Option<DateTime> {
    EPOCH.checked_add(SignedDuration::from_millis(millis)).ok()
}

pub(super) fn parse(text: &str, unit: Option<EpochUnit>) -> Option<Parsed> {
    let text = text.trim();
    let epoch = Number::parse(text).and_then(|number| of_epoch(number, unit));
    match epoch {
        Some(time) => Some(Parsed {
            time,
            has_offset: true,
        }),
        None => parse_iso(text).or_else(|| parse_iso(&normalize(text)?)),
    }
}

/// `None` for a time that is not midnight, of which a date would lose a part.
pub(super) fn parse_date(text: &str, unit: Option<EpochUnit>) -> Option<Date> {
    let days = text.parse::<i64>().ok().filter(|_| unit.is_none());
    if let Some(days) = days.filter(|days| days.unsigned_abs() < DAYS_MAX) {
        let duration = SignedDuration::from_hours(days * 24);
        return EPOCH.date().checked_add(duration).ok();
    }
    // Midnight in any time zone is that day.
    let local = Pieces::parse(text).ok().filter(|_| unit.is_none());
    if let Some(local) = local.filter(|it| it.time().is_none_or(|it| it == Time::midnight())) {
        return Some(local.date());
    }
    let time = parse(text, unit)?.time;
    (time.time() == Time::midnight()).then(|| time.date())
}

/// A number counts microseconds since midnight, unless it has another unit.
pub(super) fn parse_time_of_day(text: &str, unit: Option<EpochUnit>) -> Option<Time> {
    let Some(number) = Number::parse(text) else {
        // jiff would ignore a date and an offset.
        let is_plain = !text.contains(['+', '-', '[']);
        return text.parse().ok().filter(|_| is_plain);
    };
    let time = of_epoch(number, unit.or(Some(EpochUnit::Microseconds)))?;
    (time.date() == EPOCH.date()).then(|| time.time())
}

fn of_epoch(number: Number<'_>, unit: Option<EpochUnit>) -> Option<DateTime> {
    let digits = match unit {
        Some(EpochUnit::Seconds) => 0,
        Some(EpochUnit::Milliseconds) => 3,
        Some(EpochUnit::Microseconds) => 6,
        Some(EpochUnit::Nanoseconds) => 9,
        None if number.scaled(0) == Some(0) => 0,
        None => [0, 3, 6, 9].into_iter().find(|digits: &i32| {
            let seconds = number.truncated(-digits);
            seconds.is_some_and(|seconds| UNAMBIGUOUS.contains(&seconds))
        })?,
    };
    let nanos = number.truncated(9 - digits)?;
    let seconds = i64::try_from(nanos / 1_000_000_000).ok()?;
    let nanos = i32::try_from(nanos % 1_000_000_000).ok()?;
    EPOCH.checked_add(SignedDuration::new(seconds, nanos)).ok()
}

fn parse_iso(text: &str) -> Option<Parsed> {
    let pieces = Pieces::parse(text).ok()?;
    let offset = pieces.to_numeric_offset();
    if offset.is_none() && pieces.time_zone_annotation().is_some() {
        return None;
    }
    let local = pieces.date().to_datetime(pieces.time().unwrap_or_default());
    let ahead = SignedDuration::from_secs(offset.map_or(0, Offset::seconds).into());
    Some(Parsed {
        time: local.checked_sub(ahead).ok()?,
        has_offset: offset.is_some(),
    })
}

/// Rewrites `2026-1-5 12:00:00 +0100` and `2026-01-05 12:00:00 UTC` as ISO 8601.
fn normalize(text: &str) -> Option<String> {
    let (date, rest) = text.split_once([' ', 'T']).unwrap_or((text, ""));
    let (year, month) = date.split_once('-')?;
    let (month, day) = month.split_once('-')?;
    let date = format!("{year}-{month:0>2}-{day:0>2}");
    Some(match rest.split(' ').collect::<Vec<_>>()[..] {
        [""] => date,
        [time] => format!("{date}T{time}"),
        [time, "UTC" | "GMT"] => format!("{date}T{time}Z"),
        [time, offset] | [time, offset, "UTC"] if offset.starts_with(['+', '-', 'Z']) => {
            format!("{date}T{time}{offset}")
        }
        _ => return None,
    })
}
