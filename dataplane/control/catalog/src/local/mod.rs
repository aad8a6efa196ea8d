//! The catalog of a standalone server. The store has one key per object, and the newest snapshot is in memory.
//!
//! Changes run one at a time: apply to the newest snapshot, commit to the store (in the same group commits as records),
//! publish the new snapshot. Invariant: a crash never loses a published change, and never leaves a partial one.

mod object;

use std::ops::ControlFlow;
use std::sync::Arc;

use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Account, Change, ObjectKey, Restore, RestoreError, Snapshot};
use anabranch_domain::quota::Limits;
use anabranch_domain::sequence_number::DeletedStreams;
use anabranch_process::Clock;
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, Order, Store, StoreError, WriteSet, commit};
use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, watch};
use tracing::warn;

use super::{Catalog, CatalogError};
use crate::local::object::{StreamNames, key_on_disk};

/// The number of objects in one commit of an import.
const IMPORTED_AT_ONCE: usize = 1_000;

/// The [`Catalog`] in the store of a single server.
pub struct LocalCatalog {
    state: Arc<State>,
}

struct State {
    store: Arc<dyn Store>,
    clock: Arc<dyn Clock>,
    opened_at: Timestamp,
    newest: ArcSwap<Snapshot>,
    version: watch::Sender<u64>,
    /// Held from the validation of a change until its snapshot is published.
    change_lock: Mutex<()>,
}

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("read the catalog")]
    Store(#[from] StoreError),
    /// The stored objects are invalid or inconsistent.
    #[error("restore the catalog")]
    Restore(#[from] RestoreError),
}

impl LocalCatalog {
    /// Reads the catalog of `account` from `store`. An empty store gives an empty catalog.
    pub fn open(
        store: Arc<dyn Store>,
        clock: Arc<dyn Clock>,
        account: Account,
        limits: Limits,
    ) -> Result<Self, OpenError> {
        let snapshot = restore(&*store, Restore::new(account, limits))?;
        let version = watch::Sender::new(snapshot.version);
        let state = State {
            store,
            opened_at: clock.now(),
            clock,
            newest: ArcSwap::from_pointee(snapshot),
            version,
            change_lock: Mutex::new(()),
        };
        Ok(Self {
            state: Arc::new(state),
        })
    }

    /// Writes the catalog of a restore into a store that has none.
    pub async fn import(store: &dyn Store, catalog: &Snapshot) -> Result<(), StoreError> {
        commit(store, write_set(catalog, catalog, &[ObjectKey::Account])).await?;
        for (name, stream) in &catalog.streams {
            let shards = stream.shards.keys();
            let consumers = stream.consumers.keys();
            let reshards = stream.reshards.keys();
            let mut objects = vec![ObjectKey::Stream(name.clone())];
            objects.extend(shards.map(|id| ObjectKey::Shard(name.clone(), *id)));
            objects.extend(
                consumers.map(|consumer| ObjectKey::Consumer(name.clone(), consumer.clone())),
            );
            objects.extend(reshards.map(|id| ObjectKey::Reshard(name.clone(), *id)));
            for batch in objects.chunks(IMPORTED_AT_ONCE) {
                commit(store, write_set(catalog, catalog, batch)).await?;
            }
        }
        Ok(())
    }
}

impl State {
    async fn change(&self, change: Change) -> Result<Arc<Snapshot>, CatalogError> {
        let _guard = self.change_lock.lock().await;
        let before = self.newest.load_full();
        let (after, touched) = before.apply(&change, self.clock.now())?;
        let after = Arc::new(after);
        let set = write_set(&before, &after, &touched);
        if !set.is_empty() {
            commit(&*self.store, set).await?;
        }
        self.newest.store(Arc::clone(&after));
        self.version.send_replace(after.version);
        Ok(after)
    }
}

impl Catalog for LocalCatalog {
    fn snapshot(&self) -> Arc<Snapshot> {
        self.state.newest.load_full()
    }

    /// Runs the change in a task, so that it completes even if the caller drops the future. A change that is dropped
    /// between the commit and the new snapshot would be durable but invisible, and the next change would use an
    /// outdated snapshot.
    fn commit(&self, change: Change) -> BoxFuture<'_, Result<Arc<Snapshot>, CatalogError>> {
        let state = Arc::clone(&self.state);
        let task = tokio::spawn(async move { state.change(change).await });
        Box::pin(async move {
            match task.await {
                Ok(outcome) => outcome,
                Err(failure) if failure.is_panic() => {
                    std::panic::resume_unwind(failure.into_panic())
                }
                // The runtime shuts down.
                Err(_) => Err(StoreError::Closed.into()),
            }
        })
    }

    fn subscribe(&self) -> watch::Receiver<u64> {
        self.state.version.subscribe()
    }

    fn opened_at(&self) -> Option<Timestamp> {
        Some(self.state.opened_at)
    }
}

/// The writes for all touched objects. They may use the disk space reserve: they are small, and deleting a stream needs
/// them.
fn write_set(before: &Snapshot, after: &Snapshot, touched: &[ObjectKey]) -> WriteSet {
    let mut set = WriteSet::new();
    for object in touched {
        // If a change replaces a stream with a new one of the same name, the old key must be deleted.
        let old = key_on_disk(before, object);
        let new = key_on_disk(after, object);
        let bytes = after.object_bytes(object);
        if let Some(old) = old.filter(|old| bytes.is_none() || new.as_ref() != Some(old)) {
            set.delete(Family::Catalog, old.encode());
        }
        if let (Some(new), Some(bytes)) = (new, bytes) {
            set.put_critical(Family::Catalog, new.encode(), bytes);
        }
    }
    if before.deleted != after.deleted {
        set.put_critical(Family::Catalog, deleted_key(), after.deleted.encode());
    }
    set
}

fn deleted_key() -> Vec<u8> {
    CatalogKey::Installation("deleted-streams".to_owned()).encode()
}

/// Reads all objects of the catalog from `store`.
fn restore(store: &dyn Store, mut restore: Restore) -> Result<Snapshot, OpenError> {
    let mut names = StreamNames::default();
    let mut failed = None;
    let range = CatalogKey::everything();
    let mut visit = |key: &[u8], bytes: Bytes| match add(&mut restore, &mut names, key, &bytes) {
        Ok(()) => ControlFlow::Continue(()),
        Err(error) => {
            failed = Some(error);
            ControlFlow::Break(())
        }
    };
    store.scan(Family::Catalog, &range, Order::Forward, &mut visit)?;
    if let Some(error) = failed {
        return Err(error.into());
    }
    let mut snapshot = restore.finish()?;
    let deleted = store.get(Family::Catalog, &deleted_key())?;
    if let Some(deleted) = deleted.and_then(|bytes| DeletedStreams::decode(&bytes)) {
        snapshot.deleted = deleted;
    }
    Ok(snapshot)
}

fn add(
    restore: &mut Restore,
    names: &mut StreamNames,
    key: &[u8],
    bytes: &[u8],
) -> Result<(), RestoreError> {
    let Ok(key) = CatalogKey::decode(key) else {
        warn!(?key, "ignored an unknown key in the catalog");
        return Ok(());
    };
    match names.object(&key, bytes) {
        Some(object) => restore.add(&object, bytes),
        None => Ok(()),
    }
}
