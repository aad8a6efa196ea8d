//! Provides the public keys that verify the service account tokens of a Kubernetes cluster.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anabranch_net::{Source, WatchedFile};
use anabranch_user_files::read_text;
use anabranch_wire::sts::{InvalidKeySet, KeySet};
use tokio::sync::watch;

/// A key needs less than 2 KiB.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A source of the public keys that verify service account tokens.
pub enum IssuerKeys {
    /// No token is accepted.
    None,
    File(Arc<WatchedFile<IssuerKeysFile>>),
    /// From the Kubernetes API. `None` until it has responded.
    Fetched(watch::Receiver<Option<Arc<KeySet>>>),
}

/// A file with a JSON Web Key Set.
pub struct IssuerKeysFile(pub PathBuf);

#[derive(Debug, thiserror::Error)]
pub enum IssuerKeysError {
    #[error("read the web identity keys {}: {reason}", path.display())]
    Io { path: PathBuf, reason: io::Error },
    #[error("{}: {reason}; `kubectl get --raw /openid/v1/jwks` prints the keys of a cluster", path.display())]
    Form {
        path: PathBuf,
        reason: InvalidKeySet,
    },
}

impl Source for IssuerKeysFile {
    type Value = KeySet;
    type Error = IssuerKeysError;

    fn files(&self) -> Vec<&Path> {
        vec![&self.0]
    }

    fn load(&self) -> Result<KeySet, IssuerKeysError> {
        let path = || self.0.clone();
        let text = read_text(&self.0, FILE_BYTES_MAX).map_err(|reason| IssuerKeysError::Io {
            path: path(),
            reason,
        })?;
        KeySet::parse(&text).map_err(|reason| IssuerKeysError::Form {
            path: path(),
            reason,
        })
    }
}
