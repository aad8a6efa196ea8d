//! Derives and caches signing keys. A signing key belongs to one access key, day, region and service. Deriving it takes
//! four HMACs, and it stays valid for the whole day.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::RwLock;
use ring::hmac::{self, HMAC_SHA256, Key};

use super::SecretKey;
use super::credential::Credential;

/// Derives the signing key of a credential.
pub(super) fn derive(secret: &SecretKey, credential: &Credential<'_>) -> Key {
    let seed = [b"AWS4", secret.as_bytes()].concat();
    [
        credential.day,
        credential.region,
        credential.service,
        credential.terminator,
    ]
    .into_iter()
    .fold(Key::new(HMAC_SHA256, &seed), |key, word| {
        Key::new(HMAC_SHA256, hmac::sign(&key, word.as_bytes()).as_ref())
    })
}

/// A bounded cache of signing keys. The verifier requests only keys of existing access keys for the current day, so a
/// hostile client cannot fill it. The bound holds in any case.
#[derive(Debug)]
pub struct SigningKeyCache {
    entries_max: usize,
    by_credential: RwLock<HashMap<Box<str>, Entry>>,
}

#[derive(Debug)]
struct Entry {
    /// The secret that the key was derived from. If the credentials file was reloaded with another secret for the same
    /// access key, the entry is invalid.
    secret: SecretKey,
    key: Arc<Key>,
}

impl SigningKeyCache {
    pub fn new(entries_max: usize) -> Self {
        Self {
            entries_max,
            by_credential: RwLock::default(),
        }
    }

    /// The signing key of a credential, from the cache if possible.
    pub(super) fn get(&self, secret: &SecretKey, credential: &Credential<'_>) -> Arc<Key> {
        self.cached(secret, credential)
            .unwrap_or_else(|| self.derive_and_insert(secret, credential))
    }

    fn cached(&self, secret: &SecretKey, credential: &Credential<'_>) -> Option<Arc<Key>> {
        let entries = self.by_credential.read();
        let entry = entries
            .get(credential.text)
            .filter(|entry| entry.secret.is_same_as(secret))?;
        Some(Arc::clone(&entry.key))
    }

    fn derive_and_insert(&self, secret: &SecretKey, credential: &Credential<'_>) -> Arc<Key> {
        let key = Arc::new(derive(secret, credential));
        let mut entries = self.by_credential.write();
        if entries.len() >= self.entries_max {
            // Clears the whole cache. Keys that are still in use are derived again within microseconds.
            entries.clear();
        }
        entries.insert(
            credential.text.into(),
            Entry {
                secret: secret.clone(),
                key: Arc::clone(&key),
            },
        );
        key
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.by_credential.read().len()
    }
}
