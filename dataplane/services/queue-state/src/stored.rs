//! Defines the keys and values under which a queue's state is stored. `docs/internals/formats.md` describes them.

use anabranch_queues::protocol::Identity;
use anabranch_shard_api::StateError;
use bytes::{Buf as _, BufMut as _, Bytes};
use prost::Message;

use crate::page::{PageId, Runs};

/// The first byte of all keys. No key of the tables begins with it, so a restore can look for tables in all internal shards.
const QUEUE: u8 = b'Q';
const CURSOR: u8 = b'c';
const HEADER: u8 = b'h';
const PAGE: u8 = b'p';

/// A stored key, with the ID of its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QueueKey {
    pub(crate) queue: u128,
    pub(crate) key: Key,
}

/// A key among those of one queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Key {
    Header,
    /// The cursor of the shard with this index.
    Cursor(u32),
    Page(PageId),
}

impl Key {
    pub(crate) fn encode(self, queue: u128) -> Bytes {
        let mut key = Vec::with_capacity(30);
        key.put_u8(QUEUE);
        key.put_u128(queue);
        match self {
            Self::Header => key.put_u8(HEADER),
            Self::Cursor(shard) => {
                key.put_u8(CURSOR);
                key.put_u32(shard);
            }
            Self::Page(PageId { shard, number }) => {
                key.put_u8(PAGE);
                key.put_u32(shard);
                key.put_u64(number);
            }
        }
        key.into()
    }
}

impl QueueKey {
    pub(crate) fn decode(mut bytes: &[u8]) -> Result<Self, StateError> {
        let unknown = || invalid("a key is unknown");
        if bytes.len() < 18 || bytes.get_u8() != QUEUE {
            return Err(unknown());
        }
        let queue = bytes.get_u128();
        let key = match (bytes.get_u8(), bytes.len()) {
            (HEADER, 0) => Key::Header,
            (CURSOR, 4) => Key::Cursor(bytes.get_u32()),
            (PAGE, 12) => Key::Page(PageId {
                shard: bytes.get_u32(),
                number: bytes.get_u64(),
            }),
            _ => return Err(unknown()),
        };
        Ok(Self { queue, key })
    }
}

/// What a queue stores besides its cursors and pages. Times are milliseconds of the system clock.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Header {
    #[prost(message, required, tag = 1)]
    pub(crate) identity: Identity,
    /// The queue's starting position in the stream, as a time.
    #[prost(uint64, tag = 2)]
    pub(crate) began: u64,
    /// When the queue or its stream was created, whichever is later.
    #[prost(uint64, tag = 3)]
    pub(crate) created: u64,
    /// When this incarnation got its state.
    #[prost(uint64, tag = 4)]
    pub(crate) opened: u64,
    /// The last incarnations that this one has replaced. A gateway with an outdated catalog must not open them again.
    #[prost(message, repeated, tag = 5)]
    pub(crate) replaced: Vec<Identity>,
    /// The time of the queue is the system clock plus this offset. It grows when the clock goes back.
    #[prost(uint64, tag = 6)]
    pub(crate) clock_offset: u64,
    /// The number of records that have expired before their acknowledgement.
    #[prost(uint64, tag = 7)]
    pub(crate) expired: u64,
    /// Since when the catalog has no queue with this ID.
    #[prost(uint64, optional, tag = 8)]
    pub(crate) orphaned: Option<u64>,
    /// When `expired` last grew.
    #[prost(uint64, optional, tag = 9)]
    pub(crate) last_expiry: Option<u64>,
    /// The second in which a worker last received a record. A move of the queue removes it.
    #[prost(uint64, optional, tag = 10)]
    pub(crate) last_receive: Option<u64>,
    /// The number of moves.
    #[prost(uint64, tag = 11)]
    pub(crate) moves: u64,
}

pub(crate) fn decode<T: Message + Default>(value: &[u8]) -> Result<T, StateError> {
    T::decode(value).map_err(invalid)
}

/// Decodes and checks a page. A page without a value is empty.
pub(crate) fn decode_page(value: Option<&Bytes>) -> Result<Runs, StateError> {
    let page: Runs = match value {
        Some(value) => decode(value)?,
        None => Runs::default(),
    };
    if page.is_valid() {
        Ok(page)
    } else {
        Err(invalid("the runs of a page overlap"))
    }
}

pub(crate) fn invalid(reason: impl std::fmt::Display) -> StateError {
    StateError::Failed(format!(
        "the state of the queues is corrupt, or from a newer release: {reason}"
    ))
}
