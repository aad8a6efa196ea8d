//! Writes Debezium's numbers for dates and times in ISO 8601.

use anabranch_crds::pipe::EpochUnit;
use jiff::SignedDuration;
use jiff::civil::DateTime;

use crate::mapping::EPOCH;
use crate::record_error::ValueProblem;

/// The numbers that Debezium writes for PostgreSQL's `infinity` and `-infinity`. They differ between snapshots and changes, and
/// between releases. The day of a snapshot also depends on the time zone.
const INFINITE_DAYS: [i64; 4] = [2_146_033_979, -2_147_472_692, -622_191_234, -622_191_233];
const NEGATIVE_INFINITE_DAYS: [i64; 3] = [-2_147_472_691, -625_821_272, -625_821_271];
const INFINITE_TIMES: [i64; 2] = [i64::MAX, 9_223_372_036_825_200_000];
const NEGATIVE_INFINITE_TIMES: [i64; 2] = [i64::MIN, -9_223_372_036_832_400_000];
/// In smaller units, these two numbers are ordinary times.
const INFINITE_MILLIS: i64 = 9_223_372_036_825_200;
const NEGATIVE_INFINITE_MILLIS: i64 = -9_223_372_036_832_400;
/// Stands for `-infinity` in an array of timestamps with a time zone.
pub(super) const NEGATIVE_INFINITE_TEXT: &str = "+292269055-12-02T23:00:00.000000Z";

/// What a number counts.
#[derive(Clone, Copy, Debug)]
pub(super) enum Temporal {
    /// Days since 1970.
    Date,
    /// The time since midnight. PostgreSQL allows `24:00:00`, and other databases allow any duration.
    TimeOfDay(EpochUnit),
    /// The time since 1970, in UTC.
    Timestamp(EpochUnit),
}

impl Temporal {
    /// The type with this name in a schema.
    pub(super) fn named(name: &str) -> Option<Self> {
        let own = name.strip_prefix("io.debezium.time.");
        let short = own.or_else(|| name.strip_prefix("org.apache.kafka.connect.data."))?;
        Some(match short {
            "Date" => Self::Date,
            "Time" => Self::TimeOfDay(EpochUnit::Milliseconds),
            "MicroTime" => Self::TimeOfDay(EpochUnit::Microseconds),
            "NanoTime" => Self::TimeOfDay(EpochUnit::Nanoseconds),
            "Timestamp" => Self::Timestamp(EpochUnit::Milliseconds),
            "MicroTimestamp" => Self::Timestamp(EpochUnit::Microseconds),
            "NanoTimestamp" => Self::Timestamp(EpochUnit::Nanoseconds),
            _ => return None,
        })
    }

    pub(super) fn text(self, count: i64) -> Result<String, ValueProblem> {
        Ok(match self {
            Self::Date if INFINITE_DAYS.contains(&count) => "infinity".to_owned(),
            Self::Date if NEGATIVE_INFINITE_DAYS.contains(&count) => "-infinity".to_owned(),
            Self::Date => {
                let since = SignedDuration::from_secs(count.saturating_mul(24 * 60 * 60));
                after_epoch(since)?.date().to_string()
            }
            Self::Timestamp(_) if INFINITE_TIMES.contains(&count) => "infinity".to_owned(),
            Self::Timestamp(_) if NEGATIVE_INFINITE_TIMES.contains(&count) => {
                "-infinity".to_owned()
            }
            Self::Timestamp(EpochUnit::Milliseconds) if count == INFINITE_MILLIS => {
                "infinity".to_owned()
            }
            Self::Timestamp(EpochUnit::Milliseconds) if count == NEGATIVE_INFINITE_MILLIS => {
                "-infinity".to_owned()
            }
            Self::Timestamp(unit) => format!("{}Z", after_epoch(duration(count, unit))?),
            Self::TimeOfDay(unit) => clock(duration(count, unit)),
        })
    }
}

/// Whether a time that Debezium has written as text is outside of the years 1 to 9999.
pub(super) fn has_far_year(text: &str) -> bool {
    text != "-infinity" && (text.starts_with(['+', '-']) || text.starts_with("0000"))
}

fn duration(count: i64, unit: EpochUnit) -> SignedDuration {
    match unit {
        EpochUnit::Seconds => SignedDuration::from_secs(count),
        EpochUnit::Milliseconds => SignedDuration::from_millis(count),
        EpochUnit::Microseconds => SignedDuration::from_micros(count),
        EpochUnit::Nanoseconds => SignedDuration::from_nanos(count),
    }
}

/// ISO 8601 and PostgreSQL count the years before 1 differently.
fn after_epoch(since: SignedDuration) -> Result<DateTime, ValueProblem> {
    let time = EPOCH.checked_add(since).ok();
    time.filter(|time| time.year() >= 1)
        .ok_or(ValueProblem::Year)
}

fn clock(since_midnight: SignedDuration) -> String {
    let sign = if since_midnight.is_negative() {
        "-"
    } else {
        ""
    };
    let seconds = since_midnight.as_secs().unsigned_abs();
    let nanos = since_midnight.subsec_nanos().unsigned_abs();
    let text = format!(
        "{sign}{:02}:{:02}:{:02}.{nanos:09}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60
    );
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}
