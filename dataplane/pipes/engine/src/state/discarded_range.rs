//! A range of discarded records: neighbours in one shard, between which the pipe has delivered nothing.

use std::ops::RangeInclusive;

use anabranch_client::CallError;
use anabranch_domain::SequenceNumber;
use anabranch_pipe_api::pipe_state::DISCARDED;
use anabranch_pipes_records::{Checkpoint, Ends, Piece, UserRecord};
use anabranch_wire::Text;
use anabranch_wire::versioned_json::{Unreadable, decode};
use serde::{Deserialize, Serialize};

use crate::state::pipe_state::PipeState;
use crate::state::stored::PositionBuilder;

/// The entry `discarded/PIPE/TIME-RANDOM`. All times are in milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DiscardedRange {
    /// See [`PositionBuilder::stream`].
    pub stream: String,
    pub shard: Text,
    /// The generation of the lease. After a move, the pipe processes the records again.
    pub generation: u64,
    /// The first and the last user record. A bound includes as much of its record as the pipe has not delivered, so that a replay
    /// also finds the documents that a corrected `decode` or `transform` makes of it.
    pub first: Checkpoint,
    pub last: Checkpoint,
    /// The number of parts. The pieces that a transformation has made of a part count as one.
    pub count: u64,
    /// When the first record was discarded.
    pub time: i64,
    pub first_arrival: i64,
    pub last_arrival: i64,
    /// The error of the first record.
    pub error: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_other_errors: bool,
    /// The checksum of the filter. The range can span records that this filter has skipped. Version 0.6.0 stored none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<u32>,
    /// Whether the range has records that this filter skips. See [`UserRecord::is_filtered`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_filtered: bool,
}

/// When and why records are discarded.
#[derive(Debug)]
pub(crate) struct Discard<'a> {
    pub time: i64,
    pub generation: u64,
    /// A replay may have read the ranges before this time, so they stay as they are.
    pub floor: i64,
    pub error: &'a str,
    /// Whether a record may join a range with another error.
    pub shares_error: bool,
    /// The checksum of the filter.
    pub filter: u32,
}

/// A range that may still grow.
#[derive(Debug)]
pub(crate) struct OpenRange {
    pub key: String,
    pub range: DiscardedRange,
    /// The [`UserRecord::serial`] of the last part.
    serial: u64,
}

impl OpenRange {
    /// `record` has at most one span of wanted pieces.
    pub(crate) fn new(
        builder: &PositionBuilder,
        record: &UserRecord,
        discard: &Discard<'_>,
    ) -> Self {
        let first_piece = record.wanted_pieces.first().map(|it| *it.start());
        let first = match (record.kept_before, first_piece.unwrap_or(record.piece)) {
            (0, 0) => at(record, 0, 0),
            (_, piece) => at(record, record.part, piece),
        };
        let range = DiscardedRange {
            stream: builder.stream.clone(),
            shard: record.shard.clone(),
            generation: discard.generation,
            first,
            last: end_of(record),
            count: 1,
            time: discard.time,
            first_arrival: record.arrival_millis(),
            last_arrival: record.arrival_millis(),
            error: discard.error.to_owned(),
            has_other_errors: false,
            filter: Some(discard.filter),
            has_filtered: record.is_filtered,
        };
        let random = fastrand::u64(..);
        Self {
            key: format!("{DISCARDED}{}/{}-{random:016x}", builder.pipe, discard.time),
            range,
            serial: record.serial,
        }
    }

    /// The range with `record` at its end. `None` if the record needs a range of its own.
    ///
    /// A user can discard all dead letters up to the present before the worker knows it. So a record that has arrived after the
    /// time of the range does not join it.
    pub(crate) fn extended(mut self, record: &UserRecord, discard: &Discard<'_>) -> Option<Self> {
        let range = &mut self.range;
        let is_same_error = range.error == discard.error;
        let last_piece = range.last.within.filter(|last| last.piece < u32::MAX);
        let is_next = match last_piece {
            Some(last) => {
                record.serial == self.serial && record.piece == last.piece + 1 && record.serial > 0
            }
            None => record.serial == self.serial + 1 && record.piece == 0,
        };
        let joins = is_next
            && record.wanted_pieces.is_empty()
            && (is_same_error || discard.shares_error)
            && range.time >= discard.floor
            && record.arrival_millis() <= range.time.max(range.first_arrival);
        if !joins {
            return None;
        }
        range.last = end_of(record);
        range.last_arrival = record.arrival_millis();
        range.count += record.serial - self.serial;
        range.has_other_errors |= !is_same_error;
        range.has_filtered |= record.is_filtered;
        self.serial = record.serial;
        Some(self)
    }
}

/// The entry of a range.
pub(crate) struct StoredRange {
    pub key: String,
    /// From the key, so it is known also if the range cannot be read.
    pub time: i64,
    pub range: Result<DiscardedRange, Unreadable>,
}

impl StoredRange {
    pub(crate) async fn all(state: &PipeState, pipe: &str) -> Result<Vec<Self>, CallError> {
        let prefix = format!("{DISCARDED}{pipe}/");
        let entries = state.store.list(vec![prefix.clone()]).await?;
        let ranges = entries.into_iter().map(|(key, value)| {
            let name = key.strip_prefix(&prefix).unwrap_or_default();
            let time = name.split_once('-').and_then(|(time, _)| time.parse().ok());
            Self {
                time: time.unwrap_or(i64::MAX),
                range: decode(&key, &value),
                key,
            }
        });
        Ok(ranges.collect())
    }
}

impl DiscardedRange {
    /// How many parts of the range are left in a shard that begins with the record `oldest`. If that is within the range, each record
    /// counts as having equally many parts.
    pub(crate) fn count_from(&self, oldest: Option<SequenceNumber>) -> u64 {
        let Some(oldest) = oldest.map(|number| number.ordinal()) else {
            return 0;
        };
        let ordinal = |bound: &Checkpoint| {
            let number = bound.sequence_number.parse::<SequenceNumber>();
            number.ok().map(|number| number.ordinal())
        };
        let Some((first, last)) = ordinal(&self.first).zip(ordinal(&self.last)) else {
            return self.count;
        };
        let records = last.saturating_sub(first) + 1;
        let left = (last + 1).saturating_sub(oldest).min(records);
        self.count.saturating_mul(left).div_ceil(records)
    }

    /// Whether the filter with this checksum passes all discarded records of the range.
    pub(crate) fn passes(&self, filter: u32) -> bool {
        !self.has_filtered && self.filter.is_none_or(|own| own == filter)
    }

    /// Whether the range begins in the part `record`, or before it.
    pub(crate) fn begins_by(&self, record: &UserRecord) -> bool {
        self.first <= at(record, record.part, u32::MAX)
    }

    /// The pieces of an untransformed user record that are in the range. `None` if there are none.
    pub(crate) fn pieces_of(&self, record: &UserRecord) -> Option<RangeInclusive<u32>> {
        let first = at(record, record.part, 0).max(self.first.clone());
        let last = at(record, record.part, u32::MAX).min(self.last.clone());
        let piece = |bound: &Checkpoint| bound.within.map_or(u32::MAX, |it| it.piece);
        (first <= last).then(|| piece(&first)..=piece(&last))
    }
}

fn at(record: &UserRecord, part: u32, piece: u32) -> Checkpoint {
    Checkpoint {
        sequence_number: record.sequence_number.clone(),
        within: Some(Piece { part, piece }),
    }
}

/// The last bound of a range that ends with `record`.
fn end_of(record: &UserRecord) -> Checkpoint {
    let last_wanted = record.wanted_pieces.first().map(|it| *it.end());
    match (last_wanted, record.ends) {
        (Some(piece), _) => at(record, record.part, piece),
        (None, Ends::Piece) => at(record, record.part, record.piece),
        (None, Ends::Part) => at(record, record.part, u32::MAX),
        (None, Ends::Record) => Checkpoint::after(record.sequence_number.clone()),
    }
}

#[cfg(test)]
mod tests {
    use anabranch_wire::Timestamp;

    use super::*;

    const DISCARD: Discard<'static> = Discard {
        time: 100,
        generation: 3,
        floor: 0,
        error: "no",
        shares_error: false,
        filter: 7,
    };

    fn record(serial: u64, (number, part, piece): (u32, u32, u32), ends: Ends) -> UserRecord {
        UserRecord {
            sequence_number: Text::from(number.to_string()),
            serial,
            part,
            kept_before: part,
            piece,
            ends,
            ..UserRecord::default()
        }
    }

    fn open(record: &UserRecord) -> OpenRange {
        let builder = PositionBuilder {
            pipe: "p".to_owned(),
            worker: "w".to_owned(),
            stream: "s".to_owned(),
        };
        OpenRange::new(&builder, record, &DISCARD)
    }

    #[test]
    fn a_range_has_exactly_the_pieces_that_were_discarded() {
        let later = [
            record(7, (1, 1, 3), Ends::Record),
            record(8, (4, 0, 0), Ends::Part),
            record(9, (4, 1, 0), Ends::Piece),
        ];
        let first = open(&record(7, (1, 1, 2), Ends::Piece));
        let extend = |open: OpenRange, next| open.extended(next, &DISCARD).expect("a neighbour");
        let range = later.iter().fold(first, extend).range;
        assert_eq!(range.count, 3);
        let pieces = |number, part| range.pieces_of(&record(0, (number, part, 0), Ends::Part));
        assert_eq!(
            [
                pieces(1, 0),
                pieces(1, 1),
                pieces(4, 0),
                pieces(4, 1),
                pieces(4, 2)
            ],
            [
                None,
                Some(2..=u32::MAX),
                Some(0..=u32::MAX),
                Some(0..=0),
                None
            ]
        );
    }

    #[test]
    fn a_record_joins_only_its_neighbour_while_nobody_can_have_handled_that() {
        let next = record(2, (2, 0, 0), Ends::Record);
        let joins = |next: &UserRecord, discard| {
            let first = open(&record(1, (1, 0, 0), Ends::Record));
            first.extended(next, &discard).is_some()
        };
        assert!(joins(&next, DISCARD));
        assert!(!joins(&record(3, (3, 0, 0), Ends::Record), DISCARD));
        assert!(!joins(&record(2, (2, 0, 1), Ends::Record), DISCARD));
        assert!(!joins(
            &next,
            Discard {
                floor: 101,
                ..DISCARD
            }
        ));
        assert!(!joins(
            &next,
            Discard {
                error: "other",
                ..DISCARD
            }
        ));
        assert!(joins(
            &next,
            Discard {
                error: "other",
                shares_error: true,
                ..DISCARD
            }
        ));
        let arrived_later = UserRecord {
            approximate_arrival_timestamp: Some(Timestamp(101)),
            ..next
        };
        assert!(!joins(&arrived_later, DISCARD));
    }

    #[test]
    fn the_count_of_a_range_follows_the_start_of_its_shard() {
        let number = |ordinal| {
            let time = anabranch_domain::Timestamp::from_secs(1);
            SequenceNumber::record(time, anabranch_domain::ShardId::FIRST, ordinal, time)
        };
        let bound = |ordinal| Checkpoint::after(Text::from(number(ordinal).to_string()));
        let range = DiscardedRange {
            first: bound(10),
            last: bound(19),
            count: 20,
            ..open(&record(1, (5, 0, 0), Ends::Record)).range
        };
        let counts = [0, 10, 15, 19, 20].map(|oldest| range.count_from(Some(number(oldest))));
        assert_eq!((counts, range.count_from(None)), ([20, 20, 10, 2, 0], 0));
    }

    /// This value is on disks: it never changes.
    #[test]
    fn a_range_has_golden_json() {
        let golden = serde_json::json!({
            "stream": "s", "shard": "", "generation": 3, "first": "5.0.0", "last": "5", "count": 1, "time": 100,
            "firstArrival": 0, "lastArrival": 0, "error": "no",
        });
        let range = open(&record(1, (5, 0, 0), Ends::Record)).range;
        assert_eq!(serde_json::json!(range)["filter"], 7);
        let range = DiscardedRange {
            filter: None,
            ..range
        };
        assert_eq!(serde_json::json!(range), golden);
        assert_eq!(decode::<DiscardedRange>("key", &golden).ok(), Some(range));
    }
}
