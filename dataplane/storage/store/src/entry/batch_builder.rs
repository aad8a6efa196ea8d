//! Serializes records into the buffer that becomes the log entry: one copy from the request to the log.
//!
//! ```text
//! payload  = records_len u32 ‖ [key fingerprint 16 ‖ salt 16] ‖ records (records_len, with the tag 16 if encrypted) ‖ tokens
//! token    = token 16 ‖ first record u32 ‖ marks
//! ```
//!
//! Tokens follow the records because the last one may arrive with the last record. They are not encrypted, because
//! replicas need them without having the key. The module `packed_records` describes the records, and `call_marks`
//! the marks.

use std::sync::Arc;

use anabranch_domain::shard_state::{AppendToken, CallId, TokenOfAppend};
use anabranch_domain::{Record, ShardUid};
use bytes::{BufMut, BytesMut};
use smallvec::SmallVec;

use super::encryption::{KeyFingerprint, SALT_LEN, TAG_LEN, associated_data, random_salt};
use super::{
    BatchFull, EntryBuilder, EntryKind, EntryPosition, HEADER_LEN, PackedRecords, RecordKey,
    call_marks, pack, stored_len,
};

pub(super) const RECORDS_LEN: usize = 4;
pub(super) const ENCRYPTION_LEN: usize = KeyFingerprint::LEN + SALT_LEN;
pub(super) const TOKEN_LEN: usize = 20;

/// Upper limit of a payload. It bounds the buffer that a corrupt length field could request.
pub const PAYLOAD_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Builds the log entry of a batch of records.
#[derive(Debug)]
pub struct BatchBuilder {
    buffer: BytesMut,
    record_count: u32,
    /// The tokens of the appends, each followed by its call marks.
    tokens: SmallVec<[TokenOfAppend; 2]>,
    encryption: Option<Arc<RecordKey>>,
}

impl BatchBuilder {
    /// The size of an entry with `appends` whose records take `records_bytes` ([`stored_len`]), if each has a token and one mark. A
    /// smaller buffer would be copied, and spare room would stay in the tail cache without being counted.
    pub const fn capacity(records_bytes: usize, appends: usize, is_encrypted: bool) -> usize {
        let encryption = if is_encrypted {
            ENCRYPTION_LEN + TAG_LEN
        } else {
            0
        };
        HEADER_LEN + RECORDS_LEN + encryption + records_bytes + appends * 2 * TOKEN_LEN
    }

    /// Starts a batch of unencrypted records, with capacity for `records_bytes` ([`stored_len`]).
    pub fn plain(records_bytes: usize) -> Self {
        let capacity = Self::capacity(records_bytes, 0, false);
        Self::new(BytesMut::with_capacity(capacity), None)
    }

    /// Starts a batch of records that are encrypted with `key`.
    pub fn encrypted(records_bytes: usize, key: Arc<RecordKey>) -> Self {
        let capacity = Self::capacity(records_bytes, 0, true);
        Self::new(BytesMut::with_capacity(capacity), Some(key))
    }

    /// Starts a batch in an empty `buffer`.
    pub fn new(mut buffer: BytesMut, encryption: Option<Arc<RecordKey>>) -> Self {
        let encryption_len = encryption.as_ref().map_or(0, |_| ENCRYPTION_LEN);
        buffer.resize(HEADER_LEN + RECORDS_LEN + encryption_len, 0);
        Self {
            buffer,
            record_count: 0,
            tokens: SmallVec::new(),
            encryption,
        }
    }

    pub fn push(&mut self, record: &Record) -> Result<(), BatchFull> {
        self.check_room(stored_len(record))?;
        pack(record.into(), &mut self.buffer)?;
        self.record_count += 1;
        Ok(())
    }

    pub fn push_packed(&mut self, records: &PackedRecords) -> Result<(), BatchFull> {
        self.check_room(records.bytes().len())?;
        self.buffer.extend_from_slice(records.bytes());
        self.record_count += records.count();
        Ok(())
    }

    fn check_room(&self, bytes: usize) -> Result<(), BatchFull> {
        if self.payload_len() + bytes > PAYLOAD_BYTES_MAX {
            return Err(BatchFull);
        }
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
