//! A shard pod: the components of the real process, connected as in its `main`, on a simulated disk and network.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use anabranch::standalone;
use anabranch_catalog::Catalog;
use anabranch_domain::quota::Limits;
use anabranch_domain::{PodName, ReplicaId};
use anabranch_process::{Clock, Entropy as _};
use anabranch_queue_state::RestoreQueues;
use anabranch_queues::protocol::OPERATION;
use anabranch_raft::{Journal, Peers, RaftServer};
use anabranch_shard::{
    Scrubber, ServedShards, ShardLimits, ShardManifest, ShardMetrics, ShardRegistry, ShardServer,
    StoreMetrics, Throttles,
};
use anabranch_shard_api::KeyFile;
use anabranch_state::LocalStates;
use anabranch_store::Store;
use anabranch_tables::RestoreTables;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;

use crate::bucket::SimulatedBucket;
use crate::catalog::SimulatedCatalog;
use crate::clock::MachineClock;
use crate::disk::{DiskImage, MountedDisk};
use crate::network::{self, PORT, SimulatedNetwork};
use crate::scenario::Scenario;
use crate::seeded_random::SeededRandom;
use crate::trace;

/// Interval between trims of expired records.
const TRIM_INTERVAL: Duration = Duration::from_millis(700);

/// Interval between steps of the scrub.
const SCRUB_INTERVAL: Duration = Duration::from_secs(1);

/// The parts of a pod that survive its process.
pub(crate) struct PodHost {
    pub(crate) name: PodName,
    catalog: Arc<SimulatedCatalog>,
    bucket: Option<Arc<SimulatedBucket>>,
    pub(crate) clock: Arc<MachineClock>,
    image: Mutex<Arc<DiskImage>>,
    random: SeededRandom,
    stop: Notify,
    /// That of the running process.
    registry: Mutex<Weak<ShardRegistry>>,
}

impl PodHost {
    pub(crate) fn new(
        name: PodName,
        catalog: Arc<SimulatedCatalog>,
        bucket: Option<Arc<SimulatedBucket>>,
        image: Arc<DiskImage>,
        random: SeededRandom,
    ) -> Arc<Self> {
        Arc::new(Self {
            name,
            catalog,
            bucket,
            clock: Arc::default(),
            image: Mutex::new(image),
            random,
            stop: Notify::new(),
            registry: Mutex::default(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Arc<DiskImage>> {
        self.image.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn image(&self) -> Arc<DiskImage> {
        Arc::clone(&self.lock())
    }

    pub(crate) fn replace_image(&self, image: Arc<DiskImage>) {
        *self.lock() = image;
    }

    fn registry(&self) -> MutexGuard<'_, Weak<ShardRegistry>> {
        self.registry.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The logs of the running process.
    pub(crate) fn journals(&self) -> Vec<Arc<Journal>> {
        let Some(registry) = self.registry().upgrade() else {
            return Vec::new();
        };
        let registered = registry.registered().into_iter();
        let shards = registered.filter_map(|(uid, _)| registry.get(uid));
        shards.map(|shard| Arc::clone(shard.journal())).collect()
    }

    /// Makes `registry` that of the running process. Its scrub finds the followers of idle shards that have forgotten writes.
    fn adopt(self: &Arc<Self>, registry: &Arc<ShardRegistry>, scenario: Scenario) {
        *self.registry() = Arc::downgrade(registry);
        if scenario == Scenario::PowerLoss {
            tokio::spawn(Arc::clone(self).set_async_durability(Arc::clone(registry)));
        }
        if scenario != Scenario::Mixed {
            let mut scrubber = Scrubber::new(Arc::clone(registry));
            tokio::spawn(async move {
                loop {
                    tokio::time::sleep(SCRUB_INTERVAL).await;
                    // The next step repeats one that has failed.
                    let _ = scrubber.step().await;
                }
            });
        }
    }

    async fn set_async_durability(self: Arc<Self>, registry: Arc<ShardRegistry>) {
        let mut versions = self.catalog.subscribe();
        loop {
            if let Some(stream) = self.catalog.stream() {
                registry.set_async_durability(stream.shards.values().map(|it| it.uid).collect());
            }
            if versions.changed().await.is_err() {
                return;
            }
        }
    }

    /// Shuts the process down gracefully, like SIGTERM.
    pub(crate) fn stop(&self) {
        self.stop.notify_one();
    }

    /// Runs the process until it is stopped.
    pub(crate) async fn run(self: Arc<Self>, scenario: Scenario) -> turmoil::Result {
        // Discards a stop request to the previous process that crashed before handling it.
        let _ = futures_util::FutureExt::now_or_never(self.stop.notified());
        let store: Arc<dyn Store> = MountedDisk::mount(self.image());
        let manifest = ShardManifest::open(Arc::clone(&store), self.random.random_u128()).await?;
        let manifest = Arc::new(manifest);
        let own = ReplicaId {
            node: manifest.node(),
            pod: self.name.clone(),
        };
        trace::note(|| format!("{} starts, disk {:016x}", own.pod, own.node));
        let keys = Arc::new(KeyFile::none());
        let clock: Arc<dyn Clock> = Arc::clone(&self.clock) as _;
        let incarnation = u64::try_from(self.random.random_u128() >> 64).unwrap_or_default();
        let locate = Box::new(|pod: &PodName| Some(format!("http://{pod}:{PORT}")));
        let connector = Arc::new(SimulatedNetwork);
        let peers = Peers::over(connector, own.pod.clone(), own.node, incarnation, locate);
        let registry = ShardRegistry::replicated(
            Arc::clone(&store),
            self.limits(),
            keys.ring(),
            Arc::clone(&clock),
            Arc::clone(&peers),
        );
        let registry = Arc::new(registry);
        self.adopt(&registry, scenario);
        let limits = Limits::unlimited();
        let served = ServedShards::new(
            Arc::clone(&registry),
            Throttles::new(limits.shard),
            ShardMetrics::register(&prometheus::Registry::new())?,
            String::new(),
            Arc::clone(&clock),
        );
        let is_ours = Arc::clone(&manifest);
        let stop = CancellationToken::new();
        let ending = CancellationToken::new();
        let trimming = standalone::trim_periodically(
            Arc::clone(&self.catalog) as Arc<dyn Catalog>,
            Arc::clone(&registry),
            move |shard| is_ours.has(shard),
            // The real clock bounds jumps ahead, but here days really pass at once.
            clock,
            StoreMetrics::register(&prometheus::Registry::new())?,
            TRIM_INTERVAL,
            stop.clone(),
        );
        tokio::spawn(trimming);
        let account = self.catalog.snapshot().account.clone();
        let tables = RestoreTables {
            account: account.id,
            region: account.region.clone(),
            table_bytes_max: 64 << 20,
        };
        let states = LocalStates::new(
            Arc::clone(&registry),
            Arc::new(tables),
            Arc::clone(&keys),
            Arc::clone(&self.clock) as _,
            &prometheus::Registry::new(),
        )?
        .with_kind(OPERATION, Arc::new(RestoreQueues));
        let service = ShardServer {
            served: Arc::new(served),
            manifest,
            keys,
            store,
            states: Arc::new(states),
            own,
            shutdown: ending.clone(),
        };
        service.register_shards()?;
        if let Some(bucket) = &self.bucket {
            bucket.connect(&self.name, (&registry, &service.manifest), &self.random);
        }
        let replicas = RaftServer::new(
            Arc::clone(&peers),
            Arc::clone(&registry) as _,
            ending.clone(),
        );
        let leading = tokio::spawn(Arc::clone(&registry).lead_leaderless_shards());
        let ends = ending.clone();
        let serving = Server::builder()
            .add_service(service.into_service())
            .add_service(replicas.into_service())
            .serve_with_incoming_shutdown(network::incoming().await?, async move {
                ends.cancelled().await;
            });
        let serving = tokio::spawn(serving);
        self.stop.notified().await;
        trace::note(|| format!("{} stops", self.name));
        peers.leave().await;
        registry.transfer_leadership().await;
        ending.cancel();
        let grace = Duration::from_secs(2);
        let _ = tokio::time::timeout(grace, serving).await;
        leading.abort();
        stop.cancel();
        registry.stop().await;
        trace::note(|| format!("{} stopped", self.name));
        Ok(())
    }

    /// Shards become idle sooner than in production, so that the simulation also covers waking them.
    fn limits(&self) -> ShardLimits {
        ShardLimits {
            idle_after: self.random.millis(1_000..=10_000),
            // A small cache, so that some reads come from the disk.
            tail_cache_bytes_max: self.random.below(64 << 10),
            // From very slow, where catching up takes seconds, to unlimited in practice.
            catch_up_bytes_per_sec: Some(1 << self.random.within(13..=25)),
            ..ShardLimits::default()
        }
    }
}
