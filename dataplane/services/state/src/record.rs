//! Encodes and decodes the changes of a state. Each record of the log holds one.
//!
//! ```text
//! 1 (u8)  key length (u32, little-endian)  key  value     set a key
//! 2 (u8)  key                                             delete a key
//! 3 (u8)  milliseconds since 1970 (u64, little-endian)    earlier records are not needed
//! ```

use anabranch_domain::{Record, Timestamp};
use bytes::{BufMut, Bytes, BytesMut};

use crate::machine::Change;

const SET: u8 = 1;
const DELETE: u8 = 2;
const NEEDED_SINCE: u8 = 3;

/// A decoded record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stored {
    Change(Change),
    /// Records that arrived before this time are not needed. The last record of each append.
    NeededSince(Timestamp),
}

/// The bytes are no record of this release. No later record may be applied, because it may depend on this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidRecord {
    #[error("has the unknown kind {0}")]
    UnknownKind(u8),
    #[error("has an unexpected length")]
    Length,
}

impl Stored {
    pub(crate) fn encode(&self) -> Record {
        let mut data = BytesMut::new();
        match self {
            Self::Change(Change {
                key,
                value: Some(value),
            }) => {
                data.reserve(5 + key.len() + value.len());
                data.put_u8(SET);
                data.put_u32_le(u32::try_from(key.len()).expect("keys are short"));
                data.put_slice(key);
                data.put_slice(value);
            }
            Self::Change(Change { key, value: None }) => {
                data.put_u8(DELETE);
                data.put_slice(key);
            }
            Self::NeededSince(time) => {
                data.put_u8(NEEDED_SINCE);
                data.put_u64_le(time.as_millis());
            }
        }
        Record {
            partition_key: None,
            explicit_hash_key: None,
            data: data.freeze(),
        }
    }

    pub(crate) fn decode(data: &[u8]) -> Result<Self, InvalidRecord> {
        let (&kind, rest) = data.split_first().ok_or(InvalidRecord::Length)?;
        match kind {
            SET => {
                let (length, rest) = rest.split_first_chunk().ok_or(InvalidRecord::Length)?;
                let length = usize::try_from(u32::from_le_bytes(*length)).expect("64 bits");
                let (key, value) = rest.split_at_checked(length).ok_or(InvalidRecord::Length)?;
                Ok(Self::Change(Change {
                    key: Bytes::copy_from_slice(key),
                    value: Some(Bytes::copy_from_slice(value)),
                }))
            }
            DELETE => Ok(Self::Change(Change {
                key: Bytes::copy_from_slice(rest),
                value: None,
            })),
            NEEDED_SINCE => {
                let millis = <[u8; 8]>::try_from(rest).map_err(|_| InvalidRecord::Length)?;
                Ok(Self::NeededSince(Timestamp::from_millis(
                    u64::from_le_bytes(millis),
                )))
            }
            kind => Err(InvalidRecord::UnknownKind(kind)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These bytes are on disks: they never change.
    #[test]
    fn the_stored_form_is_stable() {
        let change = |value: Option<&'static str>| {
            let value = value.map(|value| Bytes::from_static(value.as_bytes()));
            let key = Bytes::from_static(b"key");
            Stored::Change(Change { key, value })
        };
        let cases: [(Stored, &[u8]); 3] = [
            (change(Some("value")), b"\x01\x03\0\0\0keyvalue"),
            (change(None), b"\x02key"),
            (
                Stored::NeededSince(Timestamp::from_millis(0x0102)),
                b"\x03\x02\x01\0\0\0\0\0\0",
            ),
        ];
        for (stored, bytes) in cases {
            assert_eq!(&*stored.encode().data, bytes);
            assert_eq!(Stored::decode(bytes), Ok(stored));
        }
    }

    #[test]
    fn corrupt_records_are_refused() {
        for data in [&b""[..], b"\x01", b"\x01\x05\0\0\0key", b"\x03\x01"] {
            assert_eq!(Stored::decode(data), Err(InvalidRecord::Length), "{data:?}");
        }
        assert_eq!(Stored::decode(b"\x09"), Err(InvalidRecord::UnknownKind(9)));
    }
}
