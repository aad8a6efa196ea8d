//! Decodes frames from a byte stream as it arrives, for our own client and for tests.

use bytes::{Buf, Bytes, BytesMut};

use super::frame::{CHECKSUM_LEN, PRELUDE_LEN};
use super::header::{self, ReceivedHeader};
use super::{FrameError, HeaderNames};

/// A decoded frame: its string headers and its payload, as slices of the received bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    headers: Vec<ReceivedHeader>,
    payload: Bytes,
}

impl Message {
    /// The value of the first string header with this name.
    pub fn header(&self, name: &str) -> Option<&str> {
        let header = self
            .headers
            .iter()
            .find(|header| header.name == name.as_bytes())?;
        Some(std::str::from_utf8(&header.value).expect("checked when it was parsed"))
    }

    /// `event` or `exception`.
    pub fn message_type(&self) -> Option<&str> {
        self.header(HeaderNames::MESSAGE_TYPE)
    }

    /// The event type, for an `event`.
    pub fn event_type(&self) -> Option<&str> {
        self.header(HeaderNames::EVENT_TYPE)
    }

    /// The error type, for an `exception`.
    pub fn exception_type(&self) -> Option<&str> {
        self.header(HeaderNames::EXCEPTION_TYPE)
    }

    /// The bytes between the headers and the checksum.
    pub fn payload(&self) -> &Bytes {
        &self.payload
    }
}

/// The lengths that the prelude of a frame states, in bytes.
struct Prelude {
    total: usize,
    headers_len: usize,
}

/// Splits complete frames off the front of a buffer.
#[derive(Debug, Clone, Copy)]
pub struct FrameDecoder {
    frame_bytes_max: u32,
}

impl FrameDecoder {
    /// `frame_bytes_max` bounds the whole frame, headers and checksums included.
    pub fn new(frame_bytes_max: u32) -> Self {
        Self { frame_bytes_max }
    }

    /// Takes the first frame off `buffer`. Returns `None` and leaves the buffer unchanged if the frame is incomplete.
    /// After an error, the rest of the stream cannot be decoded.
    pub fn decode(&self, buffer: &mut BytesMut) -> Result<Option<Message>, FrameError> {
        let Some(prelude) = buffer.get(..PRELUDE_LEN) else {
            return Ok(None);
        };
        let Prelude { total, headers_len } = self.check_prelude(prelude)?;
        if buffer.len() < total {
            return Ok(None);
        }
        let mut frame = buffer.split_to(total).freeze();
        let body_len = total - CHECKSUM_LEN;
        let expected = crc32fast::hash(&frame[..body_len]);
        let found = (&frame[body_len..]).get_u32();
        if expected != found {
            return Err(FrameError::MessageChecksum { expected, found });
        }
        frame.truncate(body_len);
        frame.advance(PRELUDE_LEN);
        let headers = header::parse(&frame.split_to(headers_len))?;
        Ok(Some(Message {
            headers,
            payload: frame,
        }))
    }

    /// Reads the prelude of a frame, and verifies its checksum and its lengths.
    fn check_prelude(self, mut prelude: &[u8]) -> Result<Prelude, FrameError> {
        let expected = crc32fast::hash(&prelude[..8]);
        let total = prelude.get_u32();
        let headers = prelude.get_u32();
        let found = prelude.get_u32();
        if expected != found {
            return Err(FrameError::PreludeChecksum { expected, found });
        }
        if total > self.frame_bytes_max {
            return Err(FrameError::TooLong {
                total,
                max: self.frame_bytes_max,
            });
        }
        let overhead = u32::try_from(PRELUDE_LEN + CHECKSUM_LEN).expect("16 fits u32");
        if total
            .checked_sub(overhead)
            .is_none_or(|available| headers > available)
        {
            return Err(FrameError::Lengths { total, headers });
        }
        let as_usize = |length: u32| usize::try_from(length).expect("usize has 32 bits or more");
        Ok(Prelude {
            total: as_usize(total),
            headers_len: as_usize(headers),
        })
    }
}
