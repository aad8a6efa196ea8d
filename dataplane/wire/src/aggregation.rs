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
use prost::encoding::{DecodeContext, decode_key, skip_field};

use crate::Blob;

const MAGIC: [u8; 4] = [0xF3, 0x89, 0x9A, 0xC2];
const DIGEST_BYTES: usize = 16;

#[derive(Clone, PartialEq, Message)]
struct AggregatedRecord {
    #[prost(string, repeated, tag = "1")]
    partition_key_table: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    explicit_hash_key_table: Vec<String>,
    #[prost(message, repeated, tag = "3")]
    records: Vec<PackedRecord>,
}

#[derive(Clone, PartialEq, Message)]
struct PackedRecord {
    #[prost(uint64, required, tag = "1")]
    partition_key_index: u64,
    #[prost(uint64, optional, tag = "2")]
    explicit_hash_key_index: Option<u64>,
    #[prost(bytes = "bytes", required, tag = "3")]
    data: Bytes,
}

/// The records in the data of another one.
#[derive(Clone, Debug, PartialEq)]
pub struct Aggregate(AggregatedRecord);

impl Aggregate {
    /// `None` if the data is that of a single record.
    pub fn parse(data: &Blob) -> Option<Self> {
        let packed = data.as_ref().strip_prefix(&MAGIC)?;
        let end = packed.len().checked_sub(DIGEST_BYTES)?;
        if Md5::digest(&packed[..end])[..] != packed[end..] {
            return None;
        }
        let message = data.0.slice(MAGIC.len()..MAGIC.len() + end);
        AggregatedRecord::decode(message).ok().map(Self)
    }

    /// Whether `data` looks like an aggregate with more than `max` records and keys. [`Self::parse`] needs some 60 bytes of
    /// memory for each, and one can be as short as two bytes.
    pub fn has_more_entries(data: &[u8], max: usize) -> bool {
        let packed = data.strip_prefix(&MAGIC).unwrap_or_default();
        let mut rest = &packed[..packed.len().saturating_sub(DIGEST_BYTES)];
        (0..=max).all(|_| {
            decode_key(&mut rest).is_ok_and(|(tag, wire_type)| {
                skip_field(wire_type, tag, &mut rest, DecodeContext::default()).is_ok()
            })
        })
    }

    /// The data of each record, in order.
    pub fn records(&self) -> impl ExactSizeIterator<Item = Blob> + '_ {
        self.0.records.iter().map(|it| Blob(it.data.clone()))
    }

    /// The partition key of each record, in order.
    pub fn partition_keys(&self) -> impl Iterator<Item = Option<&str>> + '_ {
        self.0.records.iter().map(|it| {
            let index = usize::try_from(it.partition_key_index).ok()?;
            self.0.partition_key_table.get(index).map(String::as_str)
        })
    }

    /// Replaces the data of each record, or removes the record.
    #[must_use]
    pub fn filter_map(mut self, mut change: impl FnMut(Blob) -> Option<Blob>) -> Self {
        let records = std::mem::take(&mut self.0.records).into_iter();
        let changed = records.filter_map(|record| {
            let data = change(Blob(record.data.clone()))?.0;
            Some(PackedRecord { data, ..record })
        });
        self.0.records = changed.collect();
        self
    }

    /// The data of one record that contains them all.
    pub fn to_blob(&self) -> Blob {
        let message = self.0.encode_to_vec();
        let digest = Md5::digest(&message);
        Blob::from([&MAGIC[..], &message, &digest].concat())
    }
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
    fn entries_are_counted_without_parsing() {
        assert!(Aggregate::has_more_entries(&golden(), 2));
        assert!(!Aggregate::has_more_entries(&golden(), 3));
        assert!(!Aggregate::has_more_entries(b"text", 0));
    }
}
