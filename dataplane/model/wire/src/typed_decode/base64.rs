//! Base64 of JSON bodies. All blobs of a request are decoded into one shared buffer.

use base64_simd::{Out, STANDARD};
use bytes::{Bytes, BytesMut};

/// The decoded blobs of one request. The buffer is allocated for the first blob.
pub(super) struct BlobBuffer {
    body_bytes: usize,
    buffer: BytesMut,
    /// The last blob. Decoding needs initialized memory, and a copy takes less time than zeros for the whole buffer.
    decoded: Vec<u8>,
}

impl BlobBuffer {
    /// `body_bytes` bounds the buffer: base64 decodes to at most three quarters of its length.
    pub(super) fn for_body(body_bytes: usize) -> Self {
        BlobBuffer {
            body_bytes,
            buffer: BytesMut::new(),
            decoded: Vec::new(),
        }
    }

    pub(super) fn decode(&mut self, text: &str) -> Result<Bytes, String> {
        if text.is_empty() {
            return Ok(Bytes::new());
        }
        if self.decoded.len() < text.len() {
            self.decoded.resize(text.len(), 0);
        }
        let decoded = STANDARD
            .decode(text.as_bytes(), Out::from_slice(&mut self.decoded))
            .map_err(|_| invalid_base64_message(text))?;
        if self.buffer.capacity() == 0 {
            self.buffer.reserve(self.body_bytes / 4 * 3);
        }
        self.buffer.extend_from_slice(decoded);
        Ok(self.buffer.split().freeze())
    }
}

/// AWS's message for invalid base64, with AWS's spelling.
fn invalid_base64_message(text: &str) -> String {
    let length = text.encode_utf16().count();
    let reason = if !length.is_multiple_of(4) {
        format!("Base64 encoded length is expected a multiple of 4 bytes but found: {length}")
    } else if let Some(character) = invalid_character(text) {
        format!("Invalid Base64 character: '{character}'")
    } else {
        "Invalid last non-pad Base64 character dectected".to_owned()
    };
    format!("'{text}' can not be converted to a Blob: {reason}")
}

/// The first character that is outside the alphabet, or padding that is not at the end.
fn invalid_character(text: &str) -> Option<char> {
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        let in_alphabet = character.is_ascii_alphanumeric() || matches!(character, '+' | '/');
        let is_last_padding = character == '=' && characters.peek().is_none_or(|&next| next == '=');
        if !in_alphabet && !is_last_padding {
            return Some(character);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_base64_is_refused_with_the_messages_of_aws() {
        let cases = [
            (
                "23456",
                "Base64 encoded length is expected a multiple of 4 bytes but found: 5",
            ),
            ("=+/=", "Invalid Base64 character: '='"),
            ("a_b-", "Invalid Base64 character: '_'"),
            ("aé==", "Invalid Base64 character: 'é'"),
            ("+/+=", "Invalid last non-pad Base64 character dectected"),
            ("AB==", "Invalid last non-pad Base64 character dectected"),
            ("====", "Invalid last non-pad Base64 character dectected"),
        ];
        for (text, reason) in cases {
            let refused = BlobBuffer::for_body(text.len())
                .decode(text)
                .expect_err(text);
            assert_eq!(
                refused,
                format!("'{text}' can not be converted to a Blob: {reason}")
            );
        }
    }

    #[test]
    fn blobs_of_one_body_share_one_buffer() {
        let mut buffer = BlobBuffer::for_body(40);
        let first = buffer.decode("aGVsbG8=").expect("valid");
        let second = buffer.decode("d29ybGQh").expect("valid");
        assert_eq!((&first[..], &second[..]), (&b"hello"[..], &b"world!"[..]));
        assert_eq!(first.as_ptr().wrapping_add(5), second.as_ptr());
    }
}
