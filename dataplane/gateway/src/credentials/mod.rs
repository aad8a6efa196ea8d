//! Access keys with their secrets, users and permissions.
//!
//! Reads them from the credentials file (`--credentials`) or from Kubernetes Secrets. Invariants: no log line or error
//! contains a secret. A file with one invalid entry is refused completely, with the position of the error and how to
//! correct it.

mod document;

#[cfg(test)]
mod credentials_test;

use std::collections::HashMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anabranch_domain::AccountId;
use anabranch_domain::access::{Caller, InvalidUserArn, Permissions};
use anabranch_net::{Source, WatchedFile};
use anabranch_user_files::{Yaml, read_text};
use anabranch_wire::sigv4::SecretKey;
use arc_swap::ArcSwap;
use tracing::{info, warn};

use crate::credentials::document::KeyDocument;

/// The maximum size of a credentials file. An access key needs a few hundred bytes.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// An example entry for error messages.
const EXAMPLE: &str = "\
- accessKeyId: AKIDEXAMPLE
  secretAccessKey: at least eight characters";

/// Why a credentials file was refused.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    #[error("read the credentials file {}: {reason}", path.display())]
    Io { path: PathBuf, reason: io::Error },
    /// The file is not valid YAML, or has invalid fields.
    #[error("{}: {text}", path.display())]
    Form {
        path: PathBuf,
        /// The error with its position, without secrets.
        text: String,
    },
    #[error("{} contains no access keys; add at least one:\n{EXAMPLE}", path.display())]
    Empty { path: PathBuf },
    #[error("{}: duplicate access key '{id}' (keys {first} and {second})", path.display())]
    Duplicate {
        path: PathBuf,
        id: String,
        /// Positions of the two keys in the file, from 1.
        first: usize,
        second: usize,
    },
    /// The user name of a key is invalid.
    #[error("{}: key {number} ('{id}'): {reason}; set userName", path.display())]
    UserName {
        path: PathBuf,
        /// Position of the key in the file, from 1.
        number: usize,
        id: String,
        reason: InvalidUserArn,
    },
}

pub struct AccessKey {
    pub secret: SecretKey,
    pub caller: Caller,
}

/// A set of access keys.
pub struct AccessKeys {
    by_id: HashMap<String, AccessKey>,
}

impl AccessKeys {
    pub fn get(&self, access_key_id: &str) -> Option<&AccessKey> {
        self.by_id.get(access_key_id)
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }
}

impl fmt::Debug for AccessKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_id.keys()).finish()
    }
}

/// The access keys from labelled Kubernetes Secrets. Empty until [`SharedKeys::replace`] is called.
#[derive(Debug)]
pub struct SharedKeys {
    account: AccountId,
    current: ArcSwap<AccessKeys>,
}

impl SharedKeys {
    /// `account` is the account of keys without an `accountId`.
    pub fn new(account: AccountId) -> Self {
        Self {
            account,
            current: ArcSwap::from_pointee(AccessKeys {
                by_id: HashMap::new(),
            }),
        }
    }

    /// Replaces all keys. Each item has the name of its Secret and its fields. Invalid keys are skipped with a warning,
    /// so that the other keys still work.
    pub fn replace(&self, keys: impl IntoIterator<Item = (String, serde_json::Value)>) {
        let mut by_id = HashMap::new();
        for (secret, mut fields) in keys {
            // Fields of a Secret are strings, so `allow` contains YAML.
            if let Some(text) = fields.get("allow").and_then(serde_json::Value::as_str) {
                match Yaml::parse::<serde_json::Value>(text) {
                    Ok(rules) => fields["allow"] = rules,
                    Err(failure) => {
                        warn!(secret, %failure, "access key skipped: allow is not valid YAML");
                        continue;
                    }
                }
            }
            let document: KeyDocument = match serde_json::from_value(fields) {
                Ok(document) => document,
                Err(failure) => {
                    warn!(secret, %failure, "access key skipped");
                    continue;
                }
            };
            let id = document.access_key_id.clone();
            match access_key(document, self.account) {
                Ok(key) => {
                    if by_id.insert(id.clone(), key).is_some() {
                        warn!(secret, id, "duplicate access key: using the last one");
                    }
                }
                Err(failure) => warn!(secret, %failure, "access key skipped"),
            }
        }
        info!(keys = by_id.len(), "access keys loaded");
        self.current.store(Arc::new(AccessKeys { by_id }));
    }
}

/// The source of the access keys.
#[derive(Clone)]
pub enum KeySource {
    /// A credentials file, reloaded when it changes.
    File(Arc<WatchedFile<CredentialsFile>>),
    /// Kubernetes Secrets.
    Shared(Arc<SharedKeys>),
}

impl KeySource {
    pub fn current(&self) -> Arc<AccessKeys> {
        match self {
            Self::File(file) => file.current(),
            Self::Shared(shared) => shared.current.load_full(),
        }
    }
}

fn access_key(document: KeyDocument, account: AccountId) -> Result<AccessKey, InvalidUserArn> {
    let account = document.account_id.unwrap_or(account);
    let name = document
        .user_name
        .as_deref()
        .unwrap_or(&document.access_key_id);
    let permissions = document
        .allow
        .map_or_else(Permissions::everything, Permissions::from_rules);
    Ok(AccessKey {
        secret: SecretKey::new(&document.secret_access_key),
        caller: Caller::user(account, name, permissions)?,
    })
}

/// A credentials file.
#[derive(Debug)]
pub struct CredentialsFile {
    path: PathBuf,
    /// The account of keys without an `accountId`.
    account: AccountId,
}

impl CredentialsFile {
    /// `account` is the account of keys without an `accountId`.
    pub fn new(path: impl Into<PathBuf>, account: AccountId) -> Self {
        Self {
            path: path.into(),
            account,
        }
    }

    fn read(&self) -> Result<String, CredentialsError> {
        read_text(&self.path, FILE_BYTES_MAX).map_err(|reason| CredentialsError::Io {
            path: self.path.clone(),
            reason,
        })
    }

    fn parse(&self, text: &str) -> Result<AccessKeys, CredentialsError> {
        let path = || self.path.clone();
        let documents: Option<Vec<KeyDocument>> =
            Yaml::parse(text).map_err(|error| CredentialsError::Form {
                path: path(),
                text: error.redacted().to_string(),
            })?;
        let documents = documents.filter(|documents| !documents.is_empty());
        let documents = documents.ok_or_else(|| CredentialsError::Empty { path: path() })?;

        let mut numbers: HashMap<String, usize> = HashMap::new();
        let mut by_id = HashMap::new();
        for (number, document) in (1..).zip(documents) {
            let id = document.access_key_id.clone();
            if let Some(first) = numbers.insert(id.clone(), number) {
                return Err(CredentialsError::Duplicate {
                    path: path(),
                    id,
                    first,
                    second: number,
                });
            }
            let key = access_key(document, self.account).map_err(|reason| {
                CredentialsError::UserName {
                    path: path(),
                    number,
                    id: id.clone(),
                    reason,
                }
            })?;
            by_id.insert(id, key);
        }
        Ok(AccessKeys { by_id })
    }
}

impl Source for CredentialsFile {
    type Value = AccessKeys;
    type Error = CredentialsError;

    fn files(&self) -> Vec<&Path> {
        vec![&self.path]
    }

    fn load(&self) -> Result<AccessKeys, CredentialsError> {
        self.parse(&self.read()?)
    }
}
