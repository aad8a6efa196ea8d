//! Defines the key layout of the replicated state.
//!
//! ```text
//! t  table name                                                definition of a table
//! i  table name  0  length of the partition key (u32, big-endian)  partition key  sort key    item
//! f  consumer name  0  lease key                               position of an enhanced fan-out consumer
//! f  0  token                                                  `ClientRequestToken` of a transaction
//! p  name                                                      entry of the pipes' state, or a console sign-out
//! b                                                            when the applications of the lease tables began
//! ```
//!
//! `tables::key_text` gives the form of partition and sort keys. A key of another kind is kept, and has no effect.
//! A token is stored under the key of a position with an empty consumer name.

use anabranch_state::Values;
use bytes::{BufMut, Bytes, BytesMut};

const DEFINITION: u8 = b't';
const ITEM: u8 = b'i';
const POSITION: u8 = b'f';
const PIPE_ENTRY: u8 = b'p';
const FIRST_CHECKPOINTS: u8 = b'b';

pub(crate) fn definition(table: &str) -> Bytes {
    [&[DEFINITION], table.as_bytes()].concat().into()
}

/// What the keys of all items of a table begin with.
pub(crate) fn items(table: &str) -> Bytes {
    [&[ITEM], table.as_bytes(), &[0]].concat().into()
}

pub(crate) fn item(table: &str, partition_key: &str, sort_key: &str) -> Bytes {
    let mut key = BytesMut::from(&*items(table));
    key.put_u32(u32::try_from(partition_key.len()).expect("keys are short"));
    key.put_slice(partition_key.as_bytes());
    key.put_slice(sort_key.as_bytes());
    key.freeze()
}

/// The partition key and the sort key in the key of an item.
pub(crate) fn key_texts<'a>(table: &str, key: &'a [u8]) -> Option<[&'a str; 2]> {
    let (length, keys) = key.strip_prefix(&*items(table))?.split_first_chunk()?;
    let length = usize::try_from(u32::from_be_bytes(*length)).ok()?;
    let keys = std::str::from_utf8(keys).ok()?;
    keys.split_at_checked(length).map(Into::into)
}

/// The stored values whose keys begin with `prefix`.
pub(crate) fn with_prefix(
    values: &Values,
    prefix: Bytes,
) -> impl Iterator<Item = (&Bytes, &Bytes)> {
    let stored = values.range(prefix.clone()..);
    stored.take_while(move |(key, _)| key.starts_with(&prefix))
}

pub(crate) fn token(token: &str) -> Bytes {
    position("", token)
}

/// What the keys of all positions begin with.
pub(crate) fn positions() -> Bytes {
    Bytes::from_static(&[POSITION])
}

pub(crate) fn position(consumer: &str, lease_key: &str) -> Bytes {
    [&[POSITION], consumer.as_bytes(), &[0], lease_key.as_bytes()]
        .concat()
        .into()
}

pub(crate) fn pipe_entry(name: &str) -> Bytes {
    [&[PIPE_ENTRY], name.as_bytes()].concat().into()
}

pub(crate) fn first_checkpoints() -> Bytes {
    Bytes::from_static(&[FIRST_CHECKPOINTS])
}

/// What a key stands for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StoredKey<'a> {
    Definition { table: &'a str },
    Item { table: &'a str },
    Position,
    PipeEntry { name: &'a str },
}

/// `None` if the key is that of a token or of the first checkpoints, or from a newer release.
pub(crate) fn parse(key: &[u8]) -> Option<StoredKey<'_>> {
    let (&kind, rest) = key.split_first()?;
    let table = rest.split(|&byte| byte == 0).next()?;
    let table = std::str::from_utf8(table).ok()?;
    match kind {
        DEFINITION => Some(StoredKey::Definition { table }),
        ITEM => Some(StoredKey::Item { table }),
        POSITION if !table.is_empty() => Some(StoredKey::Position),
        PIPE_ENTRY => Some(StoredKey::PipeEntry { name: table }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These keys are on disks: they never change.
    #[test]
    fn the_stored_form_is_stable() {
        assert_eq!(&*definition("a"), b"ta");
        assert_eq!(&*item("a", "S:x", "N:1"), b"ia\0\0\0\0\x03S:xN:1");
        assert_eq!(parse(b"ta"), Some(StoredKey::Definition { table: "a" }));
        let of_item = parse(b"ia\0\0\0\0\x03S:x");
        assert_eq!(of_item, Some(StoredKey::Item { table: "a" }));
        assert_eq!(&*position("c", "k"), b"fc\0k");
        assert_eq!(parse(b"fc\0k"), Some(StoredKey::Position));
        assert_eq!(&*pipe_entry("lease/a"), b"please/a");
        assert_eq!(parse(b"pa"), Some(StoredKey::PipeEntry { name: "a" }));
        assert_eq!(&*token("k"), b"f\0k");
        assert_eq!(parse(b"f\0k"), None);
        assert_eq!(parse(b"x"), None);
    }
}
