//! Lets the subscribers of the same records share one encoded event.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use anabranch_domain::{SequenceNumber, ShardUid};
use anabranch_wire::Codec;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::request::records::Recipient;

/// All that decides the bytes of an event.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct FrameKey {
    pub next_ordinal: u64,
    pub records: usize,
    pub codec: Codec,
    pub recipient: Recipient,
    pub continuation: SequenceNumber,
    pub is_last: bool,
    /// Rounded up, so that subscribers who read a moment apart have the same event.
    pub seconds_behind: u64,
}

/// An encoded event, and the size of its records for the rate limit.
#[derive(Clone)]
pub(super) struct Frame {
    pub bytes: Bytes,
    pub counted_bytes: u64,
}

/// The first subscriber that needs a frame encodes it, and the others wait for that.
pub(super) type SharedFrame = Arc<OnceCell<Frame>>;

type OfShard = Vec<(FrameKey, Weak<OnceCell<Frame>>)>;

/// The frames that some client has yet to take.
#[derive(Default)]
pub(super) struct SharedFrames(Mutex<HashMap<ShardUid, OfShard>>);

impl SharedFrames {
    pub(super) fn get(&self, shard: ShardUid, key: FrameKey) -> SharedFrame {
        let mut by_shard = self.0.lock();
        if by_shard.len() == by_shard.capacity() {
            by_shard.retain(|_, frames| frames.iter().any(|(_, it)| it.strong_count() > 0));
        }
        let frames = by_shard.entry(shard).or_default();
        frames.retain(|(_, frame)| frame.strong_count() > 0);
        let mut same = frames.iter().filter(|(known, _)| *known == key);
        same.find_map(|(_, it)| it.upgrade()).unwrap_or_else(|| {
            let frame = SharedFrame::default();
            frames.push((key, Arc::downgrade(&frame)));
            frame
        })
    }
}

impl std::fmt::Debug for SharedFrames {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedFrames").finish_non_exhaustive()
    }
}
