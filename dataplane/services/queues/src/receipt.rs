//! Encodes and decodes the content of a receipt handle.

use anabranch_domain::QueueUid;
use bytes::{Buf as _, BufMut as _};

use crate::protocol::Handle;

const VERSION: u8 = 1;
const LEN: usize = 46;

/// Identifies one delivery of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    pub(crate) queue: QueueUid,
    pub(crate) handle: Handle,
}

impl Receipt {
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(LEN);
        bytes.put_u8(VERSION);
        bytes.put_u128(self.queue.to_bits());
        bytes.put_u32(self.handle.shard);
        bytes.put_u64(self.handle.ordinal);
        bytes.put_u64(self.handle.token);
        bytes.put_u64(self.handle.first_receive);
        bytes.put_u8(self.handle.is_dead.into());
        bytes
    }

    pub fn from_bytes(mut bytes: &[u8]) -> Option<Self> {
        (bytes.len() == LEN && bytes.get_u8() == VERSION).then(|| Self {
            queue: QueueUid::from_bits(bytes.get_u128()),
            handle: Handle {
                shard: bytes.get_u32(),
                ordinal: bytes.get_u64(),
                token: bytes.get_u64(),
                first_receive: bytes.get_u64(),
                is_dead: bytes.get_u8() != 0,
            },
        })
    }
}

/// Why an entry has changed nothing. The text is its `ErrorMessage`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error("The receipt handle belongs to another queue.")]
    OtherQueue,
    #[error(
        "Handles of dead letters work only with the operations on dead letters, and other handles only with the other operations."
    )]
    OtherPath,
    #[error("The record is not in flight with this receipt handle.")]
    NotInFlight,
    #[error("The record is no longer a dead letter.")]
    NotDeadLetter,
    #[error("A record can be in flight for at most 12 hours after it was received.")]
    VisibilityTooLong,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_receipts_of_this_version_are_read() {
        let handle = Handle {
            shard: 1,
            ordinal: 2,
            token: 3,
            first_receive: 4,
            is_dead: true,
        };
        let queue = QueueUid::from_bits(5);
        let receipt = Receipt { queue, handle };
        let mut bytes = receipt.to_bytes();
        assert_eq!(Receipt::from_bytes(&bytes), Some(receipt));
        assert_eq!(Receipt::from_bytes(&bytes[..LEN - 1]), None);
        bytes[0] += 1;
        assert_eq!(Receipt::from_bytes(&bytes), None);
    }
}
