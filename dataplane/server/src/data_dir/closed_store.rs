//! A data directory that is locked and inspected, but not changed yet. A start looks for all reasons to refuse before it opens one.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anabranch_catalog::{Catalog as _, LocalCatalog};
use anabranch_domain::ShardUid;
use anabranch_domain::quota::Limits;
use anabranch_process::SystemClock;
use anabranch_shard::{ShardManifest, StoreMetrics};
use anabranch_shard_api::messages::shard_from;
use anabranch_store::entry::Envelope;
use anabranch_store::{DiskFault, Store, StoreError};
use anabranch_store_rocksdb::{Inspection, ReserveSize, RocksOptions, needs_migration};
use anyhow::Context as _;
use futures_util::FutureExt as _;
use tracing::warn;

use crate::private_files::protect_data_dir;
use crate::standalone::assemble::account;
use crate::standalone::options::StorageOptions;

/// Whether other processes have replicas of the shards in a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    SingleServer,
    ShardPod,
}

pub(crate) struct ClosedStore {
    inspection: Inspection,
    /// A copy in memory.
    catalog: Arc<dyn Store>,
    directory: PathBuf,
    options: RocksOptions,
    owner: Owner,
}

impl ClosedStore {
    /// Creates `directory` if it does not exist.
    pub(crate) async fn inspect(
        directory: &Path,
        storage: &StorageOptions,
        metrics: &StoreMetrics,
        owner: Owner,
    ) -> anyhow::Result<Self> {
        let options = RocksOptions {
            reserve: storage
                .reserve_bytes
                .map_or(ReserveSize::Share, ReserveSize::Bytes),
            block_cache_bytes: storage.memory.block_cache(storage.block_cache_bytes),
            queue_bytes: storage.memory.store_queue(),
            direct_io: storage.direct_io,
            observer: Some(Arc::new(metrics.clone())),
            ..RocksOptions::default()
        };
        let directory = directory.to_owned();
        cancellable(Arc::clone(&options.is_cancelled), move || {
            let refuse = |error| refusal(&directory, error);
            let inspection = Inspection::for_writing(&directory, &options).map_err(refuse)?;
            let (catalog, _) = inspection.catalog().map_err(refuse)?;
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

    /// Whether [`ClosedStore::open`] takes time in proportion to the data.
    pub(crate) fn needs_migration(&self) -> bool {
        needs_migration(&self.directory)
    }

    /// Fails if there are encrypted records, because their `key_file` is lost. Reads all records if there are none.
    pub(crate) async fn check_needs_no_keys(mut self, key_file: PathBuf) -> anyhow::Result<Self> {
        cancellable(Arc::clone(&self.options.is_cancelled), move || {
            let mut encrypted = None;
            let visited = self.inspection.visit_entries(&mut |key, value| {
                if value.is_ok_and(|bytes| Envelope::decode(key, &bytes).is_ok_and(|it| it.encrypted)) {
                    encrypted = Some(key.shard);
                    return ControlFlow::Break(());
                }
                ControlFlow::Continue(())
            });
            visited.map_err(|error| refusal(&self.directory, error))?;
            let Some(shard) = encrypted else {
                return Ok(self);
            };
            let shard = ShardNames::read(&self.catalog).of(shard);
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
        let is_old = needs_migration(&directory);
        let store = cancellable(Arc::clone(&options.is_cancelled), move || {
            inspection.open().map_err(|error| match error {
                StoreError::Corrupt { entry: Some(entry), .. } if is_old => {
                    let shard = ShardNames::read(&catalog).of(entry.shard);
                    let way_on = match owner {
                        Owner::SingleServer => "",
                        Owner::ShardPod => ". If other pods have replicas, replace this volume by an empty one instead",
                    };
                    let context = format!(
                        "migrate {}: {shard} has a damaged log entry. `anabranch check --repair` migrates all others, and reads \
                         of the damaged one fail{way_on}",
                        directory.display()
                    );
                    anyhow::Error::new(error).context(context)
                }
                error => refusal(&directory, error),
            })
        });
        let store = store.await?;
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

fn refusal(directory: &Path, error: StoreError) -> anyhow::Error {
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

/// The streams and IDs of the shards in a data directory, for messages.
pub(crate) struct ShardNames(HashMap<ShardUid, String>);

impl ShardNames {
    /// `catalog` is a copy in memory, of a single server or of a shard pod. What cannot be decoded stays without a name.
    pub(crate) fn read(catalog: &Arc<dyn Store>) -> Self {
        let mut names = HashMap::new();
        // The account does not change the names.
        if let Ok(account) = account("000000000000", "us-east-1")
            && let Ok(local) = LocalCatalog::open(
                Arc::clone(catalog),
                Arc::new(SystemClock),
                account,
                Limits::default(),
            )
        {
            for stream in local.snapshot().streams.values() {
                for shard in stream.shards.values() {
                    names.insert(
                        shard.uid,
                        format!("{} of the stream {}", shard.id, stream.name),
                    );
                }
            }
        }
        if let Some(Ok(manifest)) = ShardManifest::open(Arc::clone(catalog), 0).now_or_never() {
            for shard in manifest
                .all()
                .iter()
                .filter_map(|it| shard_from(Some(it)).ok())
            {
                names.insert(
                    shard.uid,
                    format!("{} of the stream {}", shard.id, shard.stream),
                );
            }
        }
        Self(names)
    }

    pub(crate) fn of(&self, shard: ShardUid) -> String {
        let name = self.0.get(&shard).cloned();
        name.unwrap_or_else(|| format!("the shard {shard}"))
    }
}
