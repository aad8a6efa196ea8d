//! Several records in the data of one, as the Kinesis Producer Library (KPL) writes them.
//!
//! ```text
//! F3 89 9A C2 | AggregatedRecord as protocol buffers | MD5 of it
//! ```
//!
//! Source: <https://github.com/awslabs/amazon-kinesis-producer/blob/master/aggregation-format.md>

use bytes::Bytes;
use md5::{Digest as _, Md5};
use prost::Message;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};

use crate::Blob;

const MAGIC: [u8; 4] = [0xF3, 0x89, 0x9A, 0xC2];
const DIGEST_BYTES: usize = 16;
/// A partition key has at most 256 characters. A longer key counts as none, because readers copy it for each of its records.
const KEY_BYTES_MAX: usize = 256 * 4;

/// The repeated fields of `AggregatedRecord`.
const PARTITION_KEY: u32 = 1;
const EXPLICIT_HASH_KEY: u32 = 2;
const RECORD: u32 = 3;

#[derive(Clone, PartialEq, Message)]
struct PackedRecord {
    #[prost(uint64, required, tag = "1")]
    partition_key_index: u64,
    #[prost(uint64, optional, tag = "2")]
    explicit_hash_key_index: Option<u64>,
    #[prost(bytes = "bytes", required, tag = "3")]
    data: Bytes,
}

/// The records in the data of another one. They are decoded one at a time, because each can be as short as two bytes.
#[derive(Clone, Debug, PartialEq)]
pub struct Aggregate {
    /// A valid `AggregatedRecord`.
    message: Bytes,
    records: usize,
}

/// One record of an [`Aggregate`].
#[derive(Clone, Debug, PartialEq)]
pub struct AggregateMember<'a> {
    pub partition_key: Option<&'a str>,
    pub explicit_hash_key: Option<&'a str>,
    pub data: Blob,
}

impl Aggregate {
    /// The data of one record that contains records with the same keys.
    pub fn pack(partition_key: &str, explicit_hash_key: Option<&str>, data: Vec<Blob>) -> Blob {
        let mut message = MAGIC.to_vec();
        encode_table_entry(PARTITION_KEY, partition_key.as_bytes(), &mut message);
        if let Some(key) = explicit_hash_key {
            encode_table_entry(EXPLICIT_HASH_KEY, key.as_bytes(), &mut message);
        }
        for Blob(data) in data {
            let record = PackedRecord {
                partition_key_index: 0,
                explicit_hash_key_index: explicit_hash_key.map(|_| 0),
                data,
            };
            prost::encoding::message::encode(RECORD, &record, &mut message);
        }
        let digest = Md5::digest(&message[MAGIC.len()..]);
        message.extend_from_slice(&digest);
        Blob::from(message)
    }

    /// Whether `data` starts like an aggregate.
    pub fn has_magic(data: &[u8]) -> bool {
        data.starts_with(&MAGIC)
    }

    /// `None` if the data is that of a single record.
    pub fn parse(data: &Blob) -> Option<Self> {
        let packed = data.as_ref().strip_prefix(&MAGIC)?;
        let end = packed.len().checked_sub(DIGEST_BYTES)?;
        if Md5::digest(&packed[..end])[..] != packed[end..] {
            return None;
        }
        let message = data.0.slice(MAGIC.len()..MAGIC.len() + end);
        let mut rest = &message[..];
        let mut records = 0;
        while !rest.is_empty() {
            let (tag, content) = next_field(&mut rest)?;
            if tag == RECORD {
                PackedRecord::decode(message.slice_ref(content)).ok()?;
                records += 1;
            } else {
                str::from_utf8(content).ok()?;
            }
        }
        Some(Self { message, records })
    }

    /// Whether `data` looks like an aggregate with more than `max` records and keys.
    pub fn has_more_entries(data: &[u8], max: usize) -> bool {
        let packed = data.strip_prefix(&MAGIC).unwrap_or_default();
        let mut rest = &packed[..packed.len().saturating_sub(DIGEST_BYTES)];
        (0..=max).all(|_| !rest.is_empty() && next_field(&mut rest).is_some())
    }

    /// The data of each record, in order.
    pub fn records(&self) -> impl ExactSizeIterator<Item = Blob> + use<> {
        self.packed_records().map(|it| Blob(it.data))
    }

    /// The partition key of each record, in order. Needs 16 bytes of memory for each key.
    pub fn partition_keys(&self) -> impl Iterator<Item = Option<&str>> + '_ {
        self.members().map(|it| it.partition_key)
    }

    /// Each record with its keys, in order. Needs 16 bytes of memory for each key.
    pub fn members(&self) -> impl Iterator<Item = AggregateMember<'_>> + '_ {
        let partition_keys = self.table(PARTITION_KEY);
        let hash_keys = self.table(EXPLICIT_HASH_KEY);
        self.packed_records().map(move |record| {
            let hash_key_index = record.explicit_hash_key_index;
            AggregateMember {
                partition_key: table_entry(&partition_keys, record.partition_key_index),
                explicit_hash_key: hash_key_index.and_then(|index| table_entry(&hash_keys, index)),
                data: Blob(record.data),
            }
        })
    }

    /// The hash key of each record, in order. `None` for a record without a valid key. Needs 32 bytes of memory for each key.
    pub fn hash_keys(&self) -> impl Iterator<Item = Option<u128>> + use<> {
        // Many records can share one long key, so each key is read only once.
        let hash = |key: &[u8]| Some(u128::from_be_bytes(Md5::digest(key).into()));
        let parse = |key: &[u8]| str::from_utf8(key).ok()?.parse::<u128>().ok();
        let hashed: Vec<_> = self.table(PARTITION_KEY).into_iter().map(hash).collect();
        let explicit: Vec<_> = self
            .table(EXPLICIT_HASH_KEY)
            .into_iter()
            .map(parse)
            .collect();
        self.packed_records().map(move |record| {
            let entry = |table: &[Option<u128>], index| *table.get(usize::try_from(index).ok()?)?;
            match record.explicit_hash_key_index {
                Some(index) => entry(&explicit, index),
                None => entry(&hashed, record.partition_key_index),
            }
        })
    }

    /// Replaces the data of each record, or removes the record.
    #[must_use]
    pub fn filter_map(self, mut change: impl FnMut(Blob) -> Option<Blob>) -> Self {
        let mut message = Vec::new();
        let mut records = 0;
        for table in [PARTITION_KEY, EXPLICIT_HASH_KEY] {
            for (tag, key) in self.fields().filter(|(tag, _)| *tag == table) {
                encode_table_entry(tag, key, &mut message);
            }
        }
        for record in self.packed_records() {
            if let Some(Blob(data)) = change(Blob(record.data)) {
                let record = PackedRecord { data, ..record };
                prost::encoding::message::encode(RECORD, &record, &mut message);
                records += 1;
            }
        }
        let message = message.into();
        Self { message, records }
    }

    /// The data of one record that contains them all.
    pub fn to_blob(&self) -> Blob {
        let digest = Md5::digest(&self.message);
        Blob::from([&MAGIC[..], &self.message, &digest].concat())
    }

    fn table(&self, table: u32) -> Vec<&[u8]> {
        let entries = self.fields().filter(|(tag, _)| *tag == table);
        entries.map(|(_, key)| key).collect()
    }

    fn fields(&self) -> impl Iterator<Item = (u32, &[u8])> {
        let mut rest = &self.message[..];
        std::iter::from_fn(move || next_field(&mut rest))
    }

    fn packed_records(&self) -> impl ExactSizeIterator<Item = PackedRecord> + use<> {
        let message = self.message.clone();
        let mut at = 0;
        (0..self.records).map(move |_| {
            let mut rest = &message[at..];
            let mut fields = std::iter::from_fn(|| next_field(&mut rest));
            let found = fields.find(|(tag, _)| *tag == RECORD);
            let (_, content) = found.expect("the records are counted");
            at = message.len() - rest.len();
            PackedRecord::decode(message.slice_ref(content)).expect("the message is valid")
        })
    }
}

fn table_entry<'a>(table: &[&'a [u8]], index: u64) -> Option<&'a str> {
    let key: &'a [u8] = table.get(usize::try_from(index).ok()?)?;
    if key.len() > KEY_BYTES_MAX {
        return None;
    }
    str::from_utf8(key).ok()
}

fn encode_table_entry(table: u32, key: &[u8], message: &mut Vec<u8>) {
    encode_key(table, WireType::LengthDelimited, message);
    encode_varint(key.len() as u64, message);
    message.extend_from_slice(key);
}

/// Takes a field from `rest`: its tag, and its content if the tag is known. `None` if there is no valid field.
fn next_field<'a>(rest: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    let (tag, wire_type) = decode_key(rest).ok()?;
    if !(PARTITION_KEY..=RECORD).contains(&tag) {
        skip_field(wire_type, tag, rest, DecodeContext::default()).ok()?;
        return Some((tag, &[]));
    }
    if wire_type != WireType::LengthDelimited {
        return None;
    }
    let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
    Some((tag, rest.split_off(..length)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The two records `one` and `two` of the partition key `k`, byte by byte after the specification.
    fn golden() -> Vec<u8> {
        let message = b"\x0a\x01k\x1a\x07\x08\x00\x1a\x03one\x1a\x07\x08\x00\x1a\x03two";
        [&MAGIC[..], message, &Md5::digest(message)].concat()
    }

    #[test]
    fn records_are_unpacked_changed_and_packed_again() {
        let data = Blob::from(golden());
        let aggregate = Aggregate::parse(&data).expect("an aggregate");
        let texts = |aggregate: &Aggregate| {
            let texts = aggregate.records();
            texts.map(|it| it.as_ref().to_vec()).collect::<Vec<_>>()
        };
        assert_eq!(texts(&aggregate), [b"one", b"two"]);
        assert!(aggregate.partition_keys().eq([Some("k"), Some("k")]));
        assert_eq!(aggregate.to_blob(), data);
        let changed = aggregate
            .filter_map(|data| (data.as_ref() == b"two").then(|| Blob::from(b"2".to_vec())));
        let changed = Aggregate::parse(&changed.to_blob()).expect("an aggregate");
        assert_eq!(texts(&changed), [b"2"]);
    }

    #[test]
    fn other_data_is_a_single_record() {
        let mut damaged = golden();
        damaged[10] ^= 1;
        for data in [Vec::new(), MAGIC.to_vec(), b"{}".to_vec(), damaged] {
            assert_eq!(Aggregate::parse(&Blob::from(data)), None);
        }
    }

    #[test]
    fn fields_have_any_order_and_one_invalid_field_makes_a_single_record() {
        let parse = |message: &[u8]| {
            Aggregate::parse(&[&MAGIC[..], message, &Md5::digest(message)].concat().into())
        };
        let valid = b"\x1a\x05\x08\x01\x1a\x01a\x0a\x01j\x20\x07\x1a\x00\x0a\x01k";
        let aggregate = parse(valid).expect("an aggregate");
        for aggregate in [aggregate.clone(), aggregate.filter_map(Some)] {
            let records = aggregate.records().map(|it| it.0);
            assert_eq!(records.collect::<Vec<_>>(), ["a", ""]);
            assert!(aggregate.partition_keys().eq([Some("k"), Some("j")]));
        }
        for invalid in [
            &b"\x1a\x02\x08"[..],
            b"\x1a\x01\x08",
            b"\x18\x00",
            b"\x0a\x01\xff",
        ] {
            assert_eq!(parse(&[&valid[..], invalid].concat()), None);
        }
    }

    #[test]
    fn a_hash_key_is_the_explicit_one_or_that_of_the_partition_key() {
        let of_a = 0x0cc1_75b9_c0f1_b6a8_31c3_99e2_6977_2661;
        for (explicit, expected) in [(None, Some(of_a)), (Some("7"), Some(7)), (Some("x"), None)] {
            let data = Aggregate::pack("a", explicit, vec![Blob::default(); 2]);
            let aggregate = Aggregate::parse(&data).expect("an aggregate");
            assert_eq!(aggregate.hash_keys().collect::<Vec<_>>(), [expected; 2]);
        }
    }

    #[test]
    fn a_key_that_no_record_could_have_counts_as_none() {
        for (characters, is_valid) in [(256, true), (257, false)] {
            let key = "🌊".repeat(characters);
            let data = Aggregate::pack(&key, None, vec![Blob::default()]);
            let aggregate = Aggregate::parse(&data).expect("an aggregate");
            let expected = is_valid.then_some(key.as_str());
            assert!(aggregate.partition_keys().eq([expected]));
        }
    }

    #[test]
    fn entries_are_counted_without_parsing() {
        assert!(Aggregate::has_more_entries(&golden(), 2));
        assert!(!Aggregate::has_more_entries(&golden(), 3));
        assert!(!Aggregate::has_more_entries(b"text", 0));
    }
}
