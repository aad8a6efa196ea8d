//! The position in a stream at which reading starts, as `--from` accepts it.

use std::str::FromStr;
use std::time::{Duration, SystemTime};

use anabranch_domain::sequence_number::ClientSequenceNumber;
use anabranch_user_files::{NamedPosition, TimeError, parse_time};
use anabranch_wire::Timestamp;
use anabranch_wire::shapes::{GetShardIteratorInput, StartingPosition};

use crate::address::StreamAddress;
use crate::command::units::parse_duration;

/// The formats that `--from` accepts, for `--help`.
pub const POSITION_FORMATS: &str = "latest|trim-horizon|TIME|SEQ";

/// Where reading of a stream starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Position {
    /// Only records that arrive from now on.
    Latest,
    /// The oldest record within the retention period.
    TrimHorizon,
    /// The first record that arrived at or after this time.
    Time(Timestamp),
    /// This long ago. [`Position::resolve`] turns it into a `Time`.
    Ago(Duration),
    /// The record with this sequence number.
    At(String),
    /// The record after this sequence number.
    After(String),
}

impl Position {
    /// Replaces `Ago` by a fixed time, so that all shards start at the same moment.
    #[must_use]
    pub fn resolve(self, now: SystemTime) -> Self {
        match self {
            Self::Ago(ago) => Self::Time(timestamp(
                now.checked_sub(ago).unwrap_or(SystemTime::UNIX_EPOCH),
            )),
            position => position,
        }
    }

    /// The shard that a sequence number belongs to. `None` for other positions.
    pub fn shard(&self) -> Option<String> {
        match self {
            Self::At(number) | Self::After(number) => Some(
                number
                    .parse::<ClientSequenceNumber>()
                    .ok()?
                    .shard()
                    .to_string(),
            ),
            _ => None,
        }
    }

    /// The start position in `shard` when reading a whole stream. A sequence number is valid only in its own shard, so
    /// the other shards start at its arrival time.
    #[must_use]
    pub fn in_shard(&self, shard: &str) -> Self {
        match self {
            Self::At(number) | Self::After(number) if self.shard().as_deref() != Some(shard) => {
                let given = number
                    .parse::<ClientSequenceNumber>()
                    .ok()
                    .and_then(|given| given.number());
                let seconds = given.map_or(0, |number| number.time_secs());
                Self::Time(Timestamp(
                    i64::try_from(seconds.saturating_mul(1000)).unwrap_or(i64::MAX),
                ))
            }
            position => position.clone(),
        }
    }

    /// The request for a shard iterator at this position.
    pub fn shard_iterator_input(&self, stream: &str, shard: &str) -> GetShardIteratorInput {
        let start = self.starting_position();
        let address = StreamAddress::of(stream);
        GetShardIteratorInput {
            stream_name: address.name,
            stream_arn: address.arn,
            shard_id: shard.to_owned(),
            shard_iterator_type: start.kind,
            starting_sequence_number: start.sequence_number,
            timestamp: start.timestamp,
            ..GetShardIteratorInput::default()
        }
    }

    /// The `StartingPosition` of a `SubscribeToShard` request.
    pub fn starting_position(&self) -> StartingPosition {
        let (kind, sequence_number, timestamp) = match self {
            Self::Latest => ("LATEST", None, None),
            Self::TrimHorizon => ("TRIM_HORIZON", None, None),
            Self::Time(time) => ("AT_TIMESTAMP", None, Some(*time)),
            Self::Ago(ago) => {
                return Self::Ago(*ago)
                    .resolve(SystemTime::now())
                    .starting_position();
            }
            Self::At(number) => ("AT_SEQUENCE_NUMBER", Some(number.clone()), None),
            Self::After(number) => ("AFTER_SEQUENCE_NUMBER", Some(number.clone()), None),
        };
        StartingPosition {
            kind: kind.to_owned(),
            sequence_number,
            timestamp,
        }
    }
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match NamedPosition::parse(text) {
            Some(NamedPosition::Latest) => return Ok(Self::Latest),
            Some(NamedPosition::TrimHorizon) => return Ok(Self::TrimHorizon),
            None => {}
        }
        // A sequence number has 56 digits, a Unix time in milliseconds only 13.
        if text.len() > 20 && text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Ok(Self::At(text.to_owned()));
        }
        match parse_time(text) {
            Ok(time) => return Ok(Self::Time(Timestamp(time.as_millisecond()))),
            Err(error @ TimeError::NoOffset) => return Err(error.to_string()),
            Err(TimeError::NoTime) => {}
        }
        if text.ends_with(|last: char| last.is_ascii_alphabetic())
            && let Ok(ago) = parse_duration(text)
        {
            return Ok(Self::Ago(ago));
        }
        Err("expected latest, trim-horizon, a time (2026-01-31T12:00:00Z), a date, how long ago (1h30m), or a sequence number".into())
    }
}

/// Converts to Unix time in milliseconds, the unit of the API.
pub fn timestamp(time: SystemTime) -> Timestamp {
    let since = time
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    Timestamp(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

/// Formats a time with milliseconds: `2026-01-31T12:00:00.123Z`.
pub fn rfc3339(time: Timestamp) -> String {
    jiff::Timestamp::from_millisecond(time.0)
        .map_or_else(|_| time.0.to_string(), |time| format!("{time:.3}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEQUENCE: &str = "49590338271490256608559692538361571095921575989136588898";

    #[test]
    fn every_format_is_parsed() {
        let parse = |text: &str| text.parse::<Position>();
        assert_eq!(parse("latest"), Ok(Position::Latest));
        assert_eq!(parse("trim-horizon"), Ok(Position::TrimHorizon));
        assert_eq!(
            parse("1970-01-01T00:00:01.5Z"),
            Ok(Position::Time(Timestamp(1500)))
        );
        assert_eq!(parse("10m"), Ok(Position::Ago(Duration::from_mins(10))));
        assert_eq!(parse(SEQUENCE), Ok(Position::At(SEQUENCE.to_owned())));
        assert!(
            parse("yesterday")
                .expect_err("not a position")
                .contains("trim-horizon")
        );
    }

    #[test]
    fn a_duration_counts_back_from_now() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(100);
        assert_eq!(
            Position::Ago(Duration::from_secs(40)).resolve(now),
            Position::Time(Timestamp(60_000))
        );
        assert_eq!(
            Position::Ago(Duration::from_secs(400)).resolve(now),
            Position::Time(Timestamp(0))
        );
    }

    #[test]
    fn a_sequence_number_starts_its_own_shard_and_other_shards_start_at_its_time() {
        let position: Position = SEQUENCE.parse().expect("a sequence number");
        let own = position.shard().expect("it contains the shard");
        assert_eq!(position.in_shard(&own), position);
        assert!(matches!(
            position.in_shard("shardId-000000000777"),
            Position::Time(_)
        ));
    }

    #[test]
    fn times_are_printed_with_milliseconds() {
        assert_eq!(rfc3339(Timestamp(1500)), "1970-01-01T00:00:01.500Z");
    }
}
