//! Tokens that are opaque to clients: shard iterators and the `NextToken` of each listing.
//!
//! This module owns the encryption (AES-256-GCM) and the outer format, not the content. It uses neither random numbers
//! nor a clock: the nonce is an argument, and the caller decides from the content whether a token has expired.
//!
//! **Invariant:** `open` returns only content that `seal` received, with the same key and for the same kind.
//!
//! ```text
//! base64( 00 00 00 00 00 00 00 01 | nonce, 12 bytes | sealed content, padded | tag, 16 bytes )
//! ```
//!
//! The first eight bytes are those of AWS's tokens. So is the length: 152 bytes plus or minus a multiple of 16.

mod key;
mod kind;
mod layout;
mod padding;

pub use key::TokenKey;
pub use kind::TokenKind;

/// Why a text is not a valid token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("the token exceeds the maximum length of its kind")]
    TooLong,
    /// Not base64, too short, or in another format.
    #[error("the text is not a token")]
    Malformed,
    /// The format is valid, but the token was not sealed with this key for this kind.
    #[error("the token was issued with another key or for another operation")]
    Forged,
}

#[cfg(test)]
mod opaque_token_test;
