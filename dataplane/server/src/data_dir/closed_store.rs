//! A data directory that is locked and inspected, but not changed yet. A start looks for all reasons to refuse before it opens one.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anabranch_shard::StoreMetrics;
use anabranch_store::entry::Envelope;
use anabranch_store::{DiskFault, Store, StoreError};
use anabranch_store_rocksdb::{Inspection, ReserveSize, RocksOptions, needs_migration};
use anyhow::Context as _;
use tracing::warn;

use super::Owner;
use super::private_files::protect_data_dir;
use super::shard_names::ShardNames;
use crate::memory_budget::MemoryBudget;
use crate::options::StorageOptions;

pub(crate) struct ClosedStore {
    inspection: Inspection,
    /// A copy of the stored catalog, in memory.
    catalog: Arc<dyn Store>,
    directory: PathBuf,
    options: RocksOptions,
    owner: Owner,
}

impl ClosedStore {
    /// Locks and inspects the data directory. Creates it if it does not exist.
    pub(crate) async fn inspect(
        storage: &StorageOptions,
        memory: MemoryBudget,
        metrics: &StoreMetrics,
        owner: Owner,
    ) -> anyhow::Result<Self> {
        let options = RocksOptions {
            reserve: storage
                .reserve_bytes
                .map_or(ReserveSize::Share, ReserveSize::Bytes),
            block_cache_bytes: memory.block_cache(storage.block_cache_bytes),
            regroup_bytes: Some(memory.regroup()),
            queue_bytes: memory.store_queue(),
            direct_io: !storage.no_direct_io,
            observer: Some(Arc::new(metrics.clone())),
            ..RocksOptions::default()
        };
        let directory = storage.data_dir.clone();
        cancellable(Arc::clone(&options.is_cancelled), move || {
            let explain = |error| open_error(&directory, error);
            let inspection = Inspection::for_writing(&directory, &options).map_err(explain)?;
            let (catalog, _) = inspection.catalog().map_err(explain)?;
            Ok(Self {
                inspection,
                catalog,
                directory,
                options,
                owner,
            })
        })
        .await
    }

    /// A copy of the catalog, with which a start can try its steps.
    pub(crate) fn catalog(&self) -> Arc<dyn Store> {
        Arc::clone(&self.catalog)
    }

    /// For a directory whose `key_file` is missing: fails if it has encrypted records. To prove the opposite, it reads all records.
    pub(crate) async fn check_needs_no_keys(mut self, key_file: PathBuf) -> anyhow::Result<Self> {
        cancellable(Arc::clone(&self.options.is_cancelled), move || {
            let mut encrypted = None;
            let visited = self.inspection.visit_entries(&mut |key, value| {
                if let Ok(bytes) = value
                    && Envelope::decode(key, &bytes).is_ok_and(|envelope| envelope.encrypted)
                {
                    encrypted = Some(key.shard);
                    return ControlFlow::Break(());
                }
                ControlFlow::Continue(())
            });
            visited.map_err(|error| open_error(&self.directory, error))?;
            let Some(uid) = encrypted else {
                return Ok(self);
            };
            let shard = ShardNames::read(&self.catalog).of(uid);
            let file = key_file.display();
            anyhow::bail!(
                "the key file {file} is missing or empty, and {shard} has encrypted records. Put the file back, or name it with \
                 --encryption-keys. To start without the encrypted records, write a new key into it: `default: ` and the output of \
                 `head -c 32 /dev/urandom | base64`"
            )
        })
        .await
    }

    /// Opens the directory, after a migration if it needs one.
    pub(crate) async fn open(self) -> anyhow::Result<Arc<dyn Store>> {
        let Self {
            inspection,
            catalog,
            directory,
            options,
            owner,
        } = self;
        protect_data_dir(&directory);
        let is_migration = needs_migration(&directory);
        let opening = cancellable(Arc::clone(&options.is_cancelled), move || {
            inspection.open().map_err(|error| match error {
                StoreError::Corrupt { entry: Some(entry), .. } if is_migration => {
                    let shard = ShardNames::read(&catalog).of(entry.shard);
                    let alternative = match owner {
                        Owner::SingleServer => "",
                        Owner::ShardPod => ". If other pods have replicas, replace this volume by an empty one instead",
                    };
                    let context = format!(
                        "migrate {}: {shard} has a damaged log entry. `anabranch check --repair` migrates all others, and reads \
                         of the damaged one fail{alternative}",
                        directory.display()
                    );
                    anyhow::Error::new(error).context(context)
                }
                error => open_error(&directory, error),
            })
        });
        let store = opening.await?;

        let usage = store.usage()?;
        if usage.reserve_bytes < options.reserve_bytes_min() {
            warn!(
                reserve_bytes = usage.reserve_bytes,
                minimum_bytes = options.reserve_bytes_min(),
                "file system too small for the disk reserve: deleting streams may fail once the disk is full"
            );
        }
        Ok(Arc::new(store))
    }
}

/// Runs `work` on a blocking thread. Dropping the future sets `is_cancelled`, and the runtime waits for `work` before the process
/// exits. An exit while RocksDB works crashes in its static destructors.
async fn cancellable<T: Send + 'static>(
    is_cancelled: Arc<AtomicBool>,
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    struct CancelOnDrop(Option<Arc<AtomicBool>>);
    impl Drop for CancelOnDrop {
        fn drop(&mut self) {
            if let Some(is_cancelled) = &self.0 {
                is_cancelled.store(true, Ordering::Relaxed);
            }
        }
    }
    let mut guard = CancelOnDrop(Some(is_cancelled));
    let done = tokio::task::spawn_blocking(work).await;
    guard.0.take();
    done.context("open the data directory")?
}

/// The error of a start that cannot use `directory`, with advice if there is any.
fn open_error(directory: &Path, error: StoreError) -> anyhow::Error {
    let hint = match error {
        StoreError::Disk {
            fault: DiskFault::ReadOnly,
            ..
        } => {
            " (the file system is read-only; if the kernel remounted it after an error, check the disk first)"
        }
        StoreError::Corrupt { .. } => {
            " (if `anabranch check --repair` fails too, restore a backup, or let other replicas fill an empty volume)"
        }
        _ => "",
    };
    let context = format!("open the data directory {}{hint}", directory.display());
    anyhow::Error::new(error).context(context)
}
