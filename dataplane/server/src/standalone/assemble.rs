//! Builds the components of a standalone server from its options. Opens files but starts no tasks.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::pipes::{LocalPipeCatalog, PipeCatalog};
use anabranch_catalog::{Catalog as _, LocalCatalog};
use anabranch_channels::Channels;
use anabranch_consumers::ConsumerMetrics;
use anabranch_crds::Manifests;
use anabranch_domain::catalog::{Account, Snapshot};
use anabranch_domain::{AccountId, InitialState, Region, ShardUid};
use anabranch_gateway::{Metrics, ResponseBudget, Services, Subscriptions};
use anabranch_process::{Clock, Entropy, StateCache, SystemClock, SystemEntropy};
use anabranch_queue_state::RestoreQueues;
use anabranch_queues::protocol::OPERATION;
use anabranch_queues::{QueueMetrics, Queues};
use anabranch_shard::{
    ServedShards, ShardLimits, ShardMetrics, ShardRegistry, StoreMetrics, Throttles,
};
use anabranch_shard_api::{KeyFile, ShardClient, StateClient};
use anabranch_state::{LocalStates, Restore};
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, Store, WriteSet, commit};
use anabranch_tables::RestoreTables;
use anabranch_wire::opaque_token::TokenKey;
use anyhow::Context;
use prometheus::Registry;

use super::clock::ClockKeeper;
pub(crate) use super::migrating::open_and_answer_probes;
use super::{StandaloneOptions, limits};
use crate::closed_store::{ClosedStore, Owner};
use crate::restore::drill;
use crate::standalone::options::StorageOptions;
use crate::{preflight, tiering};

/// How long a put waits for a reshard. Longer than any reshard takes, and shorter than the read timeout of every SDK.
pub(crate) const PUT_TIME_LIMIT: Duration = Duration::from_secs(10);

/// In the data directory, unless the options name another file.
pub(crate) const KEY_FILE: &str = "encryption-keys.yaml";

/// The components of a standalone server.
pub(crate) struct Components {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) served: Arc<ServedShards>,
    pub(crate) services: Arc<Services>,
    pub(crate) pipes: Arc<LocalPipeCatalog>,
    pub(crate) keeper: ClockKeeper,
    pub(crate) registry: Registry,
    pub(crate) store_metrics: StoreMetrics,
    pub(crate) consumer_metrics: ConsumerMetrics,
    pub(crate) queue_metrics: QueueMetrics,
}

/// Opens the data directory and builds all components.
pub(super) async fn assemble(
    options: &StandaloneOptions,
    manifests: Option<&Manifests>,
) -> anyhow::Result<Components> {
    let registry = Registry::new();
    let store_metrics = StoreMetrics::register(&registry)?;
    let account = account(&options.account_id, &options.region)?;
    let limits = limits::limits(&options.limits);
    let directory = &options.data_dir;
    let storage = &options.storage;
    // Up to the opening, a start that fails leaves the directory as it was.
    let closed =
        ClosedStore::inspect(directory, storage, &store_metrics, Owner::SingleServer).await?;
    storage.bucket.open()?;
    preflight::check_standalone(options, account.id, manifests).await?;
    LocalCatalog::open(closed.catalog(), Arc::new(SystemClock), account, limits)?;
    let (closed, found_keys) = read_keys(options, closed).await?;
    let store = open_and_answer_probes(closed, options.admin_listen).await?;
    let machine = Machine {
        store,
        clock: Arc::new(SystemClock),
        entropy: Arc::new(SystemEntropy::new()),
    };
    assemble_on(machine, options, found_keys, registry, store_metrics).await
}

/// What a server uses of its machine. The model test simulates it.
pub(super) struct Machine {
    pub(super) store: Arc<dyn Store>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) entropy: Arc<dyn Entropy>,
}

/// Builds all components on an open store.
pub(super) async fn assemble_on(
    machine: Machine,
    options: &StandaloneOptions,
    found_keys: Option<KeyFile>,
    registry: Registry,
    store_metrics: StoreMetrics,
) -> anyhow::Result<Components> {
    let Machine {
        store,
        clock,
        entropy,
    } = machine;
    let account = account(&options.account_id, &options.region)?;
    let limits = limits::limits(&options.limits);
    let directory = &options.data_dir;
    let storage = &options.storage;
    let keeper = ClockKeeper::new(
        Arc::clone(&clock),
        StateCache::new(Some(directory.clone())),
        storage,
        &registry,
    )?;
    // For times that are stored. Requests are judged by the system clock, which clients share.
    let guarded: Arc<dyn Clock> = Arc::clone(&keeper.clock) as _;
    let keys = Arc::new(match found_keys {
        Some(keys) => keys,
        None => KeyFile::read_or_create(&directory.join(KEY_FILE), &*entropy)?,
    });
    let restore = restore_tables(&account, options.tables.table_bytes_max);
    let catalog = LocalCatalog::open(
        Arc::clone(&store),
        Arc::clone(&guarded),
        account,
        limits.clone(),
    )?;
    let inflight_bytes = (storage.memory).server_bodies(options.bounds.inflight_request_bytes);
    let shards = ShardRegistry::new(
        Arc::clone(&store),
        shard_limits(storage, inflight_bytes),
        keys.ring(),
        Arc::clone(&guarded),
    );
    shards.budget().register(&registry)?;
    let stored = stored_shards(&catalog.snapshot());
    let bucket = storage.bucket.open()?;
    let bucket = bucket.map(|it| drill::view(it, directory)).transpose()?;
    tiering::connect(&shards, bucket, (&stored, None), (storage, &registry)).await?;
    keeper.resume(&shards, &stored, None).await;
    let recalled = shards.recall_faults(&stored).await;
    recalled.context("read the list of damaged entries")?;
    let served = Arc::new(ServedShards::new(
        Arc::new(shards),
        Throttles::new(limits.shard),
        ShardMetrics::register(&registry)?,
        "standalone".to_owned(),
        Arc::clone(&clock),
    ));
    served.export(&registry)?;
    let shards = Arc::clone(&served.registry);
    let states = LocalStates::new(shards, restore, Arc::clone(&keys), guarded, &registry)?;
    let states = Arc::new(states.with_kind(OPERATION, Arc::new(RestoreQueues)));
    let catalog = Arc::new(catalog);
    let first_port = options.runtime_api.port();
    let pipes = LocalPipeCatalog::open(Arc::clone(&store), Arc::clone(&entropy), first_port);
    let pipes = Arc::new(pipes.context("read the pipes")?);
    let services = Services {
        queues: Queues::new(
            Arc::clone(&catalog) as _,
            Arc::clone(&served) as _,
            Arc::clone(&states) as _,
            Arc::clone(&clock),
            Arc::clone(&entropy),
        ),
        catalog,
        pipes: Some(Arc::clone(&pipes) as Arc<dyn PipeCatalog>),
        channels: Some(Channels::new(
            Arc::clone(&pipes) as _,
            options.limits.channel_freshness_min,
        )),
        subscriptions: Subscriptions::new(options.bounds.subscriptions),
        token_key: Arc::new(token_key(&*store, &*entropy).await?.into()),
        keys,
        clock,
        entropy,
        metrics: Metrics::register(&registry)?,
        shards: Arc::clone(&served) as Arc<dyn ShardClient>,
        states: states as Arc<dyn StateClient>,
        lags: anabranch_consumers::LagCache::default(),
        invocation_ids: anabranch_gateway::InvocationIds::default(),
        responses: ResponseBudget::new(storage.memory.reads()),
        offers_tables: options.tables.are_on,
        routine_changes: anabranch_gateway::RoutineChanges::default(),
        calls: limits::call_rates(&options.limits),
        put_time_limit: PUT_TIME_LIMIT,
    };
    Ok(Components {
        store,
        served,
        services: Arc::new(services),
        pipes,
        keeper,
        consumer_metrics: ConsumerMetrics::register(&registry)?,
        queue_metrics: QueueMetrics::register(&registry)?,
        registry,
        store_metrics,
    })
}

/// The shards of a single server.
pub(super) fn stored_shards(catalog: &Snapshot) -> Vec<(ShardUid, InitialState)> {
    let shards = catalog.streams.values().flat_map(|it| it.shards.values());
    shards.map(|it| (it.uid, InitialState::of(it))).collect()
}

/// Reads the keys for encryption at rest. `None` if their file does not exist, and no record needs it.
async fn read_keys(
    options: &StandaloneOptions,
    mut closed: ClosedStore,
) -> anyhow::Result<(ClosedStore, Option<KeyFile>)> {
    if let Some(path) = &options.encryption_keys {
        return Ok((closed, Some(KeyFile::read(path)?)));
    }
    let path = options.data_dir.join(KEY_FILE);
    let bytes = path.metadata().ok().map(|file| file.len());
    if bytes.unwrap_or(0) == 0 {
        closed = closed.check_needs_no_keys(path.clone()).await?;
    }
    Ok((closed, bytes.map(|_| KeyFile::read(&path)).transpose()?))
}

pub(crate) fn account(id: &str, region: &str) -> anyhow::Result<Account> {
    let id: AccountId = id.parse().with_context(|| format!("account id `{id}`"))?;
    let region: Region = region
        .parse()
        .with_context(|| format!("region `{region}`"))?;
    Ok(Account::new(id, region))
}

/// Restores the tables of `account` from the log of their shard.
pub(crate) fn restore_tables(account: &Account, table_bytes_max: u64) -> Arc<dyn Restore> {
    Arc::new(RestoreTables {
        account: account.id,
        region: account.region.clone(),
        table_bytes_max,
    })
}

pub(crate) fn shard_limits(storage: &StorageOptions, inflight_bytes: usize) -> ShardLimits {
    let memory = storage.memory;
    let defaults = ShardLimits::default();
    ShardLimits {
        tail_cache_bytes_max: memory.tail_cache(storage.tail_cache_bytes),
        total_inflight_bytes_max: inflight_bytes,
        // One stalled shard must not take the room of all.
        shard_inflight_bytes_max: defaults.shard_inflight_bytes_max.min(inflight_bytes / 2),
        token_bytes_max: memory.tokens(),
        read_bytes_max: memory.reads(),
        ..defaults
    }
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
