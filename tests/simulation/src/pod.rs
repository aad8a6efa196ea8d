//! A shard pod: the assembly and the background tasks of the real process, on a simulated disk and network.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use anabranch_catalog::Catalog;
use anabranch_domain::PodName;
use anabranch_domain::catalog::Account;
use anabranch_domain::quota::Limits;
use anabranch_raft::Journal;
use anabranch_server::Process;
use anabranch_server::shards::{Maintenance, Pod, PodIdentity, ScrubOptions, ShardParts, Shards};
use anabranch_shard::{ShardLimits, ShardRegistry, StoreMetrics, Throttles};
use anabranch_shard_api::KeyFile;
use anabranch_store::Store;
use tokio::sync::Notify;

use crate::bucket::{SimulatedBucket, TieringClock};
use crate::catalog::SimulatedCatalog;
use crate::clock::MachineClock;
use crate::disk::{DiskImage, MountedDisk};
use crate::network::{self, PORT, SimulatedNetwork};
use crate::scenario::Scenario;
use crate::seeded_random::SeededRandom;
use crate::trace;

/// Interval between trims of expired records.
const TRIM_INTERVAL: Duration = Duration::from_millis(700);

/// The pause between two complete scrubs.
const SCRUB_INTERVAL: Duration = Duration::from_secs(1);

/// How long a stop waits for calls, and then for background tasks.
const STOP_GRACE: Duration = Duration::from_secs(2);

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
        let shards = registered.filter_map(|shard| registry.get(shard.uid));
        shards.map(|shard| Arc::clone(shard.journal())).collect()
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
        let pod = self.assemble().await?;
        let registry = &pod.shards.registry;
        *self.registry() = Arc::downgrade(registry);
        if scenario == Scenario::PowerLoss {
            tokio::spawn(Arc::clone(&self).set_async_durability(Arc::clone(registry)));
        }

        pod.register_shards()?;
        if let Some(bucket) = &self.bucket {
            bucket.connect(&self.name, registry, &self.random, scenario);
        }
        self.start_maintenance(&pod, scenario);
        let connections = network::incoming().await?;
        let relay = pod.relay(
            Arc::new(SimulatedNetwork),
            network::addresses(&self.catalog.pods),
        );
        pod.serve(relay.add_to(pod.start_services()), connections);

        tokio::select! {
            () = self.stop.notified() => {}
            failure = pod.process.background.failure() => return Err(failure.into()),
        }
        trace::note(|| format!("{} stops", self.name));
        pod.stop(STOP_GRACE).await;
        trace::note(|| format!("{} stopped", self.name));
        Ok(())
    }

    async fn assemble(&self) -> anyhow::Result<Pod> {
        let store: Arc<dyn Store> = MountedDisk::mount(self.image());
        let locate = |pod: &PodName| Some(format!("http://{pod}:{PORT}"));
        let identity = PodIdentity::open(
            Arc::clone(&store),
            self.name.clone(),
            &self.random,
            Arc::new(SimulatedNetwork),
            locate,
        )
        .await?;
        // Raft runs over compressed and plain connections.
        identity.peers.set_zones(|pod| pod.as_str().ends_with('1'));
        trace::note(|| format!("{} starts, disk {:016x}", self.name, identity.own.node));

        let metrics = prometheus::Registry::new();
        let parts = ShardParts {
            store,
            store_metrics: StoreMetrics::register(&metrics)?,
            keys: Arc::new(KeyFile::none()),
            // The guarded clock of a real pod bounds jumps ahead, but here days really pass at once.
            record_clock: Arc::clone(&self.clock) as _,
            system_clock: Arc::clone(&self.clock) as _,
            peers: Some(Arc::clone(&identity.peers)),
            limits: self.limits(),
            throttles: Throttles::new(Limits::unlimited().shard),
            reporter: String::new(),
            account: Account::clone(&self.catalog.snapshot().account),
            table_bytes_max: 64 << 20,
        };
        Ok(Pod {
            identity,
            shards: Shards::assemble(parts, &metrics)?,
            process: Process::default(),
        })
    }

    fn start_maintenance(&self, pod: &Pod, scenario: Scenario) {
        // The scrub finds the followers of idle shards that have forgotten writes, which these scenarios do not cause.
        let scrub_rate = if scenario == Scenario::Mixed || scenario.is_lasting() {
            0
        } else {
            4 << 20
        };
        let manifest = Arc::clone(&pod.identity.manifest);
        let maintenance = Maintenance {
            catalog: Arc::clone(&self.catalog) as _,
            is_local: move |shard| manifest.has(shard),
            stored: pod.shards.registry.registered(),
            retention_interval: TRIM_INTERVAL,
            scrub: ScrubOptions {
                bytes_per_second: scrub_rate,
                interval: SCRUB_INTERVAL,
            },
            tiering_clock: Arc::new(TieringClock),
        };
        pod.shards
            .start_maintenance(maintenance, &pod.process.background);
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
