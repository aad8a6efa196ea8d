//! Builds the components of a single server from its options. Opens files but starts no tasks.

use std::collections::BTreeSet;
use std::sync::Arc;

use anabranch_catalog::pipes::LocalPipeCatalog;
use anabranch_catalog::{Catalog as _, LocalCatalog, LocalStatus, SizeMonitor, StatusSource as _};
use anabranch_channels::Channels;
use anabranch_consumers::ConsumerMetrics;
use anabranch_crds::Manifests;
use anabranch_domain::InitialState;
use anabranch_domain::catalog::{Snapshot, StreamStatus};
use anabranch_gateway::Services;
use anabranch_pipes::ConfiguredPipe;
use anabranch_process::{Clock, Entropy, SystemClock, SystemEntropy};
use anabranch_queues::QueueMetrics;
use anabranch_shard::{StoreMetrics, StoredShard, Throttles};
use anabranch_shard_api::KeyFile;
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, Store, WriteSet, commit};
use anabranch_wire::opaque_token::TokenKey;
use anyhow::Context;
use prometheus::Registry;

use super::{StandaloneOptions, preflight};
use crate::data_dir::{ClosedStore, KEY_FILE, Owner, answering_probes};
use crate::gateways::{self, Backend, ServiceParts};
use crate::restore::drill;
use crate::shards::{ClockKeeper, ShardParts, Shards, connect_bucket, shard_limits};

/// The ID of the access key of the pipes in this process.
pub(super) const OWN_KEY_ID: &str = "ANABRANCHPIPES";

const UNSAVED_KEYS: &str = "no restore could read them, because only the data directory has their key. Start the server with \
    --recovery-key, or name a copy of its encryption-keys.yaml with --encryption-keys";

/// The components of a single server.
pub(super) struct Components {
    pub(super) shards: Shards,
    pub(super) services: Arc<Services>,
    pub(super) pipes: Arc<LocalPipeCatalog>,
    /// What the autoscaler and the backup report.
    pub(super) status: Arc<LocalStatus>,
    pub(super) keeper: ClockKeeper,
    pub(super) metrics: Registry,
    pub(super) consumer_metrics: ConsumerMetrics,
    pub(super) queue_metrics: QueueMetrics,
    pub(super) sizes: SizeMonitor,
}

/// What a server uses of its machine. The model test simulates it.
pub(super) struct Machine {
    pub(super) store: Arc<dyn Store>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) entropy: Arc<dyn Entropy>,
}

/// Returns the keys of the Secrets and `ConfigMap`s that the formats of streams name.
fn objects_of_streams(
    catalog: &Arc<LocalCatalog>,
    status: &Arc<LocalStatus>,
) -> Arc<dyn Fn() -> BTreeSet<String> + Send + Sync> {
    let catalog = Arc::clone(catalog);
    let status = Arc::clone(status);
    Arc::new(move || {
        let snapshot = catalog.snapshot();
        let streams = snapshot
            .streams
            .values()
            .filter(|it| it.status != StreamStatus::Deleting);
        let formats = streams.filter_map(|stream| status.format(stream));
        formats.flat_map(|format| format.object_keys()).collect()
    })
}

/// Opens the data directory and builds all components.
pub(super) async fn assemble(
    options: &StandaloneOptions,
    manifests: Option<&Manifests>,
) -> anyhow::Result<Components> {
    let metrics = Registry::new();
    let store_metrics = StoreMetrics::register(&metrics)?;
    let account = options.access.account()?;
    let storage = &options.storage;

    // Until the store is opened, a start that fails leaves the directory as it was.
    let memory = options.memory.budget();
    let admin = options.listeners.admin_listen.address();
    let inspection = ClosedStore::inspect(storage, memory, &store_metrics, Owner::SingleServer);
    let mut closed = answering_probes(admin, inspection).await?;
    storage.bucket.open()?;
    preflight::check(options, account.id, manifests).await?;
    LocalCatalog::open(
        closed.catalog(),
        Arc::new(SystemClock),
        account,
        options.limits.limits(),
    )?;
    let found_keys = if let Some(path) = &options.access.encryption_keys {
        Some(KeyFile::read(path)?)
    } else {
        let path = storage.data_dir.join(KEY_FILE);
        let size = path.metadata().ok().map(|file| file.len());
        if size.unwrap_or(0) == 0 {
            closed = closed.check_needs_no_keys(path.clone()).await?;
        }
        size.map(|_| KeyFile::read(&path)).transpose()?
    };

    let machine = Machine {
        store: answering_probes(admin, closed.open()).await?,
        clock: Arc::new(SystemClock),
        entropy: Arc::new(SystemEntropy::new()),
    };
    assemble_on(machine, options, found_keys, metrics, store_metrics).await
}

/// Builds all components on an open store. Without `found_keys`, it creates the key file.
pub(super) async fn assemble_on(
    machine: Machine,
    options: &StandaloneOptions,
    found_keys: Option<KeyFile>,
    metrics: Registry,
    store_metrics: StoreMetrics,
) -> anyhow::Result<Components> {
    let Machine {
        store,
        clock,
        entropy,
    } = machine;
    let account = options.access.account()?;
    let limits = options.limits.limits();
    let storage = &options.storage;
    let memory = options.memory.budget();

    let keeper = ClockKeeper::new(Arc::clone(&clock), storage, Owner::SingleServer, &metrics)?;
    let guarded_clock: Arc<dyn Clock> = Arc::clone(&keeper.clock) as _;
    let keys = match found_keys {
        Some(keys) => keys,
        None => KeyFile::read_or_create(&storage.data_dir.join(KEY_FILE), &*entropy)?,
    };
    let bucket = storage
        .bucket
        .open()?
        .map(|bucket| drill::view(bucket, &storage.data_dir))
        .transpose()?;
    let keys = Arc::new(restorable(keys, bucket.is_some(), options));
    let catalog = LocalCatalog::open(
        Arc::clone(&store),
        Arc::clone(&guarded_clock),
        account.clone(),
        limits.clone(),
    )?;

    let shard_parts = ShardParts {
        store: Arc::clone(&store),
        store_metrics,
        keys: Arc::clone(&keys),
        record_clock: guarded_clock,
        system_clock: Arc::clone(&clock),
        peers: None,
        limits: shard_limits(storage, memory, options.body_bytes_max()),
        throttles: Throttles::new(limits.shard),
        reporter: "standalone".to_owned(),
        account,
        table_bytes_max: options.table_size.table_size_max,
    };
    let shards = Shards::assemble(shard_parts, &metrics)?;
    let stored = stored_shards(&catalog.snapshot());
    connect_bucket(
        &shards.registry,
        bucket,
        &stored,
        None,
        storage,
        memory,
        &metrics,
    )
    .await?;
    keeper.resume(&shards.registry, &stored, None).await;
    shards.recall_faults(&stored).await?;

    let catalog = Arc::new(catalog);
    let status = Arc::new(LocalStatus::default());
    let pipes = LocalPipeCatalog::open(
        Arc::clone(&store),
        Arc::clone(&entropy),
        storage.runtime_api.port(),
        ConfiguredPipe::check,
    )
    .map(|pipes| Arc::new(pipes.keeping(objects_of_streams(&catalog, &status))))
    .context("read the pipes")?;
    let service_parts = ServiceParts {
        backend: Backend {
            catalog,
            status: Arc::clone(&status) as _,
            shards: Arc::clone(&shards.served) as _,
            states: Arc::clone(&shards.states) as _,
        },
        pipes: Some(Arc::clone(&pipes) as _),
        formats: Some(gateways::formats_of_server(Arc::clone(&pipes))),
        channels: Some(Channels::new(
            Arc::clone(&pipes) as _,
            options.limits.channel_freshness_min,
        )),
        faults: (options.testing.allow_faults).then(|| anabranch_gateway::Faults::new(OWN_KEY_ID)),
        token_key: Arc::new(token_key(&*store, &*entropy).await?.into()),
        keys,
        clock,
        entropy,
        subscriptions_max: options.resources.max_subscriptions,
        response_bytes_max: memory.reads(),
        offers_tables: options.tables.are_on(),
        calls: options.limits.call_rates(),
    };

    Ok(Components {
        shards,
        services: gateways::assemble(service_parts, &metrics)?,
        pipes,
        status,
        keeper,
        consumer_metrics: ConsumerMetrics::register(&metrics)?,
        queue_metrics: QueueMetrics::register(&metrics)?,
        sizes: SizeMonitor::register(&metrics)?,
        metrics,
    })
}

/// Makes `keys` refuse new encryption if the backup could not be restored without the data directory.
fn restorable(keys: KeyFile, has_bucket: bool, options: &StandaloneOptions) -> KeyFile {
    let are_keys_saved =
        options.backup.recovery_key.is_some() || options.access.encryption_keys.is_some();
    let has_backup = has_bucket && !drill::is_drill(&options.storage.data_dir);
    if has_backup && !are_keys_saved {
        keys.refusing(UNSAVED_KEYS)
    } else {
        keys
    }
}

/// A single server stores all shards of its catalog.
pub(super) fn stored_shards(catalog: &Snapshot) -> Vec<StoredShard> {
    catalog
        .streams
        .values()
        .flat_map(|stream| stream.shards.values())
        .map(|shard| StoredShard {
            uid: shard.uid,
            initial_state: InitialState::of(shard),
        })
        .collect()
}

/// The key that encrypts shard iterators and page tokens. It is stored with the data, so that they stay valid after a
/// restart.
async fn token_key(store: &dyn Store, entropy: &dyn Entropy) -> anyhow::Result<TokenKey> {
    let key = CatalogKey::Installation("token-key".to_owned()).encode();
    let stored = store
        .get(Family::Catalog, &key)
        .context("read the token key")?;
    if let Some(secret) = stored.and_then(|bytes| <[u8; TokenKey::LEN]>::try_from(&*bytes).ok()) {
        return Ok(TokenKey::new(&secret));
    }

    let mut secret = [0; TokenKey::LEN];
    entropy.fill(&mut secret);
    let mut set = WriteSet::new();
    set.put_critical(Family::Catalog, key, secret.to_vec());
    commit(store, set).await.context("store the token key")?;
    Ok(TokenKey::new(&secret))
}
