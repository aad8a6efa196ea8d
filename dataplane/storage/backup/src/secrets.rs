//! The secrets of an installation, and their encryption with a recovery key: AES-256-GCM with a random nonce.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use anabranch_domain::StreamName;
use base64_simd::STANDARD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::BackupError;

const PURPOSE: &[u8] = b"anabranch backup secrets v1";

/// What a backup stores only in encrypted form. The `Debug` output omits the content.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Secrets {
    /// The text of the file with the keys for encryption at rest.
    pub key_file: Option<String>,
    /// The text of the file with the access keys.
    pub credentials: Option<String>,
    /// The entries of each Secret that pipes use, by its name.
    pub of_pipes: BTreeMap<String, BTreeMap<String, String>>,
    /// Whole Kubernetes Secrets.
    pub of_cluster: Vec<Value>,
    /// The manifests with credentials. A round adds them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub manifests: Vec<Value>,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets").finish_non_exhaustive()
    }
}

/// The warning for a point without secrets. Returns `None` if nothing shows that secrets are wanted.
pub(crate) fn unsaved_secrets(had_secrets: bool, encrypted: Option<&StreamName>) -> Option<String> {
    if had_secrets {
        let text = "there is no recovery key any more, so new restore points lack the encryption keys, access keys and Secrets";
        return Some(text.to_owned());
    }
    encrypted.map(|stream| {
        format!("there is no recovery key, so new restore points lack the encryption keys of the stream {stream}")
    })
}

/// The key that encrypts the [`Secrets`] in the bucket. The `Debug` output omits it.
#[derive(Clone, PartialEq, Eq)]
pub struct RecoveryKey([u8; 32]);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a recovery key must be 32 bytes in base64: `head -c 32 /dev/urandom | base64` makes one")]
pub struct InvalidRecoveryKey;

impl FromStr for RecoveryKey {
    type Err = InvalidRecoveryKey;

    fn from_str(text: &str) -> Result<Self, InvalidRecoveryKey> {
        let bytes = STANDARD.decode_to_vec(text.trim());
        let key = bytes.ok().and_then(|bytes| bytes.try_into().ok());
        key.map(Self).ok_or(InvalidRecoveryKey)
    }
}

impl fmt::Debug for RecoveryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecoveryKey").finish_non_exhaustive()
    }
}

impl RecoveryKey {
    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.0).expect("32 bytes"))
    }

    /// Returns `nonce ‖ encrypted JSON ‖ tag`, in base64.
    pub(crate) fn encrypt(&self, secrets: &Secrets) -> String {
        let mut nonce = [0; NONCE_LEN];
        SystemRandom::new()
            .fill(&mut nonce)
            .expect("the system has random numbers");
        let mut bytes = serde_json::to_vec(secrets).expect("only text keys");
        let unique = Nonce::assume_unique_for_key(nonce);
        self.cipher()
            .seal_in_place_append_tag(unique, Aad::from(PURPOSE), &mut bytes)
            .expect("far below the 64 GiB of AES-GCM");
        STANDARD.encode_to_string([&nonce[..], &bytes].concat())
    }

    pub(crate) fn decrypt(&self, text: &str) -> Result<Secrets, BackupError> {
        let open = || {
            let mut bytes = STANDARD.decode_to_vec(text).ok()?;
            let (nonce, rest) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let json = self.cipher().open_in_place(nonce, Aad::from(PURPOSE), rest);
            serde_json::from_slice(json.ok()?).ok()
        };
        open().ok_or(BackupError::WrongRecoveryKey)
    }
}
