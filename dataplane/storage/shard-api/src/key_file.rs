//! Encryption keys for records at rest, from a local file that replaces AWS KMS.
//!
//! Maps the key id of a stream's encryption to a key, and keeps all keys, including retired ones, for decryption. If
//! the user provides no file, one is created in the data directory at the first start. That key protects copies that
//! lack the file, such as a backup of the records or a volume snapshot. It does not protect against access to the whole
//! directory.
//!
//! Invariant: key material is never printed.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anabranch_domain::names::KeyId;
use anabranch_process::Entropy;
use anabranch_store::entry::{KeyFingerprint, KeyRing, RecordKey};
use anabranch_user_files::{Yaml, YamlError, read_text};
use arc_swap::ArcSwap;
use base64_simd::STANDARD;
use serde::Deserialize;

/// Longer files are not key files.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// AES-256.
const KEY_BYTES: usize = 32;

/// The keys in use. [`KeyRotation`](crate::KeyRotation) replaces them when the file changes.
#[derive(Debug)]
pub struct KeyFile {
    pub(crate) path: Option<PathBuf>,
    pub(crate) current: ArcSwap<Keys>,
    refusal: Option<&'static str>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Keys {
    pub(crate) default: Option<Arc<RecordKey>>,
    pub(crate) by_id: BTreeMap<String, Arc<RecordKey>>,
    /// Also the retired ones.
    pub(crate) all: Vec<Arc<RecordKey>>,
    pub(crate) text: FileText,
}

/// The text that the keys were read from. Its `Debug` output omits it.
#[derive(Clone, Default)]
pub(crate) struct FileText(Arc<str>);

impl fmt::Debug for FileText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FileText")
    }
}

#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    #[error("{action} the encryption keys in {}", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error(
        "{}: {reason}; write `default: BASE64`, `keys: {{KEY_ID: BASE64}}` or `retired: [BASE64]`",
        path.display()
    )]
    Form { path: PathBuf, reason: YamlError },
    #[error(
        "{}: {which} is not 32 bytes in base64; `head -c 32 /dev/urandom | base64` makes a key",
        path.display()
    )]
    Key {
        path: PathBuf,
        /// The invalid entry.
        which: String,
    },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Contents {
    /// Used for key ids that `keys` does not list. Without a default, encryption with those ids is refused.
    default: Option<String>,
    /// Maps a key id, key ARN or alias, as passed to `StartStreamEncryption`, to a key.
    #[serde(default)]
    keys: BTreeMap<String, String>,
    /// Keys that only decrypt existing records.
    #[serde(default)]
    retired: Vec<String>,
}

impl KeyFile {
    /// Without keys, every `StartStreamEncryption` is refused.
    pub fn none() -> Self {
        Self {
            path: None,
            current: ArcSwap::default(),
            refusal: None,
        }
    }

    pub fn read(path: &Path) -> Result<Self, KeyFileError> {
        Ok(Self {
            path: Some(path.to_owned()),
            current: ArcSwap::from_pointee(Keys::read(path)?),
            refusal: None,
        })
    }

    /// The keys in `text`, which no rotation follows. Errors name `path`.
    pub fn parse(text: &str, path: &Path) -> Result<Self, KeyFileError> {
        Ok(Self {
            path: None,
            current: ArcSwap::from_pointee(Keys::parse(text, path)?),
            refusal: None,
        })
    }

    /// Reads the keys in `path`. If the file does not exist, creates it with a new default key.
    pub fn read_or_create(path: &Path, entropy: &dyn Entropy) -> Result<Self, KeyFileError> {
        match create(path, entropy) {
            Ok(()) => {
                tracing::info!(path = %path.display(), "created a key for encryption at rest");
            }
            Err(source) if source.kind() == io::ErrorKind::AlreadyExists => {}
            Err(source) => {
                return Err(KeyFileError::Io {
                    action: "create",
                    path: path.to_owned(),
                    source,
                });
            }
        }
        Self::read(path)
    }

    /// The same keys, with which no stream may start its encryption. `reason` is a clause about the records that they would encrypt.
    #[must_use]
    pub fn refusing(mut self, reason: &'static str) -> Self {
        self.refusal = Some(reason);
        self
    }

    /// Why no stream may start its encryption.
    pub const fn refusal(&self) -> Option<&'static str> {
        self.refusal
    }

    /// The key that encrypts new records of a stream with key id `id`. `None` if no key matches.
    pub fn encryption_key(&self, id: &KeyId) -> Option<Arc<RecordKey>> {
        self.current.load().encryption_key(id.as_str()).cloned()
    }

    /// A key for content whose own key id is no longer known. A retired one only if there is no other.
    pub fn any_key(&self) -> Option<Arc<RecordKey>> {
        let keys = self.current.load();
        let mut candidates = keys
            .default
            .iter()
            .chain(keys.by_id.values())
            .chain(&keys.all);
        candidates.next().cloned()
    }

    /// The key ids that have a key. `None` if all have, because there is a default.
    pub fn ids(&self) -> Option<Vec<String>> {
        let keys = self.current.load();
        keys.default
            .is_none()
            .then(|| keys.by_id.keys().cloned().collect())
    }

    /// Of all keys, also the retired ones.
    pub fn fingerprints(&self) -> Vec<String> {
        let keys = self.current.load();
        keys.fingerprints().map(|it| it.to_string()).collect()
    }

    /// The keys of this moment, which no rotation follows.
    #[must_use]
    pub fn snapshot(&self) -> Self {
        Self {
            path: None,
            current: ArcSwap::new(self.current.load_full()),
            refusal: self.refusal,
        }
    }

    /// The text of the file with the keys in use, whatever the file has now.
    pub fn text(&self) -> String {
        self.current.load().text.0.to_string()
    }

    /// All keys, for decryption.
    pub fn ring(&self) -> KeyRing {
        self.current.load().ring()
    }
}

impl Keys {
    pub(crate) fn read(path: &Path) -> Result<Self, KeyFileError> {
        let text = read_text(path, FILE_BYTES_MAX).map_err(|source| KeyFileError::Io {
            action: "read",
            path: path.to_owned(),
            source,
        })?;
        Self::parse(&text, path)
    }

    fn parse(text: &str, path: &Path) -> Result<Self, KeyFileError> {
        let contents: Contents = Yaml::parse(text).map_err(|error| KeyFileError::Form {
            path: path.to_owned(),
            reason: error.redacted(),
        })?;
        Ok(Self {
            text: FileText(text.into()),
            ..Self::from_contents(&contents, path)?
        })
    }

    fn from_contents(contents: &Contents, path: &Path) -> Result<Self, KeyFileError> {
        let parse = |which: String, text: &str| match decode_key(text) {
            Some(key) => Ok(Arc::new(key)),
            None => Err(KeyFileError::Key {
                path: path.to_owned(),
                which,
            }),
        };
        let mut all = Vec::new();
        let default = contents
            .default
            .as_ref()
            .map(|text| parse("`default`".to_owned(), text))
            .transpose()?;
        let mut by_id = BTreeMap::new();
        for (id, text) in &contents.keys {
            by_id.insert(id.clone(), parse(format!("the key `{id}`"), text)?);
        }
        for (place, text) in contents.retired.iter().enumerate() {
            all.push(parse(format!("retired key {}", place + 1), text)?);
        }
        all.extend(by_id.values().chain(&default).cloned());
        Ok(Self {
            default,
            by_id,
            all,
            text: FileText::default(),
        })
    }

    pub(crate) fn encryption_key(&self, id: &str) -> Option<&Arc<RecordKey>> {
        self.by_id.get(id).or(self.default.as_ref())
    }

    pub(crate) fn fingerprints(&self) -> impl Iterator<Item = KeyFingerprint> {
        self.all.iter().map(|key| key.fingerprint())
    }

    pub(crate) fn ring(&self) -> KeyRing {
        let mut ring = KeyRing::new();
        for key in &self.all {
            ring.add(Arc::clone(key));
        }
        ring
    }
}

fn decode_key(text: &str) -> Option<RecordKey> {
    let bytes = STANDARD.decode_to_vec(text.trim()).ok()?;
    Some(RecordKey::new(<[u8; KEY_BYTES]>::try_from(bytes).ok()?))
}

/// Creates the file with owner-only permissions. It is synced before a record is encrypted with its key.
fn create(path: &Path, entropy: &dyn Entropy) -> io::Result<()> {
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    let mut key = [0; KEY_BYTES];
    entropy.fill(&mut key);
    let text = format!(
        "# Encryption at rest. Records cannot be read without their key: back up this file separately from the data.\n\
         # `default` serves every KeyId that `keys` does not list. To rotate, move the old key to `retired`.\n\
         default: {}\n",
        STANDARD.encode_to_string(key)
    );
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use anabranch_process::SystemEntropy;

    use super::*;

    fn read(text: &str) -> Result<KeyFile, KeyFileError> {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, text).expect("written");
        KeyFile::read(file.path())
    }

    fn id(text: &str) -> KeyId {
        text.parse().expect("a key id")
    }

    const A: &str = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";
    const B: &str = "AQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";

    #[test]
    fn a_listed_key_wins_over_the_default() {
        let keys = read(&format!("default: {A}\nkeys: {{alias/b: {B}}}")).expect("valid");
        let named = keys.encryption_key(&id("alias/b")).expect("listed");
        let other = keys.encryption_key(&id("alias/other")).expect("default");
        assert_ne!(named.fingerprint(), other.fingerprint());
    }

    #[test]
    fn without_a_default_an_unknown_key_id_is_refused() {
        let keys = read(&format!("keys: {{alias/b: {B}}}")).expect("valid");
        assert!(keys.encryption_key(&id("alias/other")).is_none());
        assert!(keys.any_key().is_some());
    }

    #[test]
    fn a_retired_key_only_decrypts() {
        let keys = read(&format!("default: {A}\nretired: [{B}]")).expect("valid");
        let retired = decode_key(B).expect("32 bytes").fingerprint();
        assert!(keys.ring().get(retired).is_some());
    }

    #[test]
    fn a_byte_order_mark_is_no_part_of_the_first_name() {
        let keys = read(&format!("\u{feff}default: {A}\r\nretired: [{B}]")).expect("valid");
        assert!(keys.encryption_key(&id("alias/other")).is_some());
    }

    #[test]
    fn an_error_shows_no_key() {
        for text in [
            B.to_owned(),
            format!("default:{B}"),
            format!("retired: {B}"),
        ] {
            let error = read(&text).expect_err("no key file").to_string();
            assert!(!error.contains(B), "{error}");
        }
    }

    #[test]
    fn the_error_names_an_invalid_key() {
        let refused = read("keys: {alias/b: AAAA}").expect_err("short");
        assert!(
            refused.to_string().contains("the key `alias/b`"),
            "{refused}"
        );
    }

    #[test]
    fn a_key_file_is_created_once_with_owner_only_permissions() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("keys.yaml");
        let entropy = SystemEntropy::new();
        let created = KeyFile::read_or_create(&path, &entropy).expect("made");
        let again = KeyFile::read_or_create(&path, &entropy).expect("read");
        let fingerprint =
            |keys: &KeyFile| keys.encryption_key(&id("x")).map(|key| key.fingerprint());
        assert_eq!(fingerprint(&created), fingerprint(&again));
        let mode_bits = path.metadata().expect("there").permissions().mode();
        assert_eq!(mode_bits & 0o777, 0o600);
    }
}
