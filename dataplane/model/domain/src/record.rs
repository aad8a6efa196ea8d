//! Defines a producer's record, in the form that it keeps from the API to the log.

use bytes::Bytes;
use bytestring::ByteString;

use crate::HashKey;

/// A record to be written. Clones share its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// `None` only in streams that distribute records automatically.
    pub partition_key: Option<ByteString>,
    /// Replaces the MD5 hash of the partition key.
    pub explicit_hash_key: Option<HashKey>,
    pub data: Bytes,
}

impl Record {
    /// The bytes that count towards a shard's limits: data and partition key.
    pub fn counted_len(&self) -> usize {
        RecordView::from(self).counted_len()
    }
}

/// A record, borrowed from a [`Record`] or from the bytes of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordView<'a> {
    pub partition_key: Option<&'a str>,
    pub explicit_hash_key: Option<HashKey>,
    pub data: &'a [u8],
}

impl RecordView<'_> {
    /// See [`Record::counted_len`].
    #[inline]
    pub fn counted_len(&self) -> usize {
        self.data.len() + self.partition_key.map_or(0, str::len)
    }
}

impl<'a> From<&'a Record> for RecordView<'a> {
    #[inline]
    fn from(record: &'a Record) -> Self {
        Self {
            partition_key: record.partition_key.as_deref(),
            explicit_hash_key: record.explicit_hash_key,
            data: &record.data,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_and_partition_key_count() {
        let record = Record {
            partition_key: Some("k".into()),
            explicit_hash_key: None,
            data: Bytes::from_static(b"data"),
        };
        assert_eq!(record.counted_len(), 5);
    }
}
