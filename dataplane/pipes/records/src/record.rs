//! A user record, which is the unit that a pipe delivers, and the checkpoints between user records.
//!
//! A record of the stream has one or more *parts*: the members of a KPL aggregate, or the documents in its data. A transformation
//! can split a part again, into *pieces*. Each piece is one user record.

mod parsed;

use std::any::Any;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::sync::Arc;

use anabranch_formats::FieldType;
use anabranch_wire::shapes::Record;
use anabranch_wire::{Blob, Text, Timestamp};
use serde_with::{DeserializeFromStr, SerializeDisplay};

pub use self::parsed::{Parsed, is_blank};

/// The field with the `event`, the `time` and the `table` of a change, in a row that was made of an item of `DynamoDB`.
pub const CHANGE_FIELD: &str = "__change";

/// What is delivered, filtered or dead-lettered as one: a record, a member of a KPL aggregate, or a document in either.
#[derive(Clone, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct UserRecord {
    pub shard: Text,
    pub sequence_number: Text,
    /// Counts the user records of a record from 0, including those that the filter skips.
    pub part: u32,
    /// Counts the documents that a transformation made of this part, from 0.
    pub piece: u32,
    /// How many earlier parts of the record were dropped by neither the filter nor a transformation. The short IDs of
    /// documents in OpenSearch have this number.
    pub kept_before: u32,
    /// Whether no more user records of this record follow.
    pub is_last: bool,
    /// The largest unit that ends here. Unlike `is_last`, it does not change when later user records are finished.
    pub ends: Ends,
    /// Counts the parts that the reader of the shard has passed on. Two parts are neighbours if their serials are.
    pub serial: u64,
    /// The pieces of this part to deliver, if the pipe has discarded only some. The list is empty for the whole part.
    pub wanted_pieces: Vec<RangeInclusive<u32>>,
    pub approximate_arrival_timestamp: Option<Timestamp>,
    /// A member of an aggregate has its own.
    pub partition_key: Option<Text>,
    /// The explicit hash key that a mirror gives to the copy.
    pub hash_key: Option<Text>,
    /// Names the streams that the record has passed, if it is a copy.
    pub copy_mark: Option<Text>,
    pub data: Blob,
    /// The values for `partitionBy` that a transformation has returned, by their names.
    pub folder_values: Option<Arc<BTreeMap<String, String>>>,
    /// Whether decoding has changed the data. An unversioned plan of files takes no folder from such data.
    pub is_decoded: bool,
    /// Whether the data is the result of a transformation, read back from a dead letter.
    pub is_transformed: bool,
    /// Whether this is a discarded record that a later filter skips. A replay rejects it, so that it stays listed.
    pub is_filtered: bool,
    /// Whether the stream stores the record encrypted.
    pub is_encrypted: bool,
    /// Whether the decoder has written the binary values of the document in Base64.
    pub has_base64: bool,
    /// The type of the document, if it was decoded with a schema.
    pub kind: Option<Arc<FieldType>>,
    /// What `Target::check` made of the data, so that it is parsed once.
    pub prepared: Option<Prepared>,
    /// The structure of `data`, once it has been read as JSON. Reset this field when you change `data`.
    pub parsed: Parsed,
}

/// What ends with a user record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Ends {
    Piece,
    #[default]
    Part,
    Record,
}

/// A target's own form of a record.
#[derive(Clone, Debug)]
pub struct Prepared {
    pub value: Arc<dyn Any + Send + Sync>,
    /// The memory that `value` takes.
    pub bytes: usize,
}

impl UserRecord {
    /// A record as it is in the stream.
    pub fn whole(shard: &Text, record: Record) -> Self {
        Self {
            shard: shard.clone(),
            sequence_number: record.sequence_number,
            part: 0,
            piece: 0,
            kept_before: 0,
            is_last: true,
            ends: Ends::Record,
            serial: 0,
            wanted_pieces: Vec::new(),
            approximate_arrival_timestamp: record.approximate_arrival_timestamp,
            partition_key: record.partition_key,
            hash_key: None,
            copy_mark: record.copy_mark,
            data: record.data,
            folder_values: None,
            is_decoded: false,
            is_transformed: false,
            is_filtered: false,
            is_encrypted: record.encryption_type.as_deref() == Some("KMS"),
            has_base64: false,
            kind: None,
            prepared: None,
            parsed: Parsed::default(),
        }
    }

    /// An example for tests: a record that arrived at 2026-01-02T00:00:00Z.
    pub fn of(data: impl AsRef<[u8]>) -> Self {
        Self {
            shard: "shardId-000000000000".into(),
            sequence_number: "1".into(),
            partition_key: Some("key".into()),
            approximate_arrival_timestamp: Some(Timestamp(1_767_312_000_000)),
            data: data.as_ref().to_vec().into(),
            ..Self::default()
        }
    }

    /// An ID that is unique in the shard, and the same on each attempt: `NUMBER` for the first user record of a record, then
    /// `NUMBER.PART` or `NUMBER.PART.PIECE`.
    pub fn id(&self) -> String {
        let number = &self.sequence_number;
        match (self.part, self.piece) {
            (0, 0) => number.to_string(),
            (part, 0) => format!("{number}.{part}"),
            (part, piece) => format!("{number}.{part}.{piece}"),
        }
    }

    /// The checkpoint right after this user record.
    pub fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            sequence_number: self.sequence_number.clone(),
            within: (!self.is_last).then(|| self.as_piece()),
        }
    }

    fn as_piece(&self) -> Piece {
        Piece {
            part: self.part,
            piece: self.piece,
        }
    }

    /// Whether `next` is a later user record of the same record.
    pub fn is_followed_by(&self, next: &Self) -> bool {
        !self.is_last && self.sequence_number == next.sequence_number && self.shard == next.shard
    }

    /// The arrival time, in milliseconds since 1970.
    pub fn arrival_millis(&self) -> i64 {
        self.approximate_arrival_timestamp
            .map_or(0, Timestamp::as_millis)
    }

    /// The target's own form of the record, if it has the type `T`.
    pub fn prepared<T: Any>(&self) -> Option<&T> {
        self.prepared.as_ref()?.value.downcast_ref()
    }
}

/// Names one user record within its record. Pieces compare in the order of their delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Piece {
    pub part: u32,
    pub piece: u32,
}

impl Piece {
    /// No user record comes after this one.
    const LAST: Self = Self {
        part: u32::MAX,
        piece: u32::MAX,
    };
}

/// A position in a shard, after a user record. Its text is a sequence number, or `NUMBER.PART.PIECE` inside a record.
#[derive(Clone, Debug, PartialEq, Eq, SerializeDisplay, DeserializeFromStr)]
pub struct Checkpoint {
    pub sequence_number: Text,
    /// The last user record before the checkpoint. `None` if the whole record is before the checkpoint.
    pub within: Option<Piece>,
}

/// Orders the positions in a shard. A sequence number with more digits is the higher one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank<'a> {
    digits: usize,
    sequence_number: &'a str,
    piece: Piece,
}

impl<'a> Rank<'a> {
    fn new(sequence_number: &'a str, piece: Piece) -> Self {
        Self {
            digits: sequence_number.len(),
            sequence_number,
            piece,
        }
    }
}

impl Checkpoint {
    /// The checkpoint after a whole record.
    pub fn after(sequence_number: Text) -> Self {
        Self {
            sequence_number,
            within: None,
        }
    }

    /// Whether `record` is before the checkpoint.
    pub fn covers(&self, record: &UserRecord) -> bool {
        Rank::new(&record.sequence_number, record.as_piece()) <= self.rank()
    }

    fn rank(&self) -> Rank<'_> {
        Rank::new(&self.sequence_number, self.within.unwrap_or(Piece::LAST))
    }
}

impl Ord for Checkpoint {
    fn cmp(&self, other: &Self) -> Ordering {
        self.rank().cmp(&other.rank())
    }
}

impl PartialOrd for Checkpoint {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.within {
            None => write!(f, "{}", self.sequence_number),
            Some(Piece { part, piece }) => write!(f, "{}.{part}.{piece}", self.sequence_number),
        }
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a sequence number")]
pub struct InvalidCheckpoint(String);

impl FromStr for Checkpoint {
    type Err = InvalidCheckpoint;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = || InvalidCheckpoint(text.to_owned());
        let index = |digits: &str| digits.parse::<u32>().map_err(|_| invalid());
        let (number, within) = match text.split('.').collect::<Vec<_>>()[..] {
            [number] => (number, None),
            [number, part, piece] => (
                number,
                Some(Piece {
                    part: index(part)?,
                    piece: index(piece)?,
                }),
            ),
            _ => return Err(invalid()),
        };
        if number.is_empty() || !number.bytes().all(|it| it.is_ascii_digit()) {
            return Err(invalid());
        }
        Ok(Self {
            sequence_number: Text::from(number),
            within,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoints_are_ordered_and_keep_their_text() {
        let texts = ["9", "10.0.0", "10.0.1", "10.2.0", "10.11.0", "10", "11.0.0"];
        let parsed = texts.map(|text| text.parse::<Checkpoint>().expect("valid"));
        assert!(parsed.is_sorted_by(|a, b| a < b));
        assert_eq!(parsed.each_ref().map(ToString::to_string), texts);
        for text in ["", "1.2", "1.2.3.4", "a", "1.x.0", "49:1"] {
            assert!(text.parse::<Checkpoint>().is_err(), "{text}");
        }
    }
}
