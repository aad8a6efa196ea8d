//! The parts that surround the content of a token: a prefix and a nonce before it, and an authentication tag after it.

use ring::aead::NONCE_LEN;

/// AWS's first eight bytes; the last one is the number of our format.
pub(super) const PREFIX: [u8; 8] = [0, 0, 0, 0, 0, 0, 0, 1];
pub(super) const HEADER_LEN: usize = PREFIX.len() + NONCE_LEN;
const TAG_LEN: usize = 16;
/// The bytes that a token adds to its padded content.
pub(super) const OVERHEAD: usize = HEADER_LEN + TAG_LEN;
