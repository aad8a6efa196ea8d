//! Encodes the records of a read straight from the memory in which they are stored.
//!
//! A response has up to 10,000 records. A [`Record`](crate::shapes::Record) for each would take three reference counts and a
//! second pass over memory. The bytes are the same as those of the shapes.

use std::mem;

use bytes::Bytes;
use serde::Serialize;

use super::Codec;
use super::cbor::CborWriter;
use super::json::JsonWriter;
use super::serialize::Writer;
use crate::timestamp::Timestamp;

/// Estimated bytes of a response without its records: names, an iterator and a number.
const ENVELOPE_BYTES: usize = 1024;
/// Estimated bytes of a record without its data and key: names, punctuation, a sequence number and a time.
const RECORD_BYTES: usize = 192;

/// A [`Record`](crate::shapes::Record) that owns nothing.
#[derive(Clone, Copy)]
pub struct BorrowedRecord<'a> {
    pub sequence_number: &'a str,
    pub arrival: Timestamp,
    pub data: &'a [u8],
    pub partition_key: Option<&'a str>,
    pub is_encrypted: bool,
    pub is_misrouted: bool,
    pub explicit_hash_key: Option<u128>,
    pub omitted_copies: Option<i64>,
    pub copy_mark: Option<u128>,
}

/// Appends a response to a buffer, and fills its list `Records` one by one.
pub struct RecordsEncoder<'a> {
    out: &'a mut Vec<u8>,
    codec: Codec,
    count: usize,
    pushed: usize,
    /// The part of the response that follows the last record.
    rest: Bytes,
}

impl<'a> RecordsEncoder<'a> {
    /// The approximate size of a response with `count` records, whose keys and data have `bytes`.
    pub fn estimate(codec: Codec, count: usize, bytes: usize) -> usize {
        let encoded_bytes = match codec {
            Codec::Json => bytes.div_ceil(3) * 4,
            Codec::Cbor => bytes,
        };
        ENVELOPE_BYTES + encoded_bytes + count * RECORD_BYTES
    }

    /// Begins `response` with room for `count` records, whose keys and data have about `bytes`.
    ///
    /// # Panics
    ///
    /// Unless the first member of `response` is an empty list `Records`.
    pub fn begin(
        out: &'a mut Vec<u8>,
        codec: Codec,
        response: &impl Serialize,
        count: usize,
        bytes: usize,
    ) -> Self {
        let mut rest = super::write(codec, response, ENVELOPE_BYTES);
        let list_start: &[u8] = match codec {
            Codec::Json => b"\"Records\":[",
            Codec::Cbor => b"\x67Records\x80",
        };
        // In both codecs, one byte opens the response.
        let head = rest.split_to(1 + list_start.len());
        assert!(head.ends_with(list_start), "the records come first");

        out.reserve(Self::estimate(codec, count, bytes));
        out.extend_from_slice(&head);
        if codec == Codec::Cbor {
            // The last byte is the length of the empty list.
            out.pop();
            let mut writer = CborWriter::new(mem::take(out));
            writer.begin_list(count);
            *out = writer.into_bytes();
        }
        Self {
            out,
            codec,
            count,
            pushed: 0,
            rest,
        }
    }

    pub fn push(&mut self, record: &BorrowedRecord<'_>) {
        let out = mem::take(self.out);
        *self.out = match self.codec {
            Codec::Json => self.write(JsonWriter::new(out), record).into_bytes(),
            Codec::Cbor => self.write(CborWriter::new(out), record).into_bytes(),
        };
        self.pushed += 1;
    }

    pub fn finish(self) {
        assert_eq!(self.pushed, self.count, "the list has its announced length");
        self.out.extend_from_slice(&self.rest);
    }

    fn write<W: Writer>(&self, mut writer: W, record: &BorrowedRecord<'_>) -> W {
        let optional_members = usize::from(record.partition_key.is_some())
            + usize::from(record.is_encrypted)
            + usize::from(record.is_misrouted)
            + usize::from(record.explicit_hash_key.is_some())
            + usize::from(record.omitted_copies.is_some())
            + usize::from(record.copy_mark.is_some());
        writer.separate(self.pushed == 0);
        writer.begin_map(3 + optional_members);
        writer.text("SequenceNumber");
        writer.separate_value();
        writer.text(record.sequence_number);
        next_member(&mut writer, "ApproximateArrivalTimestamp")
            .timestamp(record.arrival.as_millis());
        next_member(&mut writer, "Data").blob(record.data);
        if let Some(key) = record.partition_key {
            next_member(&mut writer, "PartitionKey").text(key);
        }
        if record.is_encrypted {
            next_member(&mut writer, "EncryptionType").text("KMS");
        }
        if record.is_misrouted {
            next_member(&mut writer, "AnabranchMisrouted").boolean(true);
        }
        if let Some(key) = record.explicit_hash_key {
            next_member(&mut writer, "AnabranchExplicitHashKey").text(&key.to_string());
        }
        if let Some(count) = record.omitted_copies {
            next_member(&mut writer, "AnabranchOmittedCopies").integer(count);
        }
        if let Some(mark) = record.copy_mark {
            next_member(&mut writer, "AnabranchCopyMark").text(&mark.to_string());
        }
        writer.end_map();
        writer
    }
}

#[inline]
fn next_member<'w, W: Writer>(writer: &'w mut W, name: &str) -> &'w mut W {
    writer.separate(false);
    writer.text(name);
    writer.separate_value();
    writer
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encode;
    use crate::shapes::{ChildShard, GetRecordsOutput, Record, SubscribeToShardEvent};

    fn borrowed(number: usize) -> BorrowedRecord<'static> {
        static DATA: [u8; 300] = [0xA5; 300];
        BorrowedRecord {
            sequence_number: "4954",
            arrival: Timestamp::from_millis(1_712_345_678_120),
            data: &DATA[..number],
            partition_key: [None, Some("key"), Some("\"\u{e4}\n")][number % 3],
            is_encrypted: number % 2 == 1,
            is_misrouted: number % 5 == 1,
            explicit_hash_key: (number % 7 == 1).then_some(u128::MAX),
            omitted_copies: (number % 11 == 1).then_some(300),
            copy_mark: (number % 13 == 1).then_some(u128::MAX),
        }
    }

    fn owned(record: BorrowedRecord<'static>) -> Record {
        Record {
            sequence_number: record.sequence_number.into(),
            approximate_arrival_timestamp: Some(record.arrival),
            data: record.data.into(),
            partition_key: record.partition_key.map(Into::into),
            encryption_type: record.is_encrypted.then(|| "KMS".into()),
            is_misrouted: record.is_misrouted.then_some(true),
            explicit_hash_key: record.explicit_hash_key.map(|key| key.to_string().into()),
            omitted_copies: record.omitted_copies,
            copy_mark: record.copy_mark.map(|mark| mark.to_string().into()),
        }
    }

    fn assert_same_bytes<T: Serialize>(response: impl Fn(Vec<Record>) -> T) {
        for codec in [Codec::Json, Codec::Cbor] {
            for count in [0, 1, 23, 24, 300] {
                let mut out = Vec::new();
                let mut encoder =
                    RecordsEncoder::begin(&mut out, codec, &response(Vec::new()), count, 0);
                for number in 0..count {
                    encoder.push(&borrowed(number));
                }
                encoder.finish();
                let whole = response((0..count).map(borrowed).map(owned).collect());
                assert_eq!(out, encode(codec, &whole), "{codec:?}, {count}");
            }
        }
    }

    #[test]
    fn the_bytes_are_those_of_the_shapes() {
        assert_same_bytes(|records| GetRecordsOutput {
            records,
            next_shard_iterator: Some("AAAA".to_owned()),
            ..GetRecordsOutput::default()
        });
        assert_same_bytes(|records| SubscribeToShardEvent {
            records,
            child_shards: Some(vec![ChildShard::default()]),
            ..SubscribeToShardEvent::default()
        });
    }
}
