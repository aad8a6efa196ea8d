//! The catalog as the operator uses it. The operator writes shards and statuses, and recovers and restores objects.
//!
//! Each area of work is a small type in its own file. Most of their writes take the write lock, decide on the newest objects, and
//! treat a conflict as success, because the next reconcile decides again.

mod archives;
mod common_writes;
mod health;
mod import;
mod queues;
mod readiness;
mod recovery;
mod replicas;
mod reshards;
mod streams;

use std::sync::Arc;

use anabranch_catalog::{Catalog, CatalogError};
use anabranch_crds::DataStream;
use anabranch_domain::catalog::{Change, Snapshot, Stream};
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::catalog::KubernetesCatalog;
use crate::writes::Placements;

pub use archives::{Archives, Archiving};
pub use health::{HEALTH_WRITES_MAX, Health, ShardHealthUpdate};
pub use import::Import;
pub use queues::{KnownQueue, QueueAcceptance, QueueObject, Queues};
pub use readiness::Readiness;
pub use recovery::{
    Recovery, Restored, RetainedSettings, RetainedShard, ShardObjects, ShardOrigin,
};
pub use replicas::{Assignment, Replicas, VoterReport};
pub use reshards::Reshards;
pub use streams::Streams;

/// A [`KubernetesCatalog`] with the operations that only the operator may use.
pub struct OperatorCatalog {
    reader: KubernetesCatalog,
    streams: Streams,
    reshards: Reshards,
    replicas: Replicas,
    health: Health,
    archives: Archives,
    queues: Queues,
    readiness: Readiness,
    recovery: Recovery,
    import: Import,
}

impl OperatorCatalog {
    /// Wraps a catalog that has the role [`Role::Operator`](crate::Role::Operator).
    pub fn new(reader: KubernetesCatalog) -> Self {
        let shared = || Arc::clone(&reader.shared);
        Self {
            streams: Streams { shared: shared() },
            reshards: Reshards { shared: shared() },
            replicas: Replicas { shared: shared() },
            health: Health { shared: shared() },
            archives: Archives { shared: shared() },
            queues: Queues { shared: shared() },
            readiness: Readiness { shared: shared() },
            recovery: Recovery { shared: shared() },
            import: Import { shared: shared() },
            reader,
        }
    }

    /// What the operator has in common with gateways and pods: the watch and the statuses.
    pub fn reader(&self) -> &KubernetesCatalog {
        &self.reader
    }

    pub fn streams(&self) -> &Streams {
        &self.streams
    }

    pub fn reshards(&self) -> &Reshards {
        &self.reshards
    }

    pub fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    pub fn health(&self) -> &Health {
        &self.health
    }

    pub fn archives(&self) -> &Archives {
        &self.archives
    }

    pub fn queues(&self) -> &Queues {
        &self.queues
    }

    pub fn readiness(&self) -> &Readiness {
        &self.readiness
    }

    pub fn recovery(&self) -> &Recovery {
        &self.recovery
    }

    pub fn import(&self) -> &Import {
        &self.import
    }

    /// Like [`Catalog::commit`], but creates the new shards of the change with their `placements`.
    pub fn commit_placed(
        &self,
        change: Change,
        placements: Placements,
    ) -> BoxFuture<'_, Result<Arc<Snapshot>, CatalogError>> {
        self.reader.shared.commit(change, placements)
    }

    /// The `DataStream` object with this object name.
    pub fn object(&self, name: &str) -> Option<DataStream> {
        let view = self.reader.shared.view();
        view.objects.streams.get(name).cloned()
    }

    /// All `DataStream` objects.
    pub fn data_streams(&self) -> Vec<DataStream> {
        let view = self.reader.shared.view();
        view.objects.streams.values().cloned().collect()
    }

    /// Whether the `DataStream` object owns its stream name. Of several objects with the same name, the oldest one
    /// does.
    pub fn owns_stream_name(&self, object: &str) -> bool {
        let view = self.reader.shared.view();
        let name = view.name_of.get(object);
        name.and_then(|name| view.object_of_stream(name)).as_deref() == Some(object)
    }

    /// The stream of a `DataStream` object. None if another object owns the stream name, or if the object is invalid.
    pub fn stream_of(&self, object: &str) -> Option<Arc<Stream>> {
        let name = {
            let view = self.reader.shared.view();
            let name = view.name_of.get(object)?.clone();
            (view.object_of_stream(&name).as_deref() == Some(object)).then_some(name)?
        };
        self.reader.shared.newest.load().streams.get(&name).cloned()
    }
}

impl Catalog for OperatorCatalog {
    fn snapshot(&self) -> Arc<Snapshot> {
        self.reader.snapshot()
    }

    fn commit(&self, change: Change) -> BoxFuture<'_, Result<Arc<Snapshot>, CatalogError>> {
        self.reader.commit(change)
    }

    fn subscribe(&self) -> watch::Receiver<u64> {
        self.reader.subscribe()
    }

    fn is_current(&self) -> bool {
        self.reader.is_current()
    }
}
