//! Parses positions in a stream that have a name, and times, as users write them in flags and manifests.

use jiff::Timestamp;
use jiff::civil::DateTime;

/// An end of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NamedPosition {
    TrimHorizon,
    Latest,
}

impl NamedPosition {
    /// Accepts the spellings of the API, of manifests and of flags: `TRIM_HORIZON`, `TrimHorizon` and `trim-horizon`.
    pub fn parse(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().replace(['_', ' '], "-").as_str() {
            "trim-horizon" | "trimhorizon" | "earliest" | "start" | "beginning" => {
                Some(Self::TrimHorizon)
            }
            "latest" | "now" | "end" => Some(Self::Latest),
            _ => None,
        }
    }
}

/// Parses a time with an offset (`2026-01-31T12:00:00Z`, `2026-01-31 13:00+01:00`), or a date, which begins at midnight in UTC.
pub fn parse_time(text: &str) -> Result<Timestamp, TimeError> {
    if let Ok(time) = text.parse() {
        return Ok(time);
    }
    if text.len() == "2026-01-31".len()
        && let Ok(midnight) = format!("{text}T00:00:00Z").parse()
    {
        return Ok(midnight);
    }
    if text.contains(':') && text.parse::<DateTime>().is_ok() {
        return Err(TimeError::NoOffset);
    }
    Err(TimeError::NoTime)
}

/// Why a text is not a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    #[error("the time has no time zone: add Z for UTC, or an offset such as +01:00")]
    NoOffset,
    #[error("expected a time such as 2026-01-31T12:00:00Z, or a date such as 2026-01-31")]
    NoTime,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_has_the_spellings_of_the_api_of_manifests_and_of_flags() {
        for text in ["TRIM_HORIZON", "TrimHorizon", "trim-horizon", "earliest"] {
            assert_eq!(NamedPosition::parse(text), Some(NamedPosition::TrimHorizon));
        }
        assert_eq!(NamedPosition::parse("LATEST"), Some(NamedPosition::Latest));
        assert_eq!(NamedPosition::parse("trim"), None);
    }

    #[test]
    fn a_time_needs_an_offset_and_a_date_is_in_utc() {
        let seconds = |text| parse_time(text).map(Timestamp::as_second);
        for text in [
            "1970-01-02",
            "1970-01-02T00:00:00Z",
            "1970-01-02 01:00+01:00",
        ] {
            assert_eq!(seconds(text), Ok(86_400), "{text}");
        }
        assert_eq!(seconds("1970-01-02 00:00:00"), Err(TimeError::NoOffset));
        for text in ["01/02/1970", "1970-02-30", "1700000000", "19700102"] {
            assert_eq!(seconds(text), Err(TimeError::NoTime), "{text}");
        }
    }
}
