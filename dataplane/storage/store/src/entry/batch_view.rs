//! Reads the records of a stored entry without copying them. Every length is checked against the available bytes.

use anabranch_domain::RecordView;
use anabranch_domain::shard_state::{AppendToken, RunOfEntry, TokenOfAppend};
use bytes::{Buf, Bytes, BytesMut};

use super::batch_builder::{ENCRYPTION_LEN, RECORDS_LEN, TOKEN_LEN};
use super::encryption::{KeyFingerprint, TAG_LEN, associated_data};
use super::packed_records::unpack;
use super::{Entry, EntryError, EntryFault, EntryKind, KeyRing, call_marks};
use crate::keys::LogKey;

/// The decrypted records of one entry.
#[derive(Clone, Debug)]
pub struct BatchView {
    key: LogKey,
    records: Bytes,
    record_count: u32,
    is_encrypted: bool,
}

/// The parts of an append entry's payload.
struct Parts<'a> {
    encryption: &'a [u8],
    records: &'a [u8],
    tokens: &'a [u8],
}

fn parts(entry: &Entry) -> Result<Parts<'_>, EntryFault> {
    if entry.envelope().kind != EntryKind::Append {
        return Err(EntryFault::WrongKind("records"));
    }
    let mut rest = &entry.payload()[..];
    let found = rest.len();
    let encryption_len = if entry.envelope().encrypted {
        ENCRYPTION_LEN
    } else {
        0
    };
    if found < RECORDS_LEN + encryption_len {
        return Err(EntryFault::Length {
            found,
            expected: RECORDS_LEN + encryption_len,
        });
    }
    let records_len = rest.get_u32() as usize;
    let (encryption, rest) = rest.split_at(encryption_len);
    if rest.len() < records_len || !(rest.len() - records_len).is_multiple_of(TOKEN_LEN) {
        return Err(EntryFault::Length {
            found,
            expected: RECORDS_LEN + encryption_len + records_len,
        });
    }
    let (records, tokens) = rest.split_at(records_len);
    Ok(Parts {
        encryption,
        records,
        tokens,
    })
}

/// Returns the append tokens of `entry`. Needs no encryption key.
pub fn tokens(entry: &Entry) -> Result<Tokens, EntryError> {
    let rest = entry.payload().slice_ref(borrowed_tokens(entry)?.rest);
    Ok(Tokens { rest })
}

/// Like [`tokens`], for a caller that keeps the entry.
pub fn borrowed_tokens(entry: &Entry) -> Result<Tokens<&[u8]>, EntryError> {
    let parts = parts(entry).map_err(|fault| EntryError::new(entry.key(), fault))?;
    Ok(Tokens { rest: parts.tokens })
}

/// Returns the fingerprint of the key that `entry` needs, or `None` if it is not encrypted.
pub fn key_fingerprint(entry: &Entry) -> Result<Option<KeyFingerprint>, EntryError> {
    if !entry.envelope().encrypted {
        return Ok(None);
    }
    let parts = parts(entry).map_err(|fault| EntryError::new(entry.key(), fault))?;
    let bytes = parts.encryption.first_chunk();
    Ok(bytes.copied().map(KeyFingerprint::from_bytes))
}

/// The tokens of one batch, in the order of the appends.
#[derive(Clone, Debug)]
pub struct Tokens<B = Bytes> {
    rest: B,
}

impl<B: Buf> Iterator for Tokens<B> {
    type Item = TokenOfAppend;

    fn next(&mut self) -> Option<TokenOfAppend> {
        std::iter::from_fn(|| self.next_token_or_mark()).find(|it| !call_marks::is_mark(it))
    }
}

impl Tokens {
    /// A copy that does not keep the records of the entry in memory.
    #[must_use]
    pub fn detached(self) -> Self {
        let rest = Bytes::copy_from_slice(&self.rest);
        Self { rest }
    }
}

impl<B: Buf> Tokens<B> {
    /// The API calls that the records belong to.
    pub fn runs(mut self) -> impl Iterator<Item = RunOfEntry> {
        call_marks::decode(std::iter::from_fn(move || self.next_token_or_mark()))
    }

    fn next_token_or_mark(&mut self) -> Option<TokenOfAppend> {
        // `parts` has checked that the length is a multiple of `TOKEN_LEN`.
        if self.rest.remaining() < TOKEN_LEN {
            return None;
        }
        Some(TokenOfAppend {
            token: AppendToken::from_bits(self.rest.get_u128()),
            first_record: self.rest.get_u32(),
        })
    }
}

impl BatchView {
    /// Reads the records of `entry`. Unencrypted records are not copied. Encrypted ones are decrypted into a new
    /// buffer.
    pub fn open(entry: &Entry, keys: &KeyRing) -> Result<Self, EntryError> {
        let fail = |fault| EntryError::new(entry.key(), fault);
        let parts = parts(entry).map_err(fail)?;
        let records = if entry.envelope().encrypted {
            decrypt(entry, parts.encryption, parts.records, keys).map_err(fail)?
        } else {
            entry.payload().slice_ref(parts.records)
        };
        Ok(Self {
            key: entry.key(),
            records,
            record_count: entry.envelope().record_count,
            is_encrypted: entry.envelope().encrypted,
        })
    }

    pub fn record_count(&self) -> u32 {
        self.record_count
    }

    /// Whether the records are encrypted on disk.
    pub fn is_encrypted(&self) -> bool {
        self.is_encrypted
    }

    pub fn records(&self) -> Records<'_> {
        Records {
            key: self.key,
            rest: &self.records,
            next: 0,
            count: self.record_count,
        }
    }

    /// Returns `part`, a slice borrowed from a record of this batch, as `Bytes` that share the batch's memory.
    pub fn share(&self, part: &[u8]) -> Bytes {
        self.records.slice_ref(part)
    }
}

fn decrypt(
    entry: &Entry,
    encryption: &[u8],
    encrypted: &[u8],
    keys: &KeyRing,
) -> Result<Bytes, EntryFault> {
    let (fingerprint, salt) = encryption
        .split_first_chunk()
        .expect("its length was checked");
    let salt = salt.try_into().expect("its length was checked");
    let fingerprint = KeyFingerprint::from_bytes(*fingerprint);
    let key = keys
        .get(fingerprint)
        .ok_or(EntryFault::MissingKey(fingerprint))?;
    if encrypted.len() < TAG_LEN {
        return Err(EntryFault::Decryption);
    }
    let envelope = entry.envelope();
    let shard = entry.key().shard;
    let aad = associated_data(
        shard,
        envelope.first_ordinal,
        envelope.time.as_millis(),
        envelope.record_count,
    );
    let mut buffer = BytesMut::from(encrypted);
    let len = key
        .open(salt, &aad, &mut buffer)
        .ok_or(EntryFault::Decryption)?;
    buffer.truncate(len);
    Ok(buffer.freeze())
}

/// Iterates over the records of a [`BatchView`]. Ends after an error.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    key: LogKey,
    rest: &'a [u8],
    next: u32,
    count: u32,
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<RecordView<'a>, EntryError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.next == self.count {
            // Bytes after the last record are an error too.
            return (!std::mem::take(&mut self.rest).is_empty()).then(|| self.malformed());
        }
        match unpack(&mut self.rest) {
            Some(record) => {
                self.next += 1;
                Some(Ok(record))
            }
            None => Some(self.malformed()),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (0, Some((self.count - self.next) as usize + 1))
    }
}

impl<'a> Records<'a> {
    /// Returns the error for the current record and ends the iteration.
    fn malformed(&mut self) -> Result<RecordView<'a>, EntryError> {
        let record = self.next;
        self.next = self.count;
        self.rest = &[];
        Err(EntryError::new(self.key, EntryFault::Record(record)))
    }
}
