//! Reads times: the spellings of ISO 8601, and epoch numbers. All results are in UTC.

use std::borrow::Cow;
use std::ops::Range;

use anabranch_crds::pipe::EpochUnit;
use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time, date};
use jiff::fmt::strtime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;

use super::{DataType, FieldPath};
use crate::json::{Kind, Node, Number};
use crate::record::UserRecord;
use crate::record_error::RecordError;

pub const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
/// From 1980 to 2286, in seconds. Within these years, the size of an epoch number tells its unit.
const UNAMBIGUOUS: Range<i128> = 315_532_800..10_000_000_000;
/// Smaller numbers in a date column count days, as in Avro and Debezium.
const DAYS_MAX: u64 = 3_000_000;

/// The access logs of Apache and nginx, and the headers of mail and HTTP.
const MONTH_NAME_FORMATS: [&str; 2] = ["%d/%b/%Y:%H:%M:%S %z", "%a, %d %b %Y %H:%M:%S %z"];
/// The words in a time that name no other time zone than UTC. Days and months count by their first three letters.
const NEUTRAL_WORDS: [&str; 28] = [
    "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec", "mon",
    "tue", "wed", "thu", "fri", "sat", "sun", "am", "pm", "ad", "bc", "at", "t", "z", "utc", "gmt",
];

const RELATIVE_WORDS: [&str; 4] = ["now", "today", "tomorrow", "yesterday"];

/// A time, and whether its text said in which time zone it is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Parsed {
    pub(super) time: DateTime,
    pub(super) has_offset: bool,
}

/// The time in a field, or without a path the time of arrival. `None` if the field is missing or null.
pub fn event_time(
    record: &UserRecord,
    path: Option<&FieldPath>,
    unit: Option<EpochUnit>,
) -> Result<Option<DateTime>, RecordError> {
    let Some(path) = path else {
        let millis = record
            .approximate_arrival_timestamp
            .map(anabranch_wire::Timestamp::as_millis);
        return Ok(millis.and_then(of_millis));
    };
    let node = path.find(record.object()?, &record.parsed);
    let Some(node) = node.filter(|node| node.kind() != Kind::Null) else {
        return Ok(None);
    };
    let time = scalar(node).and_then(|text| parse(&text, unit));
    let error = || RecordError::misfit(&path.to_string(), node.raw(), &DataType::Timestamp);
    time.map(|parsed| Some(parsed.time)).ok_or_else(error)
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
        None => parse_iso(text)
            .or_else(|| parse_iso(&normalize(text)?))
            .or_else(|| parse_with_month_name(text)),
    }
}

/// `None` for a time that is not midnight, of which a date would lose a part.
pub(super) fn parse_date(text: &str, unit: Option<EpochUnit>) -> Option<Date> {
    if unit.is_none() && is_day_count(text) {
        let duration = SignedDuration::from_hours(text.parse::<i64>().ok()? * 24);
        return EPOCH.date().checked_add(duration).ok();
    }
    // Midnight in any time zone is that day.
    let local = Pieces::parse(text).ok().filter(|_| unit.is_none());
    let is_midnight =
        |pieces: &Pieces<'_>| pieces.time().is_none_or(|time| time == Time::midnight());
    if let Some(local) = local.filter(is_midnight) {
        return Some(local.date());
    }
    let time = parse(text, unit)?.time;
    (time.time() == Time::midnight()).then(|| time.date())
}

/// Whether text in an unknown spelling may have an offset or a time zone. A database would drop that for a local time.
pub(super) fn may_have_zone(text: &str) -> bool {
    let Some((_, after_hour)) = text.split_once(':') else {
        return false;
    };
    let mut words = text.split(|letter: char| !letter.is_ascii_alphabetic());
    let is_neutral = |word: &str| {
        let start = &word[..word.len().min(3)];
        word.is_empty()
            || NEUTRAL_WORDS
                .iter()
                .any(|word| word.eq_ignore_ascii_case(start))
    };
    after_hour.contains(['+', '-']) || !words.all(is_neutral)
}

/// Whether a database would store another time than the writer of this text meant. It takes `now` for the time of the insert, and
/// `GMT+2` for two hours west of Greenwich, as POSIX does.
pub(super) fn is_misread_by_databases(text: &str) -> bool {
    let is_relative = |word: &str| {
        RELATIVE_WORDS
            .iter()
            .any(|it| it.eq_ignore_ascii_case(word))
    };
    let mut words = text.split(|letter: char| !letter.is_ascii_alphabetic());
    let after_hour = text.split_once(':').unwrap_or_default().1;
    let mut pairs = after_hour.as_bytes().windows(2);
    words.any(is_relative)
        || pairs.any(|pair| pair[0].is_ascii_alphabetic() && b"+-".contains(&pair[1]))
}

/// Whether text in an unknown spelling has a time other than midnight. A database would drop that for a date.
pub(super) fn has_time_of_day(text: &str) -> bool {
    let mut times = text.split([' ', 'T']).filter(|word| word.contains(':'));
    times.any(|time| time.contains(|letter| matches!(letter, '1'..='9')))
}

/// Whether the text is a count of days, if it is a number.
pub(super) fn is_day_count(text: &str) -> bool {
    text.parse::<i64>()
        .is_ok_and(|days| days.unsigned_abs() < DAYS_MAX)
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

fn parse_with_month_name(text: &str) -> Option<Parsed> {
    let text = text.replace(" GMT", " +0000");
    let pieces = MONTH_NAME_FORMATS
        .iter()
        .find_map(|format| strtime::parse(format, &text).ok())?;
    let ahead = SignedDuration::from_secs(pieces.offset()?.seconds().into());
    Some(Parsed {
        time: pieces.to_datetime().ok()?.checked_sub(ahead).ok()?,
        has_offset: true,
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
