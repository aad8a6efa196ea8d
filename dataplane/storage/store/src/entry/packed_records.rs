//! The layout of records in a log entry. A gateway writes it, and later steps pass on slices of its bytes.
//!
//! ```text
//! record = key_len u16 ‖ flags u8 ‖ data_len u32 ‖ [explicit hash key 16] ‖ partition key ‖ data
//! ```
//!
//! A `key_len` of zero means that the record has no partition key.

use anabranch_domain::{HashKey, Record, RecordView};
use bytes::{BufMut, Bytes, BytesMut};

const HEADER_LEN: usize = 7;
const EXPLICIT_HASH_KEY: u8 = 1;
const HASH_KEY_LEN: usize = 16;

/// The record does not fit. Nothing was added. Finish the batch and start another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the record does not fit into this batch")]
pub struct BatchFull;

/// Size of a record in a batch, in bytes.
pub fn stored_len(record: &Record) -> usize {
    let explicit = record.explicit_hash_key.map_or(0, |_| HASH_KEY_LEN);
    HEADER_LEN + explicit + record.counted_len()
}

/// Appends `record` to `buffer`.
pub fn pack(record: RecordView<'_>, buffer: &mut BytesMut) -> Result<(), BatchFull> {
    let key = record.partition_key.unwrap_or_default();
    let key_len = u16::try_from(key.len()).map_err(|_| BatchFull)?;
    let data_len = u32::try_from(record.data.len()).map_err(|_| BatchFull)?;
    let mut header = [0; HEADER_LEN];
    header[..2].copy_from_slice(&key_len.to_be_bytes());
    header[2] = record.explicit_hash_key.map_or(0, |_| EXPLICIT_HASH_KEY);
    header[3..].copy_from_slice(&data_len.to_be_bytes());
    buffer.extend_from_slice(&header);
    if let Some(explicit) = record.explicit_hash_key {
        buffer.put_u128(explicit.value());
    }
    buffer.extend_from_slice(key.as_bytes());
    buffer.extend_from_slice(record.data);
    Ok(())
}

/// Takes the first record from `rest`. `None` if it is malformed.
pub(super) fn unpack<'a>(rest: &mut &'a [u8]) -> Option<RecordView<'a>> {
    let (key_len, bytes) = rest.split_first_chunk()?;
    let (flags, bytes) = bytes.split_first()?;
    let (data_len, bytes) = bytes.split_first_chunk()?;
    let (explicit_hash_key, bytes) = match *flags {
        0 => (None, bytes),
        EXPLICIT_HASH_KEY => {
            let (key, bytes) = bytes.split_first_chunk()?;
            (Some(HashKey::new(u128::from_be_bytes(*key))), bytes)
        }
        _ => return None,
    };
    let (key, bytes) = bytes.split_at_checked(u16::from_be_bytes(*key_len).into())?;
    let (data, bytes) = bytes.split_at_checked(u32::from_be_bytes(*data_len) as usize)?;
    let key = str::from_utf8(key).ok()?;
    *rest = bytes;
    Some(RecordView {
        partition_key: Some(key).filter(|key| !key.is_empty()),
        explicit_hash_key,
        data,
    })
}

/// Consecutive records that are known to be well-formed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PackedRecords {
    bytes: Bytes,
    count: u32,
    counted_len: usize,
}

impl PackedRecords {
    pub fn of<'a>(records: impl IntoIterator<Item = RecordView<'a>>) -> Result<Self, BatchFull> {
        let mut buffer = BytesMut::new();
        let mut packed = Self::default();
        for record in records {
            pack(record, &mut buffer)?;
            packed.count = packed.count.checked_add(1).ok_or(BatchFull)?;
            packed.counted_len += record.counted_len();
        }
        packed.bytes = buffer.freeze();
        Ok(packed)
    }

    /// Takes the first `count` records from `rest`, without a copy. `None` if one is missing or malformed.
    pub fn split_from(rest: &mut Bytes, count: u32) -> Option<Self> {
        let mut unread = &rest[..];
        let mut counted_len = 0;
        for _ in 0..count {
            counted_len += unpack(&mut unread)?.counted_len();
        }
        let bytes = rest.split_to(rest.len() - unread.len());
        Some(Self {
            bytes,
            count,
            counted_len,
        })
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn count(&self) -> u32 {
        self.count
    }

    /// The sum of [`RecordView::counted_len`].
    pub fn counted_len(&self) -> usize {
        self.counted_len
    }

    pub fn views(&self) -> impl Iterator<Item = RecordView<'_>> {
        let mut rest = self.bytes();
        std::iter::from_fn(move || unpack(&mut rest))
    }

    /// Copies the records, so that they no longer keep the message that has brought them in memory.
    pub fn detach(&mut self) {
        self.bytes = Bytes::copy_from_slice(&self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORDS: [RecordView<'static>; 3] = [
        RecordView {
            partition_key: Some("clé"),
            explicit_hash_key: None,
            data: b"one",
        },
        RecordView {
            partition_key: None,
            explicit_hash_key: Some(HashKey::new(u128::MAX)),
            data: b"",
        },
        RecordView {
            partition_key: Some("k"),
            explicit_hash_key: Some(HashKey::new(7)),
            data: b"three",
        },
    ];

    #[test]
    fn records_are_split_where_they_were_joined() {
        let mut rest = PackedRecords::of(RECORDS).expect("they fit").bytes;
        for expected in [&RECORDS[..2], &RECORDS[2..]] {
            let count = u32::try_from(expected.len()).expect("few");
            let taken = PackedRecords::split_from(&mut rest, count).expect("well-formed");
            assert_eq!(taken.views().collect::<Vec<_>>(), expected);
            assert_eq!(Ok(taken), PackedRecords::of(expected.iter().copied()));
        }
        assert!(rest.is_empty());
    }

    #[test]
    fn records_that_are_cut_short_or_have_an_invalid_key_are_refused() {
        let whole = PackedRecords::of(RECORDS).expect("they fit").bytes;
        for len in 0..whole.len() {
            assert_eq!(PackedRecords::split_from(&mut whole.slice(..len), 3), None);
        }
        for (offset, byte) in [(2, 2), (HEADER_LEN, 0xff)] {
            let mut changed = whole.to_vec();
            changed[offset] = byte;
            assert_eq!(PackedRecords::split_from(&mut changed.into(), 3), None);
        }
    }
}
