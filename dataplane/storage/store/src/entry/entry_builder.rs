//! A log entry before its log position is known. The header is reserved at the front of the buffer and filled in last.

use anabranch_domain::{ShardPhase, ShardUid, Timestamp};
use bytes::{Bytes, BytesMut};

use super::{Activate, Close, Entry, EntryKind, Envelope, HEADER_LEN, Position};
use crate::keys::LogKey;

/// The position of an entry in its shard's history. The header stores it beside the log position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryPosition {
    /// Next ordinal of the shard before this entry.
    pub first_ordinal: u64,
    /// Time of the entry. The caller ensures that it never decreases.
    pub time: Timestamp,
    /// Phase of the shard after this entry.
    pub phase: ShardPhase,
    /// Epoch of the shard's last activation or close after this entry.
    pub epoch: u64,
}

/// Contents of an entry, with space for the header and the checksum of the payload.
#[derive(Debug)]
pub struct EntryBuilder {
    buffer: BytesMut,
    envelope: Envelope,
}

impl EntryBuilder {
    /// The empty entry that a new leader appends.
    pub fn blank(entry_position: EntryPosition) -> Self {
        Self::control(EntryKind::Blank, entry_position, &[])
    }

    /// A membership entry. Raft defines its encoding.
    pub fn membership(entry_position: EntryPosition, membership: &[u8]) -> Self {
        Self::control(EntryKind::Membership, entry_position, membership)
    }

    pub fn close(entry_position: EntryPosition, close: &Close) -> Self {
        Self::control(EntryKind::Close, entry_position, &close.encode())
    }

    pub fn activate(entry_position: EntryPosition, activate: Activate) -> Self {
        Self::control(EntryKind::Activate, entry_position, &activate.encode())
    }

    fn control(kind: EntryKind, entry_position: EntryPosition, payload: &[u8]) -> Self {
        let mut buffer = BytesMut::with_capacity(HEADER_LEN + payload.len());
        buffer.resize(HEADER_LEN, 0);
        buffer.extend_from_slice(payload);
        Self::new(buffer, kind, entry_position, 0, false)
    }

    /// `buffer` holds [`HEADER_LEN`] reserved bytes and the payload.
    pub(super) fn new(
        buffer: BytesMut,
        kind: EntryKind,
        entry_position: EntryPosition,
        record_count: u32,
        encrypted: bool,
    ) -> Self {
        let payload = &buffer[HEADER_LEN..];
        let envelope = Envelope {
            kind,
            encrypted,
            phase: entry_position.phase,
            position: Position::default(),
            first_ordinal: entry_position.first_ordinal,
            time: entry_position.time,
            epoch: entry_position.epoch,
            record_count,
            payload_len: u32::try_from(payload.len())
                .expect("payloads are bounded far below 4 GiB"),
            payload_crc: crc32c::crc32c(payload),
        };
        Self { buffer, envelope }
    }

    /// The header. Its log position is not yet set.
    pub fn envelope(&self) -> &Envelope {
        &self.envelope
    }

    /// Returns the bytes of the entry at `position` in the log of `shard`. Does not copy or read the payload.
    pub fn place(self, shard: ShardUid, position: Position) -> Bytes {
        let (_entry, bytes) = self.place_as_entry(shard, position);
        bytes
    }

    /// Like [`Self::place`], and also returns the decoded entry, which shares the bytes.
    pub fn place_as_entry(mut self, shard: ShardUid, position: Position) -> (Entry, Bytes) {
        let envelope = Envelope {
            position,
            ..self.envelope
        };
        self.buffer[..HEADER_LEN].copy_from_slice(&envelope.encode(shard));
        let bytes = self.buffer.freeze();
        let key = LogKey::new(shard, position.index);
        let entry = Entry::trusted(key, envelope, bytes.slice(HEADER_LEN..));
        (entry, bytes)
    }
}
