//! Errors of stored entries. They include shard and index, so that the entry can be repaired.

use anabranch_domain::ShardUid;

use super::encryption::KeyFingerprint;
use crate::keys::LogKey;

/// A stored entry cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("entry {index} of shard {shard}: {fault}")]
pub struct EntryError {
    pub shard: ShardUid,
    pub index: u64,
    pub fault: EntryFault,
}

impl EntryError {
    pub(crate) fn new(key: LogKey, fault: EntryFault) -> Self {
        Self {
            shard: key.shard,
            index: key.index,
            fault,
        }
    }
}

/// The defect of a stored entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EntryFault {
    /// The length differs from the header's length fields, or the header is incomplete.
    #[error("length is {found} bytes, expected {expected}")]
    Length { found: usize, expected: usize },
    /// The bytes changed since they were written, or belong to another key.
    #[error("checksum of the {part} is {found:08x}, expected {expected:08x}")]
    Checksum {
        /// `header` or `payload`.
        part: &'static str,
        /// Checksum of the bytes on disk.
        found: u32,
        /// Checksum stored with them.
        expected: u32,
    },
    /// Written by a newer release.
    #[error("format {0} is unknown to this release")]
    Format(u8),
    /// A field has an undefined value.
    #[error("{field} {value} is unknown")]
    Unknown { field: &'static str, value: u64 },
    /// The header belongs to another entry of the same shard.
    #[error("header belongs to entry {0}")]
    Misplaced(u64),
    /// The payload is of another kind than expected.
    #[error("the entry does not contain {0}")]
    WrongKind(&'static str),
    /// The lengths or the text of a record are invalid.
    #[error("record {0} is malformed")]
    Record(u32),
    /// The encryption key of the records is not on the key ring.
    #[error("records are encrypted with key {0}, which is not available")]
    MissingKey(KeyFingerprint),
    /// The records were encrypted with another key, or have changed.
    #[error("records cannot be decrypted with their key")]
    Decryption,
}
