//! The body's part of the canonical request: its SHA-256, or a constant that marks an unsigned body.

use ring::digest;

use super::{RequestHead, SignatureError};

const HEADER: &str = "x-amz-content-sha256";

pub(super) enum PayloadHash {
    /// The signature covers the body.
    Sha256([u8; 64]),
    /// The signature does not cover the body, so an attacker on the network could change records. SDKs use this over
    /// TLS only.
    Unsigned(&'static str),
}

impl PayloadHash {
    pub(super) fn of(body: &[u8]) -> Self {
        Self::Sha256(hex_sha256(body))
    }

    /// The hash that the request declares, verified against the body. Without the header, the signature covers the
    /// body.
    pub(super) fn declared(head: &RequestHead<'_>, body: &[u8]) -> Result<Self, SignatureError> {
        let declared = match head.header(HEADER) {
            Some("UNSIGNED-PAYLOAD") => return Ok(Self::Unsigned("UNSIGNED-PAYLOAD")),
            Some("STREAMING-UNSIGNED-PAYLOAD-TRAILER") => {
                return Ok(Self::Unsigned("STREAMING-UNSIGNED-PAYLOAD-TRAILER"));
            }
            declared => declared,
        };
        let computed = Self::of(body);
        if declared.is_some_and(|declared| declared != computed.as_str()) {
            return Err(SignatureError::Mismatch);
        }
        Ok(computed)
    }

    pub(super) fn as_str(&self) -> &str {
        match self {
            Self::Sha256(hex) => std::str::from_utf8(hex).expect("hex digits are text"),
            Self::Unsigned(word) => word,
        }
    }
}

/// In lower-case hex digits.
pub(super) fn hex_sha256(bytes: &[u8]) -> [u8; 64] {
    let mut text = [0; 64];
    hex::encode_to_slice(digest::digest(&digest::SHA256, bytes), &mut text)
        .expect("64 digits for 32 bytes");
    text
}
