//! Access keys with their secrets, users and permissions, and roles.
//!
//! Reads them from the credentials file (`--credentials`) or from Kubernetes Secrets. Invariants: no log line or error
//! contains a secret. A file with one invalid entry is refused completely, with the position of the error and how to
//! correct it.

mod document;
mod issuer_keys;
mod role;
mod web_identity;

#[cfg(test)]
mod credentials_test;

use std::collections::HashMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anabranch_access::{Caller, InvalidUserArn, Permissions, without_partition};
use anabranch_domain::AccountId;
use anabranch_net::{Source, WatchedFile};
use anabranch_user_files::{Yaml, read_text};
use anabranch_wire::sigv4::SecretKey;
use arc_swap::ArcSwap;
pub use issuer_keys::{IssuerKeys, IssuerKeysFile};
use serde_json::Value;
use tracing::{info, warn};
pub use web_identity::WebIdentity;
pub(crate) use web_identity::{Session, TemporaryKey};

use crate::credentials::document::{Entry, KeyDocument, RoleDocument};
use crate::credentials::role::Role;
use crate::unknown_actions::is_unknown;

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
    /// The file has the settings of an AWS client.
    #[error("{} has the format of AWS's clients, but a server needs a YAML list of its access keys:\n{EXAMPLE}", path.display())]
    OfClient { path: PathBuf },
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
    #[error("{}: entry {number}: {reason}", path.display())]
    Role {
        path: PathBuf,
        /// Position of the role in the file, from 1.
        number: usize,
        reason: InvalidRole,
    },
}

/// Why a role was refused.
#[derive(Debug, thiserror::Error)]
pub enum InvalidRole {
    #[error("roleName must be 1 to 64 letters, digits or any of + = , . @ _ -")]
    Name,
    #[error("duplicate role {0}")]
    Duplicate(String),
}

/// The secret of an access key, and the user that it identifies.
pub struct AccessKey {
    pub secret: SecretKey,
    pub caller: Caller,
}

/// A set of access keys and roles.
#[derive(Default)]
pub struct AccessKeys {
    by_id: HashMap<String, AccessKey>,
    /// By their ARN without `arn:PARTITION:`.
    roles: HashMap<String, Role>,
}

impl AccessKeys {
    fn role(&self, arn: &str) -> Option<&Role> {
        self.roles.get(without_partition(arn)?)
    }

    fn add_role(&mut self, document: RoleDocument, account: AccountId) -> Result<(), InvalidRole> {
        let account = document.account_id.unwrap_or(account);
        let permissions = Permissions::from_rules(document.allow);
        let caller =
            Caller::role(account, &document.name, permissions).map_err(|_| InvalidRole::Name)?;
        let arn = without_partition(caller.user_arn().as_str())
            .unwrap_or_default()
            .to_owned();
        if self.roles.contains_key(&arn) {
            return Err(InvalidRole::Duplicate(document.name));
        }
        let service_accounts = document.service_accounts;
        self.roles.insert(
            arn,
            Role {
                service_accounts,
                caller,
            },
        );
        Ok(())
    }

    /// Warns of each rule that names an unknown action.
    fn warn_of_unknown_actions(&self) {
        let users = self.by_id.values().map(|key| &key.caller);
        for caller in users.chain(self.roles.values().map(|role| &role.caller)) {
            let user = caller.user_arn();
            for action in caller.actions().filter(|action| is_unknown(action)) {
                warn!(%user, %action, "action matches no operation, check its spelling");
            }
        }
    }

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
            current: ArcSwap::default(),
        }
    }

    /// Replaces all keys. Each item has the name of its Secret and its fields. Invalid keys are skipped with a warning,
    /// so that the other keys still work.
    pub fn replace(&self, keys: impl IntoIterator<Item = (String, Value)>) {
        let mut all = AccessKeys::default();
        for (secret, fields) in keys {
            match entry_of_secret(fields) {
                Ok(Entry::Key(document)) => {
                    let id = document.access_key_id.clone();
                    match access_key(document, self.account) {
                        Ok(key) => {
                            if all.by_id.insert(id.clone(), key).is_some() {
                                warn!(secret, id, "duplicate access key: using the last one");
                            }
                        }
                        Err(failure) => warn!(secret, %failure, "access key skipped"),
                    }
                }
                Ok(Entry::Role(role)) => {
                    if let Err(failure) = all.add_role(role, self.account) {
                        warn!(secret, %failure, "role skipped");
                    }
                }
                Err(failure) => warn!(secret, %failure, "access key or role skipped"),
            }
        }
        info!(
            keys = all.len(),
            roles = all.roles.len(),
            "access keys loaded"
        );
        all.warn_of_unknown_actions();
        self.current.store(Arc::new(all));
    }
}

/// The fields of a Secret are strings, so lists are YAML. One service account needs no list.
fn entry_of_secret(mut fields: Value) -> Result<Entry, serde_json::Error> {
    for name in ["allow", "serviceAccounts"] {
        if let Some(text) = fields.get(name).and_then(Value::as_str) {
            let invalid =
                |failure| serde::de::Error::custom(format!("{name} is not valid YAML: {failure}"));
            let parsed: Result<Value, serde_json::Error> = Yaml::parse(text).map_err(invalid);
            fields[name] = match parsed? {
                one @ Value::String(_) if name == "serviceAccounts" => Value::Array(vec![one]),
                other => other,
            };
        }
    }
    serde_json::from_value(fields)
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

/// Whether `text` sets an access key as `~/.aws/credentials` or a file of environment variables does.
fn is_of_client(text: &str) -> bool {
    let mut settings = text.lines().filter_map(|line| line.split_once('='));
    settings.any(|(name, _)| {
        let variable = name.trim().trim_start_matches("export ");
        variable.eq_ignore_ascii_case("aws_access_key_id")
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

    /// Fails if a server would refuse the file. Unlike a load, it logs no warnings.
    pub fn check(&self) -> Result<(), CredentialsError> {
        self.valid_text().map(drop)
    }

    /// The text of the file, if it passes [`Self::check`].
    pub fn valid_text(&self) -> Result<String, CredentialsError> {
        let text = self.read()?;
        self.parse(&text)?;
        Ok(text)
    }

    fn read(&self) -> Result<String, CredentialsError> {
        read_text(&self.path, FILE_BYTES_MAX).map_err(|reason| CredentialsError::Io {
            path: self.path.clone(),
            reason,
        })
    }

    fn parse(&self, text: &str) -> Result<AccessKeys, CredentialsError> {
        let path = || self.path.clone();
        let parsed: Option<Vec<Entry>> = Yaml::parse(text).map_err(|error| {
            if is_of_client(text) {
                return CredentialsError::OfClient { path: path() };
            }
            CredentialsError::Form {
                path: path(),
                text: error.redacted().to_string(),
            }
        })?;
        let documents = parsed
            .filter(|documents| !documents.is_empty())
            .ok_or_else(|| CredentialsError::Empty { path: path() })?;

        let mut numbers: HashMap<String, usize> = HashMap::new();
        let mut all = AccessKeys::default();
        for (number, entry) in (1..).zip(documents) {
            let document = match entry {
                Entry::Key(document) => document,
                Entry::Role(role) => {
                    let added = all.add_role(role, self.account);
                    added.map_err(|reason| CredentialsError::Role {
                        path: path(),
                        number,
                        reason,
                    })?;
                    continue;
                }
            };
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
            all.by_id.insert(id, key);
        }
        Ok(all)
    }
}

impl Source for CredentialsFile {
    type Value = AccessKeys;
    type Error = CredentialsError;

    fn files(&self) -> Vec<&Path> {
        vec![&self.path]
    }

    fn load(&self) -> Result<AccessKeys, CredentialsError> {
        let keys = self.parse(&self.read()?)?;
        keys.warn_of_unknown_actions();
        Ok(keys)
    }
}
