//! The records of one API call, divided among the shards of their stream.

use std::sync::Arc;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::shard_state::AppendToken;
use anabranch_domain::{HashKey, Record};
use anabranch_store::entry::RecordKey;

use super::append::Append;
use super::call::{CallPart, ReceivedAttempt, remove_at};

/// A record with the hash key that decides its shard: the MD5 of the partition key, the producer's choice, or a random
/// one.
#[derive(Debug, Clone)]
pub struct KeyedRecord {
    pub hash_key: HashKey,
    pub record: Record,
}

/// What all appends of a `PutRecord` or `PutRecords` request share.
#[derive(Debug, Clone, Copy)]
pub struct Put<'a> {
    pub stream: &'a Stream,
    pub records: &'a [KeyedRecord],
    /// The attempt of an SDK and when it reached the gateway, if the client identifies its calls.
    pub call: Option<ReceivedAttempt>,
    /// The key that encrypts the records at rest, if the stream is encrypted.
    pub encryption_key: Option<&'a Arc<RecordKey>>,
}

/// The records of a put for one shard.
#[derive(Debug, Clone)]
pub struct PutPart {
    pub shard: Arc<Shard>,
    /// Indexes into [`Put::records`]. Ascending, and at least one.
    pub places: Vec<usize>,
    /// With a call: for each of `places`, how many earlier records of the put are in the shard's range.
    pub indexes: Vec<u16>,
    /// Identical in all attempts, so that the shard appends the records only once.
    pub token: AppendToken,
    pub attempt: Attempt,
}

/// Whether an earlier attempt of an append was already counted against the write limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attempt {
    /// Counts against the write limit.
    First,
    /// Already counted. Whether the records were written is unknown.
    Repeated,
}

impl Attempt {
    /// Decodes the field `is_admitted` of a message.
    pub(crate) fn of_message(is_admitted: bool) -> Self {
        if is_admitted {
            Self::Repeated
        } else {
            Self::First
        }
    }
}

impl PutPart {
    /// Removes records. `removed` are ascending indexes into `places`.
    pub fn remove(&mut self, removed: &[usize]) {
        remove_at(&mut self.places, removed);
        remove_at(&mut self.indexes, removed);
    }
}

impl Put<'_> {
    pub fn records_of(&self, part: &PutPart) -> impl Iterator<Item = &Record> {
        part.places.iter().map(|&place| &self.records[place].record)
    }

    /// Shares the data of the records.
    pub fn append_of(&self, part: &PutPart) -> Append {
        Append {
            records: self.records_of(part).cloned().collect(),
            token: Some(part.token),
            call: self.call.map(|call| CallPart {
                attempt: call.attempt,
                indexes: part.indexes.clone(),
                received: call.received,
            }),
            encryption_key: self.encryption_key.cloned(),
        }
    }
}
