//! The keys and values of a queue. `docs/internals/formats.md` describes them.

use anabranch_queues::protocol::Identity;
use anabranch_shard_api::StateError;
use bytes::{Buf as _, BufMut as _, Bytes};
use prost::Message;

use crate::page::PageId;

/// No key of the tables begins with it, so a restore can look for those in all internal shards.
const QUEUE: u8 = b'Q';
const CURSOR: u8 = b'c';
const HEADER: u8 = b'h';
const PAGE: u8 = b'p';

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Key {
    Header,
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

    pub(crate) fn decode(mut key: &[u8]) -> Result<(u128, Self), StateError> {
        let unknown = || invalid("a key is unknown");
        if key.len() < 18 || key.get_u8() != QUEUE {
            return Err(unknown());
        }
        let queue = key.get_u128();
        let key = match (key.get_u8(), key.len()) {
            (HEADER, 0) => Self::Header,
            (CURSOR, 4) => Self::Cursor(key.get_u32()),
            (PAGE, 12) => Self::Page(PageId {
                shard: key.get_u32(),
                number: key.get_u64(),
            }),
            _ => return Err(unknown()),
        };
        Ok((queue, key))
    }
}

/// Times are milliseconds of the system clock.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Header {
    #[prost(message, required, tag = 1)]
    pub(crate) identity: Identity,
    #[prost(uint64, tag = 2)]
    pub(crate) began: u64,
    #[prost(uint64, tag = 3)]
    pub(crate) created: u64,
    #[prost(uint64, tag = 4)]
    pub(crate) opened: u64,
    /// The last incarnations that this one has replaced. A gateway with an outdated catalog must not open them again.
    #[prost(message, repeated, tag = 5)]
    pub(crate) replaced: Vec<Identity>,
    /// The time of the queue is the system clock plus this offset. It grows when the clock goes back.
    #[prost(uint64, tag = 6)]
    pub(crate) clock_offset: u64,
    #[prost(uint64, tag = 7)]
    pub(crate) expired: u64,
    /// Since when the catalog has no queue with this ID.
    #[prost(uint64, optional, tag = 8)]
    pub(crate) orphaned: Option<u64>,
    /// When `expired` last grew. Version 0.3 drops this field.
    #[prost(uint64, optional, tag = 9)]
    pub(crate) last_expiry: Option<u64>,
}

pub(crate) fn decode<T: Message + Default>(value: &[u8]) -> Result<T, StateError> {
    T::decode(value).map_err(invalid)
}

pub(crate) fn invalid(reason: impl std::fmt::Display) -> StateError {
    StateError::Failed(format!(
        "the state of the queues is corrupt, or from a newer release: {reason}"
    ))
}
