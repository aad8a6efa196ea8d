//! The records of one API call, divided among the shards of their stream.

use std::sync::Arc;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::shard_state::AppendToken;
use anabranch_domain::{HashKey, Record};
use anabranch_store::entry::{self, PackedRecords, RecordKey};
use bytes::{Bytes, BytesMut};

use super::append::PackedAppend;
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
    pub(crate) fn record_count(&self) -> u32 {
        u32::try_from(self.places.len()).expect("a request has fewer records")
    }

    /// Removes records. `removed` are ascending indexes into `places`.
    pub fn remove(&mut self, removed: &[usize]) {
        remove_at(&mut self.places, removed);
        remove_at(&mut self.indexes, removed);
    }
}

impl Put<'_> {
    pub fn records_of(&self, part: &PutPart) -> impl Iterator<Item = &Record> + Clone {
        part.places.iter().map(|&place| &self.records[place].record)
    }

    /// The records of `parts`, one part after the other, in the layout of the log.
    pub(crate) fn pack<'p>(&self, parts: impl Iterator<Item = &'p PutPart> + Clone) -> Bytes {
        let records = parts.flat_map(|part| self.records_of(part));
        let mut buffer = BytesMut::with_capacity(records.clone().map(entry::stored_len).sum());
        for record in records {
            entry::pack(record.into(), &mut buffer).expect("the API limits keys and data");
        }
        buffer.freeze()
    }

    /// One append for each of `parts`. They share one buffer.
    pub fn appends_of(&self, parts: &[PutPart]) -> impl Iterator<Item = PackedAppend> {
        let mut rest = self.pack(parts.iter());
        parts.iter().map(move |part| {
            let records = PackedRecords::split_from(&mut rest, part.record_count());
            PackedAppend {
                records: records.expect("they were just packed"),
                token: Some(part.token),
                call: self.call.map(|call| CallPart {
                    attempt: call.attempt,
                    indexes: part.indexes[..].into(),
                    received: call.received,
                }),
                encryption_key: self.encryption_key.cloned(),
            }
        })
    }
}
