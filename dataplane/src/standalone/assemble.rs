//! Builds the components of a standalone server from its options. Opens files but starts no tasks.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::LocalCatalog;
use anabranch_consumers::ConsumerMetrics;
use anabranch_domain::catalog::Account;
use anabranch_domain::{AccountId, Region};
use anabranch_gateway::{Metrics, Services, Subscriptions};
use anabranch_process::{Clock, Entropy, SystemClock, SystemEntropy};
use anabranch_shard::{
    ServedShards, ShardLimits, ShardMetrics, ShardRegistry, ShardSketches, StoreMetrics, Throttles,
};
use anabranch_shard_api::{KeyFile, ShardClient, StateClient};
use anabranch_state::{LocalStates, Restore};
use anabranch_store::keys::CatalogKey;
use anabranch_store::{DiskFault, Family, Store, StoreError, WriteSet, commit};
use anabranch_store_rocksdb::{ReserveSize, RocksOptions, RocksStore, needs_migration};
use anabranch_tables::RestoreTables;
use anabranch_wire::opaque_token::TokenKey;
use anyhow::Context;
use prometheus::Registry;
use tracing::warn;

use super::{StandaloneOptions, limits, migrating};
use crate::standalone::options::StorageOptions;

/// How long a put waits for a reshard. Longer than any reshard takes, and shorter than the read timeout of every SDK.
pub(crate) const PUT_TIME_LIMIT: Duration = Duration::from_secs(10);

/// The components of a standalone server.
pub(crate) struct Components {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) served: Arc<ServedShards>,
    pub(crate) services: Arc<Services>,
    pub(crate) registry: Registry,
    pub(crate) store_metrics: StoreMetrics,
    pub(crate) consumer_metrics: ConsumerMetrics,
}

/// Opens the data directory and builds all components.
pub(super) async fn assemble(options: &StandaloneOptions) -> anyhow::Result<Components> {
    let registry = Registry::new();
    let store_metrics = StoreMetrics::register(&registry)?;
    // Before the store is opened: a migration cannot be undone.
    let account = account(&options.account_id, &options.region)?;
    let given_keys = options.encryption_keys.as_deref().map(KeyFile::read);
    let given_keys = given_keys.transpose()?;
    let (directory, storage) = (&options.data_dir, &options.storage);
    let store = open_store(directory, storage, &store_metrics, options.admin_listen).await?;
    let clock: Arc<dyn Clock> = Arc::new(SystemClock);
    let entropy: Arc<dyn Entropy> = Arc::new(SystemEntropy::new());
    let keys = Arc::new(match given_keys {
        Some(keys) => keys,
        None => KeyFile::read_or_create(&directory.join("encryption-keys.yaml"), &*entropy)?,
    });
    let limits = limits::limits(&options.limits);
    let restore = restore_tables(&account, options.tables.table_bytes_max);
    let catalog = LocalCatalog::open(
        Arc::clone(&store),
        Arc::clone(&clock),
        account,
        limits.clone(),
    )?;
    let shards = ShardRegistry::new(
        Arc::clone(&store),
        shard_limits(&options.storage, options.bounds.inflight_request_bytes),
        keys.ring(),
        Arc::clone(&clock),
    );
    let served = Arc::new(ServedShards {
        registry: Arc::new(shards),
        sketches: ShardSketches::new(&limits.shard),
        histories: anabranch_shard::LoadHistories::default(),
        throttles: Throttles::new(limits.shard),
        metrics: ShardMetrics::register(&registry)?,
        clock: Arc::clone(&clock),
    });
    let states = Arc::new(LocalStates::new(
        Arc::clone(&served.registry),
        restore,
        Arc::clone(&keys),
        Arc::clone(&clock),
        &registry,
    )?);
    let services = Services {
        catalog: Arc::new(catalog),
        subscriptions: Subscriptions::new(options.bounds.subscriptions),
        token_key: token_key(&*store, &*entropy).await?,
        keys,
        clock,
        entropy,
        metrics: Metrics::register(&registry)?,
        shards: Arc::clone(&served) as Arc<dyn ShardClient>,
        states: states as Arc<dyn StateClient>,
        lags: anabranch_consumers::LagCache::default(),
        offers_tables: options.tables.are_on,
        calls: limits::call_rates(&options.limits),
        put_time_limit: PUT_TIME_LIMIT,
    };
    Ok(Components {
        store,
        served,
        services: Arc::new(services),
        consumer_metrics: ConsumerMetrics::register(&registry)?,
        registry,
        store_metrics,
    })
}

/// Opens the data directory. During a migration, `admin_listen` answers probes.
pub(crate) async fn open_store(
    directory: &Path,
    storage: &StorageOptions,
    metrics: &StoreMetrics,
    admin_listen: Option<SocketAddr>,
) -> anyhow::Result<Arc<dyn Store>> {
    let rocks = RocksOptions {
        reserve: storage
            .reserve_bytes
            .map_or(ReserveSize::Share, ReserveSize::Bytes),
        block_cache_bytes: to_usize(storage.block_cache_bytes),
        observer: Some(Arc::new(metrics.clone())),
        ..RocksOptions::default()
    };
    let opened = match admin_listen {
        Some(address) if needs_migration(directory) => {
            migrating::open_and_answer_probes(directory, &rocks, address).await?
        }
        _ => RocksStore::open(directory, &rocks),
    };
    let store = opened.map_err(|error| {
        let hint = hint(&error);
        let context = format!("open the data directory {}{hint}", directory.display());
        anyhow::Error::new(error).context(context)
    })?;
    let usage = store.usage()?;
    if usage.reserve_bytes < rocks.reserve_bytes_min() {
        warn!(
            reserve_bytes = usage.reserve_bytes,
            minimum_bytes = rocks.reserve_bytes_min(),
            "file system too small for the disk reserve: deleting streams may fail once the disk is full"
        );
    }
    Ok(Arc::new(store))
}

/// A hint for the user if the data directory cannot be opened and the error itself has none.
fn hint(error: &StoreError) -> &'static str {
    match error {
        StoreError::Disk {
            fault: DiskFault::ReadOnly,
            ..
        } => {
            " (the file system is read-only; if the kernel remounted it after an error, check the disk first)"
        }
        _ => "",
    }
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

pub(crate) fn shard_limits(storage: &StorageOptions, inflight_bytes: u64) -> ShardLimits {
    ShardLimits {
        tail_cache_bytes_max: to_usize(storage.tail_cache_bytes),
        total_inflight_bytes_max: to_usize(inflight_bytes),
        ..ShardLimits::default()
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

fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}
