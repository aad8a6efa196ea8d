//! Seals and opens tokens with AES-256-GCM.

use std::fmt;

use base64_simd::STANDARD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;

use super::layout::{HEADER_LEN, OVERHEAD, PREFIX};
use super::{TokenError, TokenKind, padding};

/// Seals and opens tokens. All gateways of an account share the key, so each can open the tokens of the others.
pub struct TokenKey {
    sealing: LessSafeKey,
    /// Derives the final nonce from the caller's nonce and the content. If two processes use the same nonce by mistake,
    /// an observer only learns whether two tokens are equal. The key stays secret.
    nonces: hmac::Key,
}

impl TokenKey {
    pub const LEN: usize = 32;

    /// `secret` must come from a secure random source.
    pub fn new(secret: &[u8; Self::LEN]) -> Self {
        let root = hmac::Key::new(hmac::HMAC_SHA256, secret);
        let derive = |label: &[u8]| hmac::sign(&root, label);
        let sealing = UnboundKey::new(&AES_256_GCM, derive(b"anabranch token sealing").as_ref())
            .expect("an HMAC-SHA256 is as long as an AES-256 key");
        Self {
            sealing: LessSafeKey::new(sealing),
            nonces: hmac::Key::new(
                hmac::HMAC_SHA256,
                derive(b"anabranch token nonces").as_ref(),
            ),
        }
    }

    /// Seals `content` for one kind of token. `nonce` should differ from call to call; see [`TokenKey`] for the effect
    /// of a repeated one.
    ///
    /// Fails only if the token would exceed the maximum length of its kind.
    pub fn seal(
        &self,
        kind: TokenKind,
        content: &[u8],
        nonce: [u8; NONCE_LEN],
    ) -> Result<String, TokenError> {
        let token_len = OVERHEAD + padding::padded_len(content.len());
        if STANDARD.encoded_length(token_len) > kind.chars_max() {
            return Err(TokenError::TooLong);
        }
        let nonce = self.derive_nonce(kind, content, nonce);
        let mut token = Vec::with_capacity(token_len);
        token.extend_from_slice(&PREFIX);
        token.extend_from_slice(&nonce);
        token.extend_from_slice(content);
        padding::pad(&mut token, HEADER_LEN);
        let tag = self
            .sealing
            .seal_in_place_separate_tag(
                Nonce::assume_unique_for_key(nonce),
                authenticated(kind),
                &mut token[HEADER_LEN..],
            )
            .expect("tokens are far shorter than AES-GCM's 64 GiB");
        token.extend_from_slice(tag.as_ref());
        Ok(STANDARD.encode_to_string(&token))
    }

    /// Returns the content that was sealed with this key for this kind.
    pub fn open(&self, kind: TokenKind, text: &str) -> Result<Vec<u8>, TokenError> {
        if text.len() > kind.chars_max() {
            return Err(TokenError::TooLong);
        }
        let mut token = STANDARD
            .decode_to_vec(text)
            .map_err(|_| TokenError::Malformed)?;
        if token.len() < OVERHEAD || token[..PREFIX.len()] != PREFIX {
            return Err(TokenError::Malformed);
        }
        let nonce = Nonce::try_assume_unique_for_key(&token[PREFIX.len()..HEADER_LEN])
            .expect("the slice has a nonce's length");
        let content_len = self
            .sealing
            .open_within(nonce, authenticated(kind), &mut token, HEADER_LEN..)
            .map_err(|_| TokenError::Forged)?
            .len();
        token.truncate(content_len);
        padding::unpad(&mut token).ok_or(TokenError::Forged)?;
        Ok(token)
    }

    fn derive_nonce(
        &self,
        kind: TokenKind,
        content: &[u8],
        given: [u8; NONCE_LEN],
    ) -> [u8; NONCE_LEN] {
        let mut mac = hmac::Context::with_key(&self.nonces);
        mac.update(&[kind as u8]);
        mac.update(&given);
        mac.update(content);
        let mut nonce = [0; NONCE_LEN];
        nonce.copy_from_slice(&mac.sign().as_ref()[..NONCE_LEN]);
        nonce
    }
}

fn authenticated(kind: TokenKind) -> Aad<[u8; 9]> {
    let mut data = [0; PREFIX.len() + 1];
    data[..PREFIX.len()].copy_from_slice(&PREFIX);
    data[PREFIX.len()] = kind as u8;
    Aad::from(data)
}

impl fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenKey").finish_non_exhaustive()
    }
}
