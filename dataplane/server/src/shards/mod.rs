//! Assembles the shards on one disk, and runs their background tasks. A single server, a shard pod and a simulated pod all start here.
//!
//! [`Shards`] is what every process with a store has. [`Pod`] adds what a cluster needs: Raft between the pods, and the gRPC services.

mod clock;
mod pod;
mod probes;
mod purges;
mod retention;
mod scrubbing;
mod space;
mod tiering;

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::Catalog;
use anabranch_domain::ShardUid;
use anabranch_domain::catalog::Account;
use anabranch_process::{Clock, StateCache, Tasks};
use anabranch_queue_state::RestoreQueues;
use anabranch_queues::protocol::OPERATION;
use anabranch_raft::Peers;
use anabranch_shard::{
    ServedShards, ShardLimits, ShardMetrics, ShardRegistry, SpaceWatch, StartCheck, StoreMetrics,
    StoredShard, Throttles, erase_purged, expire_tokens, record_load_history,
};
use anabranch_shard_api::{KeyFile, KeyRotation};
use anabranch_state::LocalStates;
use anabranch_store::Store;
use anabranch_tables::RestoreTables;
use anyhow::Context as _;
use prometheus::Registry;

pub(crate) use clock::ClockKeeper;
pub use pod::{Pod, PodIdentity};
pub(crate) use probes::{admin, liveness};
pub(crate) use retention::Horizon;
pub use scrubbing::ScrubOptions;
pub(crate) use tiering::{connect_bucket, warn_of_local_bucket};

use crate::memory_budget::MemoryBudget;
use crate::options::StorageOptions;

/// What shards are built from.
pub struct ShardParts {
    pub store: Arc<dyn Store>,
    pub store_metrics: StoreMetrics,
    pub keys: Arc<KeyFile>,
    /// The clock for times that are stored, and for retention. A server passes its guarded clock, because a jump of the system
    /// clock must not delete records too early.
    pub record_clock: Arc<dyn Clock>,
    /// The clock that clients share. Throttling and load reports follow it.
    pub system_clock: Arc<dyn Clock>,
    /// The connections to the other shard pods. `None` on a single server.
    pub peers: Option<Arc<Peers>>,
    pub limits: ShardLimits,
    pub throttles: Throttles,
    /// The name of this process in its load reports.
    pub reporter: String,
    /// The account that owns the DynamoDB tables.
    pub account: Account,
    pub table_bytes_max: u64,
}

/// The shards on one disk.
pub struct Shards {
    /// The logs.
    pub registry: Arc<ShardRegistry>,
    /// The logs behind their throttles and metrics, as clients use them.
    pub served: Arc<ServedShards>,
    /// The state machines of tables and queues, which the logs of internal streams replicate.
    pub states: Arc<LocalStates>,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) keys: Arc<KeyFile>,
    pub(crate) store_metrics: StoreMetrics,
    pub(crate) record_clock: Arc<dyn Clock>,
}

/// What the background tasks of the shards work on, and how often.
pub struct Maintenance<F> {
    /// Has the retention periods. No record expires while the catalog is empty.
    pub catalog: Arc<dyn Catalog>,
    /// Selects the shards of the catalog that are on this disk.
    pub is_local: F,
    /// The shards on this disk at the start. The scrub checks the ends of their logs first.
    pub stored: Vec<StoredShard>,
    pub retention_interval: Duration,
    pub scrub: ScrubOptions,
    /// Decides when records leave the disk for the bucket. A server passes [`ShardParts::record_clock`].
    pub tiering_clock: Arc<dyn Clock>,
}

impl Shards {
    /// Builds the shards and registers their metrics. Reads no log and starts no task.
    pub fn assemble(parts: ShardParts, metrics: &Registry) -> anyhow::Result<Self> {
        let store = Arc::clone(&parts.store);
        let ring = parts.keys.ring();
        let clock = Arc::clone(&parts.record_clock);
        let registry = Arc::new(match parts.peers {
            Some(peers) => ShardRegistry::replicated(store, parts.limits, ring, clock, peers),
            None => ShardRegistry::new(store, parts.limits, ring, clock),
        });
        registry.budget().register(metrics)?;

        let served = Arc::new(ServedShards::new(
            Arc::clone(&registry),
            parts.throttles,
            ShardMetrics::register(metrics)?,
            parts.reporter,
            parts.system_clock,
        ));
        served.export(metrics)?;

        let tables = RestoreTables {
            account: parts.account.id,
            region: parts.account.region,
            table_bytes_max: parts.table_bytes_max,
        };
        let states = LocalStates::new(
            Arc::clone(&registry),
            Arc::new(tables),
            Arc::clone(&parts.keys),
            Arc::clone(&parts.record_clock),
            metrics,
        )?
        .with_kind(OPERATION, Arc::new(RestoreQueues));

        Ok(Self {
            registry,
            served,
            states: Arc::new(states),
            store: parts.store,
            keys: parts.keys,
            store_metrics: parts.store_metrics,
            record_clock: parts.record_clock,
        })
    }

    /// Reads the entries again that were damaged before this start, so that the status reports them at once.
    pub(crate) async fn recall_faults(&self, stored: &[StoredShard]) -> anyhow::Result<()> {
        StartCheck::new(Arc::clone(&self.registry))
            .recall_faults(stored)
            .await
            .context("read the list of damaged entries")
    }

    /// Starts the tasks that delete expired and purged records, move records to the bucket, age the retry window and check the disk.
    pub fn start_maintenance<F>(&self, maintenance: Maintenance<F>, tasks: &Tasks)
    where
        F: Fn(ShardUid) -> bool + Clone + Send + Sync + 'static,
    {
        let trimming = retention::trim_periodically(
            Arc::clone(&maintenance.catalog),
            Arc::clone(&self.registry),
            maintenance.is_local.clone(),
            Arc::clone(&self.record_clock),
            self.store_metrics.clone(),
            maintenance.retention_interval,
            tasks.stop_token(),
        );
        tasks.spawn_graceful("retention", trimming);

        let purging = purges::follow(
            Arc::clone(&maintenance.catalog),
            Arc::clone(&self.registry),
            maintenance.is_local.clone(),
            tasks.stop_token(),
        );
        tasks.spawn_graceful("purges", purging);
        let erasing = erase_purged(Arc::clone(&self.registry), tasks.stop_token());
        tasks.spawn_graceful("erasure", erasing);

        let space = SpaceWatch::new(Arc::clone(&self.registry), self.store_metrics.clone());
        let watching = space::watch(Arc::clone(&maintenance.catalog), space);
        tasks.spawn("free space", watching);

        let tiering = tiering::tier_periodically(
            maintenance.catalog,
            Arc::clone(&self.registry),
            maintenance.is_local,
            maintenance.tiering_clock,
        );
        tasks.spawn_finite("tiered storage", tiering);

        tasks.spawn("retry window", expire_tokens(Arc::clone(&self.registry)));

        let scrubbing = scrubbing::scrub_periodically(
            Arc::clone(&self.registry),
            maintenance.stored,
            self.store_metrics.clone(),
            maintenance.scrub,
            tasks.stop_token(),
        );
        tasks.spawn_finite("scrub", scrubbing);
    }

    /// Starts the tasks that save the histories of the clock and of the load for the next start. The simulation runs neither,
    /// because they write files on threads of their own.
    pub(crate) fn keep_histories(
        &self,
        keeper: ClockKeeper,
        catalog: Arc<dyn Catalog>,
        cache: StateCache,
        tasks: &Tasks,
    ) {
        tasks.spawn_graceful("clock", keeper.run(catalog, tasks.stop_token()));
        let recording = record_load_history(Arc::clone(&self.served), cache, tasks.stop_token());
        tasks.spawn_graceful("load history", recording);
    }

    /// Starts the task that applies changes of the key file. A new key only decrypts until `activation_delay` has passed.
    pub(crate) fn rotate_keys(
        &self,
        activation_delay: Duration,
        cache: StateCache,
        tasks: &Tasks,
    ) -> anyhow::Result<()> {
        let rotation = KeyRotation::new(&self.keys, activation_delay, cache)?;
        let registry = Arc::clone(&self.registry);
        let rotating = rotation.follow(move |keys| registry.reload_keys(keys));
        tasks.spawn_finite("key rotation", rotating);
        Ok(())
    }
}

/// The memory limits of the shards of a server. `inflight_bytes` is the memory for unfinished appends.
pub(crate) fn shard_limits(
    storage: &StorageOptions,
    memory: MemoryBudget,
    inflight_bytes: usize,
) -> ShardLimits {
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
