//! Encrypts records at rest with AES-256-GCM, one log entry at a time.
//!
//! Each entry has its own key, derived by HKDF-SHA-256 from a [`RecordKey`] and a random 128-bit salt, and a zero
//! nonce. Random nonces under one shared key would be exhausted after 2^32 entries. Counters could repeat, because a
//! new leader may write another entry with the ordinal of a lost one. The shard and the entry's position are
//! authenticated data, so encrypted records cannot be moved to another place.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use anabranch_domain::ShardUid;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, Tag, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use ring::{digest, hkdf};

pub(super) const SALT_LEN: usize = 16;
pub(super) const TAG_LEN: usize = 16;
pub(super) const AAD_LEN: usize = 36;

/// Identifies a key: the first half of a hash of it. Reveals nothing about the key.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct KeyFingerprint([u8; Self::LEN]);

impl KeyFingerprint {
    /// Length in bytes.
    pub const LEN: usize = 16;

    pub(super) fn from_bytes(bytes: [u8; Self::LEN]) -> Self {
        Self(bytes)
    }

    pub(super) fn to_bytes(self) -> [u8; Self::LEN] {
        self.0
    }
}

impl fmt::Display for KeyFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for KeyFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyFingerprint({self})")
    }
}

/// A key that encrypts records. Its `Debug` output omits the secret.
pub struct RecordKey {
    fingerprint: KeyFingerprint,
    secret: [u8; 32],
}

impl RecordKey {
    /// `secret` must come from a cryptographically secure random source.
    pub fn new(secret: [u8; 32]) -> Self {
        let mut context = digest::Context::new(&digest::SHA256);
        context.update(b"anabranch record key fingerprint v1");
        context.update(&secret);
        let hash = context.finish();
        let half = hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes");
        Self {
            fingerprint: KeyFingerprint(*half),
            secret,
        }
    }

    pub fn fingerprint(&self) -> KeyFingerprint {
        self.fingerprint
    }

    /// Derives the key of the entry with `salt`.
    fn entry_key(&self, salt: &[u8; SALT_LEN]) -> LessSafeKey {
        let derived = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(&self.secret);
        let material = derived
            .expand(&[b"anabranch records v1"], &AES_256_GCM)
            .expect("32 bytes are not too many");
        LessSafeKey::new(UnboundKey::from(material))
    }

    /// Encrypts `records` in place and returns the authentication tag.
    pub(super) fn encrypt(&self, salt: &[u8; SALT_LEN], aad: &[u8], records: &mut [u8]) -> Tag {
        self.entry_key(salt)
            .seal_in_place_separate_tag(zero_nonce(), Aad::from(aad), records)
            .expect("a payload is far below the 64 GiB of AES-GCM")
    }

    /// Decrypts `records ‖ tag` in place. Returns the length of the records, or `None` if authentication fails.
    pub(super) fn open(
        &self,
        salt: &[u8; SALT_LEN],
        aad: &[u8],
        encrypted: &mut [u8],
    ) -> Option<usize> {
        let opened = self
            .entry_key(salt)
            .open_in_place(zero_nonce(), Aad::from(aad), encrypted);
        opened.ok().map(|records| records.len())
    }
}

/// Values that are made from records, and stored outside of their shard.
impl RecordKey {
    /// Returns `fingerprint ‖ salt ‖ encrypted content ‖ tag`. `name` is authenticated, so the value cannot be moved.
    pub fn seal(&self, name: &str, content: &[u8]) -> Vec<u8> {
        let salt = random_salt();
        let mut sealed = [&self.fingerprint.0[..], &salt[..], content].concat();
        let encrypted = &mut sealed[KeyFingerprint::LEN + SALT_LEN..];
        let tag = self.encrypt(&salt, name.as_bytes(), encrypted);
        sealed.extend_from_slice(tag.as_ref());
        sealed
    }

    /// Whether `sealed` names this key.
    pub fn has_sealed(&self, sealed: &[u8]) -> bool {
        sealed.starts_with(&self.fingerprint.0)
    }
}

/// Why the result of [`RecordKey::seal`] cannot be decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnsealError {
    #[error("the key file lacks the encryption key with the fingerprint {0}: add it to `retired`")]
    MissingKey(KeyFingerprint),
    #[error("its encrypted content is damaged")]
    Damaged,
}

impl fmt::Debug for RecordKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordKey")
            .field("fingerprint", &self.fingerprint)
            .finish_non_exhaustive()
    }
}

/// The nonce of every entry. Safe because each derived key encrypts only one entry.
fn zero_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

pub(super) fn random_salt() -> [u8; SALT_LEN] {
    let mut salt = [0; SALT_LEN];
    SystemRandom::new()
        .fill(&mut salt)
        .expect("the kernel's random source does not fail once it is seeded");
    salt
}

/// Authenticated data of an entry's records.
pub(super) fn associated_data(
    shard: ShardUid,
    first_ordinal: u64,
    time_ms: u64,
    record_count: u32,
) -> [u8; AAD_LEN] {
    let mut data = [0; AAD_LEN];
    data[..16].copy_from_slice(&shard.to_bytes());
    data[16..24].copy_from_slice(&first_ordinal.to_be_bytes());
    data[24..32].copy_from_slice(&time_ms.to_be_bytes());
    data[32..].copy_from_slice(&record_count.to_be_bytes());
    data
}

/// The available keys, including old ones: stored records keep the key they were encrypted with.
#[derive(Clone, Debug, Default)]
pub struct KeyRing {
    keys: HashMap<KeyFingerprint, Arc<RecordKey>>,
}

impl KeyRing {
    /// A key ring without keys, which can read only unencrypted records.
    pub fn new() -> Self {
        Self::default()
    }

    pub fn add(&mut self, key: Arc<RecordKey>) {
        self.keys.insert(key.fingerprint(), key);
    }

    pub fn get(&self, fingerprint: KeyFingerprint) -> Option<&Arc<RecordKey>> {
        self.keys.get(&fingerprint)
    }

    /// Decrypts the result of [`RecordKey::seal`].
    pub fn unseal(&self, name: &str, sealed: &[u8]) -> Result<Vec<u8>, UnsealError> {
        let (fingerprint, rest) = sealed.split_first_chunk().ok_or(UnsealError::Damaged)?;
        let (salt, encrypted) = rest.split_first_chunk().ok_or(UnsealError::Damaged)?;
        let fingerprint = KeyFingerprint(*fingerprint);
        let key = self
            .get(fingerprint)
            .ok_or(UnsealError::MissingKey(fingerprint))?;
        let mut content = encrypted.to_vec();
        let length = key.open(salt, name.as_bytes(), &mut content);
        content.truncate(length.ok_or(UnsealError::Damaged)?);
        Ok(content)
    }
}
