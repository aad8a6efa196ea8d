//! Reads the values that both formats spell alike. Each function returns `None` if the value would change.

use std::borrow::Cow;

use anabranch_json::{Node, Number};
use jiff::Timestamp;
use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::Pieces;

use crate::writer::{EPOCH, TimeKind};

/// The keys and values of a map. UTF-8 cannot hold a key with half of a surrogate pair.
pub(crate) fn entries(map: Node<'_>) -> Option<Vec<(Cow<'_, str>, Node<'_>)>> {
    // A key whose escapes were resolved is a copy, so a borrowed one with a backslash has kept them.
    let checked = map.fields().map(|entry| match entry {
        (Cow::Borrowed(key), _) if key.contains('\\') => None,
        entry => Some(entry),
    });
    checked.collect()
}

pub(crate) fn float(text: &str) -> Option<f32> {
    Number::parse(text).map_or_else(|| text.parse().ok(), Number::to_f32)
}

pub(crate) fn double(text: &str) -> Option<f64> {
    Number::parse(text).map_or_else(|| text.parse().ok(), Number::to_f64)
}

/// The nanoseconds since 1970, or since midnight. Only a time in UTC can keep the meaning of an offset.
pub(crate) fn nanos_of(text: &str, kind: TimeKind) -> Option<i128> {
    if let Some(nanos) = text.strip_suffix(" ns") {
        return nanos.parse().ok();
    }
    // jiff would ignore the name of a time zone, and turn a leap second into the second before it.
    if text.contains('[') || text.contains(":60") {
        return None;
    }
    let local = match kind {
        TimeKind::TimeOfDay if text.contains(['+', '-']) => return None,
        TimeKind::TimeOfDay => {
            let time = text.parse::<Time>().ok()?;
            return Some(time.duration_since(Time::midnight()).as_nanos());
        }
        TimeKind::Utc if let Ok(time) = text.parse::<Timestamp>() => {
            return Some(time.as_nanosecond());
        }
        // A `Timestamp` ends a day before the last `DateTime`.
        TimeKind::Utc => text.trim_end_matches('Z'),
        TimeKind::Date | TimeKind::Local => text,
    };
    let has_offset = Pieces::parse(local).ok()?.offset().is_some();
    let time = local.parse::<DateTime>().ok().filter(|_| !has_offset)?;
    Some(time.duration_since(EPOCH).as_nanos())
}
