//! The content and the lifetime of shard iterators. `wire::opaque_token` encrypts the content, so it is opaque to
//! clients.
//!
//! ```text
//! version 1 | issued_at ms 8 | stream uid 16 | shard 4 | position 1 + its fields | stream name, to the end
//! version 2 | started_at ms 8 | shard uid 16 | the fields of version 1
//! ```
//!
//! **Invariant:** an iterator of any release can be decoded during its lifetime of five minutes, and no input makes
//! decoding panic.

mod decode;

use std::time::Duration;

pub use decode::InvalidIterator;
use thiserror::Error;

use crate::{SequenceNumber, ShardId, ShardUid, StreamName, StreamUid, Timestamp};

/// The format in a cluster.
const VERSION: u8 = 1;
const VERSION_WITH_ISSUER: u8 = 2;

/// The position of the next record to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The first record with this sequence number or a greater one. This variant and `AfterSequence` are only decoded, never issued.
    AtSequence(SequenceNumber),
    /// The first record with a greater sequence number.
    AfterSequence(SequenceNumber),
    /// The first record that arrived at this time or later.
    AtTimestamp(Timestamp),
    /// The oldest available record.
    TrimHorizon,
    /// The record with this ordinal.
    Ordinal(u64),
    /// Where the previous read stopped.
    Resume {
        /// The log index where the previous read stopped. This hint lets the next read seek to its position.
        log_index: u64,
        /// The ordinal of the next record.
        ordinal: u64,
    },
}

/// Extra fields in the iterators of a single server. Its next start may be on an older copy of the data directory, and with any
/// clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Issuer {
    /// Identifies the run of the server.
    pub started_at: Timestamp,
    /// The UID of the shard, because on an older copy of the data directory another shard can get the same shard ID.
    pub shard: ShardUid,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardIterator {
    /// For the error message if the stream no longer exists.
    pub stream: StreamName,
    /// The incarnation of the stream. A later stream of the same name has another one.
    pub stream_uid: StreamUid,
    pub shard: ShardId,
    pub position: Position,
    pub issued_at: Timestamp,
    pub issuer: Option<Issuer>,
}

/// The iterator has expired. Holds the facts for AWS's error message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the iterator was issued at {issued_at} and it is {now}")]
pub struct ExpiredIterator {
    pub issued_at: Timestamp,
    pub now: Timestamp,
}

impl ShardIterator {
    /// The lifetime of an iterator. Source: `GetRecords`.
    pub const AGE_MAX: Duration = Duration::from_mins(5);

    /// Refuses an expired iterator. An iterator from the future counts as new, because clocks can go back.
    pub fn check_age(&self, now: Timestamp) -> Result<(), ExpiredIterator> {
        if now.saturating_since(self.issued_at) > Self::AGE_MAX {
            Err(ExpiredIterator {
                issued_at: self.issued_at,
                now,
            })
        } else {
            Ok(())
        }
    }

    /// The bytes to encrypt.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(88 + self.stream.as_str().len());
        if let Some(issuer) = self.issuer {
            bytes.push(VERSION_WITH_ISSUER);
            bytes.extend(issuer.started_at.as_millis().to_be_bytes());
            bytes.extend(issuer.shard.to_bytes());
        } else {
            bytes.push(VERSION);
        }
        bytes.extend(self.issued_at.as_millis().to_be_bytes());
        bytes.extend(self.stream_uid.to_bytes());
        bytes.extend(self.shard.index().to_be_bytes());
        match self.position {
            Position::AtSequence(number) => {
                bytes.push(1);
                bytes.extend(number.to_bytes());
            }
            Position::AfterSequence(number) => {
                bytes.push(2);
                bytes.extend(number.to_bytes());
            }
            Position::AtTimestamp(time) => {
                bytes.push(3);
                bytes.extend(time.as_millis().to_be_bytes());
            }
            Position::TrimHorizon => bytes.push(4),
            Position::Ordinal(ordinal) => {
                bytes.push(5);
                bytes.extend(ordinal.to_be_bytes());
            }
            Position::Resume { log_index, ordinal } => {
                bytes.push(6);
                bytes.extend(log_index.to_be_bytes());
                bytes.extend(ordinal.to_be_bytes());
            }
        }
        bytes.extend(self.stream.as_str().as_bytes());
        bytes
    }
}

#[cfg(test)]
mod iterator_test;
