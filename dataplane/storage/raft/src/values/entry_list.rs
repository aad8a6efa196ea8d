//! Encodes the next entries of many shards as one request, and the answer to it. Numbers are big-endian.
//!
//! ```text
//! item         = shard uid 16 ‖ index u64 ‖ end of the committed entries u64 ‖ shard start u64 ‖ length u32 ‖ entry, as in the log
//! confirmation = u8: 0 if refused, or else 1, + 2 with readers, + 4 with room
//! ```
//!
//! An item stands for an [`AppendEntries`] with one entry. Its leader has also appended the last committed entry, and so the previous
//! one.

use anabranch_domain::ShardUid;
use anabranch_store::entry::Entry;
use anabranch_store::keys::LogKey;
use bytes::Bytes;
use smallvec::smallvec;

use super::buffers::Buffers;
use super::messages::{AppendEntries, Malformed, Payload, Readers, SentEntry};
use super::types::LeaderId;

/// A larger entry gets a request of its own, which costs less than a copy into the list.
pub(crate) const LISTED_BYTES_MAX: usize = 64 << 10;

const HEAD_LEN: usize = 44;
const CONFIRMED: u8 = 1;
const HAS_READERS: u8 = 2;
const HAS_ROOM: u8 = 4;

/// An entry on its way into a list.
#[derive(Debug)]
pub(crate) struct ListedEntry {
    pub key: LogKey,
    pub committed_end: u64,
    pub shard_start: u64,
    pub bytes: Bytes,
}

pub(crate) fn encode(entries: &[ListedEntry]) -> Bytes {
    let sizes = entries.iter().map(|entry| HEAD_LEN + entry.bytes.len());
    let mut list = Vec::with_capacity(sizes.sum());
    for entry in entries {
        let len = u32::try_from(entry.bytes.len()).expect("a listed entry is small");
        list.extend_from_slice(&entry.key.shard.to_bytes());
        list.extend_from_slice(&entry.key.index.to_be_bytes());
        list.extend_from_slice(&entry.committed_end.to_be_bytes());
        list.extend_from_slice(&entry.shard_start.to_be_bytes());
        list.extend_from_slice(&len.to_be_bytes());
        list.extend_from_slice(&entry.bytes);
    }
    list.into()
}

/// Verifies the checksums of the entries, as after a read from disk. Copies them, so that the message can be freed.
pub(crate) fn decode(mut list: &[u8]) -> Result<Vec<(ShardUid, AppendEntries)>, Malformed> {
    let mut requests = Vec::with_capacity(entry_sizes(list).count());
    let mut buffers = Buffers::for_entries(entry_sizes(list));
    while !list.is_empty() {
        let request = take_item(&mut list, &mut buffers);
        requests.push(request.ok_or(Malformed("entry_list"))?);
    }
    Ok(requests)
}

fn entry_sizes(mut list: &[u8]) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let len = u32::from_be_bytes(*take::<HEAD_LEN>(&mut list)?.last_chunk()?) as usize;
        list = list.get(len..)?;
        Some(len)
    })
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*taken)
}

fn take_item(rest: &mut &[u8], buffers: &mut Buffers) -> Option<(ShardUid, AppendEntries)> {
    let shard = ShardUid::from_bytes(take(rest)?);
    let index = u64::from_be_bytes(take(rest)?);
    let committed_end = u64::from_be_bytes(take(rest)?);
    let shard_start = u64::from_be_bytes(take(rest)?);
    let len = u32::from_be_bytes(take(rest)?) as usize;
    let (sent, after) = rest.split_at_checked(len)?;
    let mut buffer = buffers.take(len);
    *rest = after;

    buffer.extend_from_slice(sent);
    let bytes = buffer.freeze();
    let entry = Entry::decode(LogKey::new(shard, index), &bytes).ok()?;
    let position = entry.envelope().position;
    let leader = LeaderId::of(position);
    let payload = Payload::Stored(entry, bytes);
    let request = AppendEntries {
        leader,
        previous: Some(leader.at(index.checked_sub(1)?)),
        entries: smallvec![SentEntry { position, payload }],
        committed: Some(leader.at(committed_end.checked_sub(1)?)),
        shard_start,
    };
    Some((shard, request))
}

/// A follower's answer to a listed entry that it has on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Confirmation {
    pub readers: Readers,
    pub has_room: bool,
}

impl Confirmation {
    /// `None`: the entry needs a request of its own.
    pub(crate) fn encode(confirmation: Option<Self>) -> u8 {
        confirmation.map_or(0, |Self { readers, has_room }| {
            let has_readers = readers == Readers::Some;
            CONFIRMED | (HAS_READERS * u8::from(has_readers)) | (HAS_ROOM * u8::from(has_room))
        })
    }

    pub(crate) fn decode(byte: u8) -> Option<Self> {
        (byte & CONFIRMED != 0).then(|| Self {
            readers: Readers::if_any(byte & HAS_READERS != 0),
            has_room: byte & HAS_ROOM != 0,
        })
    }
}
