//! The catalog: streams, shards, consumers, reshards and the account.
//!
//! All changes of desired state go through [`Catalog`]. Readers hold an immutable [`Snapshot`]. Writers submit a
//! [`Change`], which the domain accepts or refuses in a pure function, so all implementations (a local store, the
//! Kubernetes API) apply the same rules. Invariant: a snapshot is durable before readers see it.
//!
//! The crate also has the controllers that act on a catalog: [`Reconciler`] runs the tasks of streams, [`Executor`] splits and
//! merges shards, and [`Autoscaler`] decides when. What is reported about an installation is in a [`StatusSource`].

pub mod autoscaler;
mod backup_report;
mod changes;
mod handovers;
mod internal_stream;
mod local;
pub mod manifests;
pub mod pipes;
mod resharding;
mod shard_limits;
mod sizes;
mod status;
pub mod tasks;

use std::sync::Arc;

use anabranch_domain::catalog::{Change, ChangeError, Snapshot, Stream};
use anabranch_domain::{ShardId, StreamName, Timestamp};
use anabranch_store::StoreError;
pub use autoscaler::Autoscaler;
pub use backup_report::{BackupReport, BackupState, PartialRestore};
pub use changes::{StreamChange, stream_changes};
use futures_util::future::BoxFuture;
pub use handovers::{HandoverCatalog, PodLogs};
pub use internal_stream::InternalStream;
pub use local::LocalCatalog;
pub use resharding::{Executor, arm_failpoints};
pub use shard_limits::effective_limits;
pub use sizes::SizeMonitor;
pub use status::{LocalStatus, RecoveryNeeded, StatusSource};
pub use tasks::Reconciler;
use tokio::sync::watch;

/// Desired state that can be read, changed and watched. The defaults are right for a catalog that is never outdated.
pub trait Catalog: Send + Sync + 'static {
    /// The newest durable state. The call is cheap. A request uses one snapshot throughout.
    fn snapshot(&self) -> Arc<Snapshot>;

    /// Applies `change` to the newest state and makes it durable before it returns.
    fn commit(&self, change: Change) -> BoxFuture<'_, Result<Arc<Snapshot>, CatalogError>>;

    /// Notifies of each new snapshot, with its version.
    fn subscribe(&self) -> watch::Receiver<u64>;

    /// Tells the catalog that the log of `shard` seems to be closed, so that a snapshot may show its children sooner. The call is
    /// cheap.
    fn note_closed(&self, _stream: &Stream, _shard: ShardId) {}

    /// Adds the open shards that only the shard pods know to the snapshot. Returns whether the snapshot then has all open
    /// shards of `stream`. The call takes seconds if a pod does not respond.
    fn find_new_shards<'a>(&'a self, _stream: &'a Stream) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(true))
    }

    /// Whether the snapshot is known to be up to date. While it is not, for example during an outage of the Kubernetes
    /// API, an object that is missing in the snapshot may exist.
    fn is_current(&self) -> bool {
        true
    }

    /// Waits until the snapshot has `stream`, if that exists by now, and shows it as active, if it is. Returns false if this
    /// could not be made sure within a few seconds.
    fn catch_up<'a>(&'a self, _stream: &'a StreamName) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(true))
    }

    /// When a single server opened its data directory, which may be an older copy than the one it served before. `None`
    /// in a cluster.
    fn opened_at(&self) -> Option<Timestamp> {
        None
    }

    /// Whether the running reshard of the stream must not begin yet, because its shards would not fit on the pods.
    fn holds_back_reshard(&self, _stream: &StreamName) -> bool {
        false
    }
}

/// Why a change failed.
#[derive(Debug, thiserror::Error)]
pub enum CatalogError {
    /// The domain refuses the change. A retry fails too.
    #[error(transparent)]
    Refused(#[from] ChangeError),
    /// A quota or an admission policy of the cluster denies the change, with this message.
    #[error("{0}")]
    Denied(String),
    /// The change is valid, but is not durable. The caller may retry.
    #[error("store a change of the catalog")]
    Store(#[from] StoreError),
    /// The Kubernetes API does not respond, or refuses a change that the domain accepts. The caller may retry.
    #[error("change the catalog: {0}")]
    Unavailable(String),
}
