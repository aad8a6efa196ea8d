//! What a target gets: user records, in batches.

use std::any::Any;
use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use anabranch_crds::DesiredPipe;
use anabranch_wire::shapes::{Record, StreamDescriptionSummary};
use anabranch_wire::{Blob, Text, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::decode::Parsed;

/// Where the records come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    pub pipe: String,
    pub stream_arn: String,
    pub region: String,
}

impl Source {
    pub(crate) fn new(pipe: &DesiredPipe, stream: &StreamDescriptionSummary) -> Self {
        let region = stream.stream_arn.split(':').nth(3);
        Self {
            pipe: pipe.name.clone(),
            stream_arn: stream.stream_arn.clone(),
            region: region.unwrap_or_default().to_owned(),
        }
    }
}

/// What is delivered, filtered or dead-lettered as one: a record, a member of a KPL aggregate, or a document in either.
#[derive(Clone, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct UserRecord {
    pub shard: Text,
    pub sequence_number: Text,
    /// Counts the user records of a record from 0, including those that the filter skips.
    pub part: u32,
    /// Counts the documents that a transformation made of this part, from 0.
    pub piece: u32,
    /// The parts of this record before this one that neither the filter nor a transformation dropped. Release 743f1a3
    /// numbered documents so.
    pub kept_before: u32,
    /// Whether no more user records of this record follow.
    pub is_last: bool,
    pub approximate_arrival_timestamp: Option<Timestamp>,
    /// A member of an aggregate has its own.
    pub partition_key: Option<Text>,
    pub data: Blob,
    /// Whether decoding has changed the data, which release 743f1a3 then could not read as JSON.
    pub is_decoded: bool,
    /// Whether it is from a dead letter with the result of a transformation.
    pub is_transformed: bool,
    /// Whether its stream stores it encrypted.
    pub is_encrypted: bool,
    /// What `Target::check` made of the data, so that it is parsed once.
    pub prepared: Option<Prepared>,
    /// The structure of `data`, once something has read it as JSON. Other data needs a new one.
    pub parsed: Parsed,
}

/// A target's own form of a record.
#[derive(Clone, Debug)]
pub(crate) struct Prepared {
    pub value: Arc<dyn Any + Send + Sync>,
    /// The memory that it takes.
    pub bytes: usize,
}

impl UserRecord {
    /// A record as it is in the stream.
    pub(crate) fn whole(shard: &Text, record: Record) -> Self {
        Self {
            shard: shard.clone(),
            sequence_number: record.sequence_number,
            part: 0,
            piece: 0,
            kept_before: 0,
            is_last: true,
            approximate_arrival_timestamp: record.approximate_arrival_timestamp,
            partition_key: record.partition_key,
            data: record.data,
            is_decoded: false,
            is_transformed: false,
            is_encrypted: record.encryption_type.as_deref() == Some("KMS"),
            prepared: None,
            parsed: Parsed::default(),
        }
    }

    /// Unique in its shard, and the same on each attempt: `NUMBER` for the first user record of a record, then `NUMBER.PART`
    /// or `NUMBER.PART.PIECE`.
    pub(crate) fn id(&self) -> String {
        let number = &self.sequence_number;
        match (self.part, self.piece) {
            (0, 0) => number.to_string(),
            (part, 0) => format!("{number}.{part}"),
            (part, piece) => format!("{number}.{part}.{piece}"),
        }
    }

    /// The checkpoint right after this user record.
    pub(crate) fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            sequence_number: self.sequence_number.clone(),
            within: (!self.is_last).then_some((self.part, self.piece)),
        }
    }

    /// Whether `next` is a later user record of the same record.
    pub(crate) fn is_followed_by(&self, next: &Self) -> bool {
        !self.is_last && self.sequence_number == next.sequence_number && self.shard == next.shard
    }

    /// Milliseconds since 1970.
    pub(crate) fn arrival_millis(&self) -> i64 {
        let arrival = self.approximate_arrival_timestamp;
        arrival.map_or(0, Timestamp::as_millis)
    }

    pub(crate) fn prepared<T: Any>(&self) -> Option<&T> {
        self.prepared.as_ref()?.value.downcast_ref()
    }
}

/// A place in a shard, after a user record. Its text is a sequence number, or `NUMBER.PART.PIECE` inside a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Checkpoint {
    pub sequence_number: Text,
    /// The last part and piece before the checkpoint. `None`: the whole record is before it.
    pub within: Option<(u32, u32)>,
}

impl Checkpoint {
    /// The checkpoint after a whole record.
    pub(crate) fn after(sequence_number: Text) -> Self {
        Self {
            sequence_number,
            within: None,
        }
    }

    /// Whether `record` is before the checkpoint.
    pub(crate) fn covers(&self, record: &UserRecord) -> bool {
        let number = record.sequence_number.as_str();
        (number.len(), number, (record.part, record.piece)) <= self.rank()
    }

    fn rank(&self) -> (usize, &str, (u32, u32)) {
        let number = self.sequence_number.as_str();
        let within = self.within.unwrap_or((u32::MAX, u32::MAX));
        (number.len(), number, within)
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
            Some((part, piece)) => write!(f, "{}.{part}.{piece}", self.sequence_number),
        }
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a sequence number")]
pub(crate) struct InvalidCheckpoint(String);

impl FromStr for Checkpoint {
    type Err = InvalidCheckpoint;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = || InvalidCheckpoint(text.to_owned());
        let index = |digits: &str| digits.parse::<u32>().map_err(|_| invalid());
        let (number, within) = match text.split('.').collect::<Vec<_>>()[..] {
            [number] => (number, None),
            [number, part, piece] => (number, Some((index(part)?, index(piece)?))),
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

impl TryFrom<String> for Checkpoint {
    type Error = InvalidCheckpoint;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Checkpoint> for String {
    fn from(checkpoint: Checkpoint) -> Self {
        checkpoint.to_string()
    }
}

/// User records in the order of their shard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Batch<'a> {
    pub source: &'a Source,
    /// Empty for files, which have records of all shards.
    pub shard: &'a str,
    /// Names the shard of this stream and this pipe, and not of later ones with the same names. Changes when the pipe is moved.
    pub shard_key: &'a str,
    pub records: &'a [UserRecord],
    /// The name of the files. Empty for other targets.
    pub name: &'a str,
    pub origin: Origin,
    /// Each `Target::layout` with which files of this name may have been written, the oldest first.
    pub layouts: &'a [Value],
}

/// The members of a [`Batch`] that are about files.
#[derive(Clone, Debug, Default)]
pub(crate) struct PlannedFiles {
    pub name: String,
    pub origin: Origin,
    pub layouts: Vec<Value>,
}

/// Who planned the files of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Origin {
    #[default]
    New,
    /// An earlier worker, which may have written some of them. Those must stay: their records may have expired since.
    Resumed,
    /// The same, and the batch has fewer records now. To replace a file would lose the others.
    ResumedInPart,
    /// An earlier worker of release 743f1a3, whose paths differ for some records.
    ResumedFromOldPaths,
}

impl<'a> Batch<'a> {
    /// A batch that belongs to no running pipe.
    pub(crate) fn of(source: &'a Source, records: &'a [UserRecord]) -> Self {
        let shard = records.first().map_or("", |it| it.shard.as_str());
        Self {
            source,
            shard,
            shard_key: shard,
            records,
            name: "",
            origin: Origin::New,
            layouts: &[],
        }
    }

    pub(crate) fn of_files(
        source: &'a Source,
        records: &'a [UserRecord],
        files: &'a PlannedFiles,
    ) -> Self {
        Self {
            name: &files.name,
            origin: files.origin,
            layouts: &files.layouts,
            ..Self::of(source, records)
        }
    }

    pub(crate) fn part(&self, start: usize, end: usize) -> Self {
        Self {
            records: &self.records[start..end],
            ..*self
        }
    }

    /// Whether the records are dead letters. No name of a stream or a shard has a slash.
    pub(crate) fn is_replay(&self) -> bool {
        self.shard_key.contains('/')
    }

    pub(crate) fn first_sequence_number(&self) -> &'a str {
        self.records.first().map_or("", |it| &it.sequence_number)
    }

    pub(crate) fn last_sequence_number(&self) -> &'a str {
        self.records.last().map_or("", |it| &it.sequence_number)
    }

    /// The checkpoint after the last record.
    pub(crate) fn end(&self) -> Option<Checkpoint> {
        self.records.last().map(UserRecord::checkpoint)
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
        assert_eq!(parsed.map(String::from), texts);
        for text in ["", "1.2", "1.2.3.4", "a", "1.x.0", "49:1"] {
            assert!(text.parse::<Checkpoint>().is_err(), "{text}");
        }
    }
}
