//! Parses sizes and durations, as users write them in flags, environment variables, the config file and manifests.

use std::time::Duration;

/// The units of a duration and their milliseconds, the largest first.
pub const DURATION_UNITS: [(&str, u64); 5] = [
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", 1_000),
    ("ms", 1),
];

/// Why a text is no size or no duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnitError {
    #[error("expected a whole number and a unit, such as {0}")]
    NoNumber(&'static str),
    #[error("{0} has no unit: write it as in 1h30m")]
    NoUnit(String),
    #[error("unknown unit `{unit}`: use {known}")]
    UnknownUnit { unit: String, known: &'static str },
    #[error("expected a whole number: use a smaller unit, such as 1536MiB")]
    FractionalSize,
    #[error("expected whole numbers, such as 1h30m")]
    FractionalDuration,
    #[error("write each unit once and the largest first, such as 1h30m")]
    Order,
    #[error("too large")]
    TooLarge,
    #[error("too long")]
    TooLong,
}

/// Parses a size: `64MiB`, `64Mi`, `10MB` or plain bytes. In a flag, `10M` is binary.
pub fn parse_bytes(text: &str) -> Result<u64, UnitError> {
    let (number, unit) = split_number(text);
    let factor: u64 = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" | "ki" | "kib" => 1 << 10,
        "m" | "mi" | "mib" => 1 << 20,
        "g" | "gi" | "gib" => 1 << 30,
        "t" | "ti" | "tib" => 1 << 40,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "tb" => 1_000_000_000_000,
        _ if unit.starts_with(['.', ',']) => return Err(UnitError::FractionalSize),
        _ => return Err(unknown(unit, "KiB, MiB or GiB, or no unit for bytes")),
    };
    let number: u64 = number.parse().map_err(|_| UnitError::NoNumber("64MiB"))?;
    number.checked_mul(factor).ok_or(UnitError::TooLarge)
}

fn unknown(unit: &str, known: &'static str) -> UnitError {
    let unit = unit.to_owned();
    UnitError::UnknownUnit { unit, known }
}

/// Whether the unit of a size is a single letter, as in `10M`. That is binary in a flag, and decimal in a manifest.
pub fn is_ambiguous_size(text: &str) -> bool {
    let (_, unit) = split_number(text);
    matches!(unit, "k" | "K" | "m" | "M" | "g" | "G" | "t" | "T")
}

/// Parses a duration: `500ms`, `30s`, `5m`, `2h`, `1d`, several of them with the largest unit first (`1h30m`), or plain seconds.
pub fn parse_duration(text: &str) -> Result<Duration, UnitError> {
    let (number, mut rest) = split_number(text);
    if rest.is_empty() {
        return millis(number, 1_000).map(Duration::from_millis);
    }
    rest = text;
    let mut smaller_units = DURATION_UNITS.iter();
    let mut total: u64 = 0;
    while !rest.is_empty() {
        let (number, after_number) = split_number(rest);
        let unit_end = after_number.find(|character: char| character.is_ascii_digit());
        let (written, after_unit) = after_number.split_at(unit_end.unwrap_or(after_number.len()));
        let unit = match written.trim() {
            "min" => "m",
            "" => return Err(UnitError::NoUnit(number.to_owned())),
            "." | "," => return Err(UnitError::FractionalDuration),
            unit if DURATION_UNITS.iter().any(|(name, _)| *name == unit) => unit,
            unit => return Err(unknown(unit, "ms, s, m, h or d")),
        };
        let (_, factor) = smaller_units
            .find(|(name, _)| *name == unit)
            .ok_or(UnitError::Order)?;
        total = total
            .checked_add(millis(number, *factor)?)
            .ok_or(UnitError::TooLong)?;
        rest = after_unit;
    }
    Ok(Duration::from_millis(total))
}

fn millis(digits: &str, factor: u64) -> Result<u64, UnitError> {
    let number: u64 = digits.parse().map_err(|_| UnitError::NoNumber("30s"))?;
    number.checked_mul(factor).ok_or(UnitError::TooLong)
}

fn split_number(text: &str) -> (&str, &str) {
    let text = text.trim();
    let end = text
        .find(|character: char| !character.is_ascii_digit())
        .unwrap_or(text.len());
    (&text[..end], text[end..].trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_take_binary_and_decimal_units() {
        assert_eq!(parse_bytes("64MiB"), Ok(64 << 20));
        assert_eq!(parse_bytes("64 mb"), Ok(64_000_000));
        assert_eq!(parse_bytes("17"), Ok(17));
        assert!(parse_bytes("1.5GiB").is_err());
        assert!(parse_bytes("-1").is_err());
        assert!(parse_bytes("99999999TiB").is_err());
    }

    #[test]
    fn durations_without_a_unit_are_seconds() {
        assert_eq!(parse_duration("30"), Ok(Duration::from_secs(30)));
        assert_eq!(parse_duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(parse_duration("2h"), Ok(Duration::from_hours(2)));
        assert!(parse_duration("soon").is_err());
    }

    #[test]
    fn a_duration_has_several_units_with_the_largest_first() {
        for text in ["1h30m", " 1 h 30 min ", "0d1h29m59s1000ms"] {
            assert_eq!(parse_duration(text), Ok(Duration::from_mins(90)), "{text}");
        }
        for (text, advice) in [
            ("1h30", "30 has no unit"),
            ("30m1h", "the largest first"),
            ("1h1h", "each unit once"),
            ("1.5h", "whole numbers"),
            ("1M", "unknown unit `M`"),
            ("h", "a whole number and a unit"),
            ("", "a whole number and a unit"),
            ("999999999999d", "too long"),
        ] {
            let error = parse_duration(text).expect_err(text).to_string();
            assert!(error.contains(advice), "{text}: {error}");
        }
    }
}
