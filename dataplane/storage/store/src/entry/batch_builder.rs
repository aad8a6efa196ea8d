//! Serializes records into the buffer that becomes the log entry: one copy from the request to the log.
//!
//! ```text
//! payload  = records_len u32 ‖ [key fingerprint 16 ‖ salt 16] ‖ records (records_len, with the tag 16 if encrypted) ‖ tokens
//! record   = key_len u16 ‖ flags u8 ‖ data_len u32 ‖ [explicit hash key 16] ‖ partition key ‖ data
//! token    = token 16 ‖ first record u32 ‖ marks
//! ```
//!
//! Tokens follow the records because the last one may arrive with the last record. They are not encrypted, because
//! replicas need them without having the key. A `key_len` of zero means that the record has no partition key. The
//! module `call_marks` describes the marks.

use std::sync::Arc;

use anabranch_domain::shard_state::{AppendToken, CallId, TokenOfAppend};
use anabranch_domain::{Record, ShardUid};
use bytes::{BufMut, BytesMut};

use super::encryption::{KeyFingerprint, SALT_LEN, TAG_LEN, associated_data, random_salt};
use super::{EntryBuilder, EntryKind, EntryPosition, HEADER_LEN, RecordKey, call_marks};

pub(super) const RECORDS_LEN: usize = 4;
pub(super) const ENCRYPTION_LEN: usize = KeyFingerprint::LEN + SALT_LEN;
pub(super) const RECORD_HEADER_LEN: usize = 7;
pub(super) const EXPLICIT_HASH_KEY: u8 = 1;
pub(super) const TOKEN_LEN: usize = 20;

/// Upper limit of a payload. It bounds the buffer that a corrupt length field could request.
pub const PAYLOAD_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Size of a record in a batch, in bytes.
pub fn stored_len(record: &Record) -> usize {
    let explicit = if record.explicit_hash_key.is_some() {
        16
    } else {
        0
    };
    let key = record.partition_key.as_ref().map_or(0, |key| key.len());
    RECORD_HEADER_LEN + explicit + key + record.data.len()
}

/// The record does not fit. Nothing was added. Finish the batch and start another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the record does not fit into this batch")]
pub struct BatchFull;

/// Builds the log entry of a batch of records.
#[derive(Debug)]
pub struct BatchBuilder {
    buffer: BytesMut,
    record_count: u32,
    /// The tokens of the appends, each followed by its call marks.
    tokens: Vec<TokenOfAppend>,
    encryption: Option<Arc<RecordKey>>,
}

impl BatchBuilder {
    /// What the token and the call of an append usually take. Callers add it to the capacity: a reallocation would copy all
    /// records, and spare room would stay in the tail cache without being counted.
    pub const APPEND_BYTES: usize = 2 * TOKEN_LEN;

    /// Starts a batch of unencrypted records, with capacity for `records_bytes` ([`stored_len`]).
    pub fn plain(records_bytes: usize) -> Self {
        Self::new(records_bytes, None)
    }

    /// Starts a batch of records that are encrypted with `key`.
    pub fn encrypted(records_bytes: usize, key: Arc<RecordKey>) -> Self {
        Self::new(records_bytes, Some(key))
    }

    fn new(records_bytes: usize, encryption: Option<Arc<RecordKey>>) -> Self {
        let front = HEADER_LEN
            + RECORDS_LEN
            + if encryption.is_some() {
                ENCRYPTION_LEN
            } else {
                0
            };
        let mut buffer = BytesMut::with_capacity(front + records_bytes + TAG_LEN);
        buffer.resize(front, 0);
        Self {
            buffer,
            record_count: 0,
            tokens: Vec::new(),
            encryption,
        }
    }

    pub fn push(&mut self, record: &Record) -> Result<(), BatchFull> {
        let key = record.partition_key.as_deref().unwrap_or_default();
        let key_len = u16::try_from(key.len()).map_err(|_| BatchFull)?;
        let data_len = u32::try_from(record.data.len()).map_err(|_| BatchFull)?;
        if self.payload_len() + stored_len(record) > PAYLOAD_BYTES_MAX {
            return Err(BatchFull);
        }
        let flags = if record.explicit_hash_key.is_some() {
            EXPLICIT_HASH_KEY
        } else {
            0
        };
        self.buffer.put_u16(key_len);
        self.buffer.put_u8(flags);
        self.buffer.put_u32(data_len);
        if let Some(explicit) = record.explicit_hash_key {
            self.buffer.put_u128(explicit.value());
        }
        self.buffer.put_slice(key.as_bytes());
        self.buffer.put_slice(&record.data);
        self.record_count += 1;
        Ok(())
    }

    /// Starts the append with `token`: the next record is its first.
    pub fn begin_append(&mut self, token: AppendToken) {
        self.tokens.push(TokenOfAppend {
            token,
            first_record: self.record_count,
        });
    }

    /// Like [`Self::begin_append`], for the records of `call` with the ascending `indexes`.
    pub fn begin_append_of_call(&mut self, token: AppendToken, call: CallId, indexes: &[u16]) {
        self.begin_append(token);
        self.tokens.extend(call_marks::encode(token, call, indexes));
    }

    pub fn record_count(&self) -> u32 {
        self.record_count
    }

    fn payload_len(&self) -> usize {
        self.buffer.len() - HEADER_LEN + TAG_LEN + self.tokens.len() * TOKEN_LEN
    }

    /// Finishes the entry of `shard`. Its log position is assigned later.
    pub fn finish(mut self, shard: ShardUid, entry_position: EntryPosition) -> EntryBuilder {
        let encryption = self.encryption.take();
        if let Some(key) = &encryption {
            self.encrypt_records(key, shard, entry_position);
        }
        let front = RECORDS_LEN
            + if encryption.is_some() {
                ENCRYPTION_LEN
            } else {
                0
            };
        let records_len =
            u32::try_from(self.buffer.len() - HEADER_LEN - front).expect("payloads are bounded");
        self.buffer[HEADER_LEN..HEADER_LEN + RECORDS_LEN]
            .copy_from_slice(&records_len.to_be_bytes());
        for append in &self.tokens {
            self.buffer.put_u128(append.token.to_bits());
            self.buffer.put_u32(append.first_record);
        }
        EntryBuilder::new(
            self.buffer,
            EntryKind::Append,
            entry_position,
            self.record_count,
            encryption.is_some(),
        )
    }

    fn encrypt_records(&mut self, key: &RecordKey, shard: ShardUid, entry_position: EntryPosition) {
        let salt = random_salt();
        let aad = associated_data(
            shard,
            entry_position.first_ordinal,
            entry_position.time.as_millis(),
            self.record_count,
        );
        let encryption = &mut self.buffer[HEADER_LEN + RECORDS_LEN..];
        let (front, records) = encryption.split_at_mut(ENCRYPTION_LEN);
        front[..KeyFingerprint::LEN].copy_from_slice(&key.fingerprint().to_bytes());
        front[KeyFingerprint::LEN..].copy_from_slice(&salt);
        let tag = key.encrypt(&salt, &aad, records);
        self.buffer.put_slice(tag.as_ref());
    }
}
