//! The pipes of an installation: in the store of a single server, or as `Pipe` objects. It has their manifests, not their
//! positions.
//!
//! A pipe can read files and environment variables where it runs. So the caller of [`LocalPipeCatalog::apply`] has to authorize its
//! author first (ADR 24).

mod backup;
mod channel_store;
mod local;
#[cfg(test)]
mod local_test;
mod objects;
mod stored;

use std::collections::BTreeSet;
use std::sync::Arc;

use anabranch_crds::manifest::InvalidManifest;
use anabranch_crds::{DesiredPipe, Pipe, PipeStatus, Secrets};
use anabranch_store::StoreError;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

pub use channel_store::ChannelStore;
pub use local::{CurrentPipes, ExportedPipes, LocalPipeCatalog};

/// Takes all pipes, and the Secrets that they use.
pub type PipeObserver<'a> = &'a (dyn Fn(Vec<PipeObject>, Secrets) + Send + Sync);

/// Finds the errors in a pipe that only the code that runs pipes knows. The error says what to write instead.
pub type PipeCheck = fn(&DesiredPipe) -> Result<(), InvalidManifest>;

/// The result of a call to a catalog of pipes.
type Answer<'a, T> = BoxFuture<'a, Result<T, PipeCatalogError>>;

/// Pipes that can be listed and watched.
pub trait PipeCatalog: Send + Sync + 'static {
    /// All pipes. Unlike [`Self::follow`], it reflects every change that was complete before the call.
    fn list(&self) -> Answer<'_, Vec<PipeObject>>;

    /// Calls `observer` at once, and when a pipe or Secret may have changed, until the future is dropped.
    fn follow<'a>(&'a self, observer: PipeObserver<'a>) -> BoxFuture<'a, ()>;

    /// The [scope](anabranch_crds::desired_pipe::uid_scope) of all UIDs in this catalog. `None` if its pipes have none.
    fn uid_scope(&self) -> Answer<'_, Option<String>>;
}

/// A catalog after a dry run of [`LocalPipeCatalog::apply`].
#[derive(Debug)]
pub struct Preview {
    pub applied: Vec<Applied>,
    pub pipes: Vec<PipeObject>,
    /// The names of the stored Secrets.
    pub secrets: BTreeSet<String>,
    /// The names of the pipes of `--manifests`.
    pub file_pipes: BTreeSet<String>,
    /// The names of the Secrets of `--manifests`.
    pub file_secrets: BTreeSet<String>,
}

/// A pipe in a catalog.
#[derive(Clone, Debug, PartialEq)]
pub struct PipeObject {
    pub name: String,
    /// Increases with each change of the spec.
    pub generation: Option<i64>,
    /// `None` if this release cannot read it.
    pub manifest: Option<Arc<Pipe>>,
    /// The validated spec. The error tells the author what to write instead.
    pub desired: Result<DesiredPipe, String>,
    /// On a single server it has only `state`, and only if the pipe cannot start.
    pub status: PipeStatus,
}

impl PipeObject {
    pub fn new(manifest: Pipe, uid: Option<String>) -> Self {
        let desired = DesiredPipe::of(&manifest).map_err(|error| error.to_string());
        Self {
            name: manifest.metadata.name.clone().unwrap_or_default(),
            generation: manifest.metadata.generation,
            desired: desired.map(|pipe| DesiredPipe { uid, ..pipe }),
            status: manifest.status.clone().unwrap_or_default(),
            manifest: Some(Arc::new(manifest)),
        }
    }

    pub fn unreadable(name: String, error: &dyn std::fmt::Display) -> Self {
        Self {
            name,
            generation: None,
            manifest: None,
            desired: Err(format!(
                "this release cannot read the pipe, which may be that of a later one: {error}"
            )),
            status: PipeStatus::default(),
        }
    }

    /// The port at which a single server offers the Runtime API to the function of an applied pipe.
    pub fn runtime_api_port(&self) -> Option<u16> {
        objects::port_annotation(self.manifest.as_deref()?)?
            .parse()
            .ok()
    }
}

/// What the author of a pipe has written: name, labels, annotations and spec.
pub fn portable(pipe: &Pipe) -> Pipe {
    let name = pipe.metadata.name.as_deref().unwrap_or_default();
    let mut portable = Pipe::new(name, pipe.spec.clone());
    let metadata = &mut portable.metadata;
    let from = &pipe.metadata;
    metadata.labels.clone_from(&from.labels);
    metadata.annotations.clone_from(&from.annotations);
    portable
}

/// What [`LocalPipeCatalog::apply`] did with one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// `pipe`, `secret` or `configmap`.
    pub kind: String,
    pub name: String,
    pub outcome: ApplyOutcome,
    pub runtime_api_port: Option<u16>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ApplyOutcome {
    Created,
    Changed,
    Unchanged,
    /// No pipe or stream names the Secret or the `ConfigMap`, so it is not stored.
    Unused,
}

impl Applied {
    pub fn new(kind: &str, name: &str, outcome: ApplyOutcome) -> Self {
        Self {
            kind: kind.to_owned(),
            name: name.to_owned(),
            outcome,
            runtime_api_port: None,
        }
    }
}

impl ApplyOutcome {
    pub fn of<T: PartialEq>(before: Option<T>, after: &T) -> Self {
        match before {
            None => Self::Created,
            Some(before) if before == *after => Self::Unchanged,
            Some(_) => Self::Changed,
        }
    }
}

/// Why a call of a [`PipeCatalog`] failed.
#[derive(Debug, thiserror::Error)]
pub enum PipeCatalogError {
    /// A retry fails too. The text says what to change.
    #[error("{0}")]
    Rejected(String),
    /// A quota or an admission policy of the cluster denies the change, with this message.
    #[error("{0}")]
    Denied(String),
    #[error("no pipe {0}")]
    NotFound(String),
    #[error("store the pipes: {0}")]
    Store(#[from] StoreError),
    /// The Kubernetes API does not respond.
    #[error("{0}")]
    Unavailable(String),
}
