//! Headers of a frame: name, type, value. Kinesis writes strings only; the reader skips other types.

use bytes::{BufMut, Bytes, BytesMut};

use super::FrameError;

/// The header names that Kinesis uses.
#[derive(Debug)]
pub struct HeaderNames;

impl HeaderNames {
    pub const MESSAGE_TYPE: &'static str = ":message-type";
    /// The event type, in an `event` message.
    pub const EVENT_TYPE: &'static str = ":event-type";
    /// The error type, in an `exception` message.
    pub const EXCEPTION_TYPE: &'static str = ":exception-type";
    /// The format of the payload.
    pub const CONTENT_TYPE: &'static str = ":content-type";
}

const STRING: u8 = 7;

/// A header with a string value, for writing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header<'a> {
    name: &'static str,
    value: &'a str,
}

impl<'a> Header<'a> {
    /// # Panics
    ///
    /// If the name is longer than 255 bytes or the value longer than 65535 bytes. Both come from the server, never from
    /// a client.
    pub fn new(name: &'static str, value: &'a str) -> Self {
        assert!(
            u8::try_from(name.len()).is_ok(),
            "header names are short constants"
        );
        assert!(
            u16::try_from(value.len()).is_ok(),
            "header values are short names"
        );
        Self { name, value }
    }

    pub(super) fn append(&self, out: &mut BytesMut) {
        out.put_u8(u8::try_from(self.name.len()).expect("checked in new"));
        out.put_slice(self.name.as_bytes());
        out.put_u8(STRING);
        out.put_u16(u16::try_from(self.value.len()).expect("checked in new"));
        out.put_slice(self.value.as_bytes());
    }
}

/// A received string header: two slices of its frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ReceivedHeader {
    pub(super) name: Bytes,
    pub(super) value: Bytes,
}

/// Reads a header block and returns its string headers. Headers of other types are skipped.
pub(super) fn parse(block: &Bytes) -> Result<Vec<ReceivedHeader>, FrameError> {
    let mut headers = Vec::new();
    let mut at = 0;
    while at < block.len() {
        let (header, next) = parse_one(block, at).ok_or(FrameError::Header { at })?;
        headers.extend(header);
        at = next;
    }
    Ok(headers)
}

/// Reads the header at `at`. Returns it if it is a string, and the offset of the next header. `None` if it is malformed.
fn parse_one(block: &Bytes, at: usize) -> Option<(Option<ReceivedHeader>, usize)> {
    let name_len = usize::from(*block.get(at)?);
    let name = at + 1..at + 1 + name_len;
    if name_len == 0 || std::str::from_utf8(block.get(name.clone())?).is_err() {
        return None;
    }
    let kind = *block.get(name.end)?;
    let value = value_range(block, kind, name.end + 1)?;
    let bytes = block.get(value.clone())?;
    let end = value.end;
    if kind != STRING {
        return Some((None, end));
    }
    std::str::from_utf8(bytes).ok()?;
    Some((
        Some(ReceivedHeader {
            name: block.slice(name),
            value: block.slice(value),
        }),
        end,
    ))
}

/// The range of a header's value. `start` is the byte after the header's type.
fn value_range(block: &Bytes, kind: u8, start: usize) -> Option<std::ops::Range<usize>> {
    let fixed = match kind {
        0 | 1 => 0, // true, false
        2 => 1,     // byte
        3 => 2,     // short
        4 => 4,     // integer
        5 | 8 => 8, // long, timestamp
        9 => 16,    // uuid
        6 | STRING => {
            // bytes, string: the length comes first
            let length = block.get(start..start + 2)?;
            let length = usize::from(u16::from_be_bytes([length[0], length[1]]));
            return Some(start + 2..start + 2 + length);
        }
        _ => return None,
    };
    Some(start..start + fixed)
}
