//! Decodes `Content-Encoding: aws-chunked`. SDKs use this framing for bodies that they sign while streaming, with the
//! payload hash `STREAMING-UNSIGNED-PAYLOAD-TRAILER`.
//!
//! ```text
//! 1f4;chunk-signature=…\r\n      length in hex digits, then optional extensions, which are ignored
//! (500 bytes)\r\n
//! 0\r\n
//! x-amz-checksum-crc32:…\r\n     trailers, which are ignored: the transport has its own checksums
//! \r\n
//! ```
//!
//! This module does not check signatures. It does not copy a body of a single chunk, which is what SDKs send for small
//! bodies.
//!
//! Source: <https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-streaming-trailers.html>

use bytes::{Bytes, BytesMut};

use crate::error::{ApiError, ErrorKind};

/// Maximum hex digits of a chunk's length. 8 digits exceed any allowed body.
const LENGTH_DIGITS_MAX: usize = 8;

/// The body violates the framing of `aws-chunked`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the framing of the aws-chunked body is invalid at byte {at}")]
pub struct ChunkedFramingError {
    /// The offset of the first invalid chunk or line.
    pub at: usize,
}

impl From<ChunkedFramingError> for ApiError {
    fn from(error: ChunkedFramingError) -> Self {
        Self::new(ErrorKind::SerializationException, error.to_string())
    }
}

/// Whether a `Content-Encoding` value includes `aws-chunked`.
pub fn is_aws_chunked(content_encoding: &str) -> bool {
    content_encoding
        .split(',')
        .any(|coding| coding.trim().eq_ignore_ascii_case("aws-chunked"))
}

/// Joins the chunks of a complete body.
pub fn decode(body: &Bytes) -> Result<Bytes, ChunkedFramingError> {
    let mut frames = Frames { body, at: 0 };
    let first = frames.chunk()?;
    let mut next = if first.is_empty() {
        Bytes::new()
    } else {
        frames.chunk()?
    };
    if next.is_empty() {
        frames.trailers()?;
        return Ok(first);
    }
    let mut whole = BytesMut::with_capacity(body.len());
    whole.extend_from_slice(&first);
    while !next.is_empty() {
        whole.extend_from_slice(&next);
        next = frames.chunk()?;
    }
    frames.trailers()?;
    Ok(whole.freeze())
}

struct Frames<'a> {
    body: &'a Bytes,
    at: usize,
}

impl Frames<'_> {
    /// The next chunk; empty for the last one, which trailers follow.
    fn chunk(&mut self) -> Result<Bytes, ChunkedFramingError> {
        let error = ChunkedFramingError { at: self.at };
        let line = self.line()?;
        let digits = line.split(|byte| *byte == b';').next().unwrap_or_default();
        let length = length(digits).ok_or(error)?;
        if length == 0 {
            return Ok(Bytes::new());
        }
        let end = self.at + length;
        if self.body.get(end..end + 2) != Some(b"\r\n") {
            return Err(error);
        }
        let chunk = self.body.slice(self.at..end);
        self.at = end + 2;
        Ok(chunk)
    }

    /// Skips the lines up to an empty line or the end of the body, since some clients omit the empty line. Refuses data
    /// after it.
    fn trailers(&mut self) -> Result<(), ChunkedFramingError> {
        while self.at < self.body.len() {
            if self.line()?.is_empty() {
                break;
            }
        }
        if self.at == self.body.len() {
            Ok(())
        } else {
            Err(ChunkedFramingError { at: self.at })
        }
    }

    /// The bytes before the next line break.
    fn line(&mut self) -> Result<Bytes, ChunkedFramingError> {
        let rest = &self.body[self.at..];
        let length = rest
            .windows(2)
            .position(|pair| pair == b"\r\n")
            .ok_or(ChunkedFramingError { at: self.at })?;
        let line = self.body.slice(self.at..self.at + length);
        self.at += length + 2;
        Ok(line)
    }
}

fn length(digits: &[u8]) -> Option<usize> {
    let is_hex =
        (1..=LENGTH_DIGITS_MAX).contains(&digits.len()) && digits.iter().all(u8::is_ascii_hexdigit);
    let text = std::str::from_utf8(digits).ok().filter(|_| is_hex)?;
    usize::from_str_radix(text, 16).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn decoded(body: &str) -> Result<String, ChunkedFramingError> {
        let decoded_body = decode(&Bytes::copy_from_slice(body.as_bytes()))?;
        Ok(String::from_utf8(decoded_body.to_vec()).expect("text"))
    }

    fn encoded(chunks: &[Vec<u8>], trailer: &str) -> Bytes {
        let mut body = Vec::new();
        for chunk in chunks {
            body.extend_from_slice(format!("{:x}\r\n", chunk.len()).as_bytes());
            body.extend_from_slice(chunk);
            body.extend_from_slice(b"\r\n");
        }
        body.extend_from_slice(format!("0\r\n{trailer}\r\n").as_bytes());
        body.into()
    }

    #[test]
    fn chunks_are_joined_and_extensions_and_trailers_are_ignored() {
        let one = "2\r\n{}\r\n0\r\nx-amz-checksum-crc32:AAAAAA==\r\n\r\n";
        assert_eq!(decoded(one).as_deref(), Ok("{}"));
        let two = "1;chunk-signature=ab\r\n{\r\n1;chunk-signature=cd\r\n}\r\n0;chunk-signature=ef\r\n\r\n";
        assert_eq!(decoded(two).as_deref(), Ok("{}"));
        assert_eq!(decoded("0\r\n\r\n").as_deref(), Ok(""));
        assert_eq!(
            decoded("A\r\n0123456789\r\n0\r\n").as_deref(),
            Ok("0123456789")
        );
    }

    #[test]
    fn invalid_framing_is_refused_with_its_offset() {
        for (body, at) in [
            ("", 0),
            ("{}", 0),
            ("2\r\n{}", 0),
            ("3\r\n{}\r\n0\r\n\r\n", 0),
            ("2\r\n{}\r\n", 7),
            ("2\r\n{}\r\n0\r\n\r\nmore", 12),
            ("-2\r\n{}\r\n0\r\n\r\n", 0),
            ("+2\r\n{}\r\n0\r\n\r\n", 0),
            ("ffffffffff\r\n{}\r\n0\r\n\r\n", 0),
            ("ffffffff\r\n{}\r\n0\r\n\r\n", 0),
        ] {
            assert_eq!(decoded(body), Err(ChunkedFramingError { at }), "{body:?}");
        }
    }

    #[test]
    fn aws_chunked_is_found_among_several_codings() {
        assert!(is_aws_chunked("aws-chunked"));
        assert!(is_aws_chunked("gzip, AWS-Chunked"));
        assert!(!is_aws_chunked("gzip"));
        assert!(!is_aws_chunked(""));
    }

    proptest! {
        #[test]
        fn encoded_chunks_are_decoded_unchanged(chunks in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..40), 0..6), trailer in "(x-[a-z]{1,9}:[ -~]{0,9}\r\n){0,2}") {
            prop_assert_eq!(decode(&encoded(&chunks, &trailer)), Ok(chunks.concat().into()));
        }

        #[test]
        fn mutated_frames_never_panic_and_never_grow(
            chunks in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..40), 0..6),
            mutations in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..6),
            cut in any::<prop::sample::Index>(),
        ) {
            let mut body = encoded(&chunks, "").to_vec();
            for (at, byte) in mutations {
                let at = at.index(body.len());
                body[at] = byte;
            }
            body.truncate(cut.index(body.len() + 1));
            let length = body.len();
            if let Ok(decoded_body) = decode(&body.into()) {
                prop_assert!(decoded_body.len() <= length);
            }
        }

        #[test]
        fn arbitrary_bytes_never_panic(body in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = decode(&body.into());
        }
    }
}
