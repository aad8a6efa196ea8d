//! The bucket of every third seed. It delays, fails and loses responses. Pods move their records there, and the operator writes
//! restore points.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anabranch_backup::{Backup, BackupOptions, Claim, Installation, Resources};
use anabranch_bucket::{Backend, Bucket, BucketError, Faults, Listed, MemoryBackend};
use anabranch_catalog::Catalog as _;
use anabranch_domain::backup::{TailReport, TailRequest};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::shard_state::RecentCalls;
use anabranch_domain::tiering::ChunkName;
use anabranch_domain::{PodName, StreamUid, Timestamp};
use anabranch_process::Clock;
use anabranch_shard::{ShardRegistry, TierSettings, Tiering, upload_tail};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::catalog::SimulatedCatalog;
use crate::clock::MachineClock;
use crate::scenario::Scenario;
use crate::seeded_random::SeededRandom;
use crate::trace;

/// Records leave the disks at this age, so that runs need not take minutes. Gateways retry a put for ten seconds.
const LOCAL_RETENTION: Duration = Duration::from_secs(12);
/// The two minutes for which a pod keeps records for retries, less the local retention.
const TIERING_AHEAD: Duration = RecentCalls::AGE_MAX.saturating_sub(LOCAL_RETENTION);
const TAIL_TIMEOUT: Duration = Duration::from_secs(10);

type TailCall = (TailRequest, oneshot::Sender<TailReport>);

/// The time of the tiering rounds. It is ahead of the correct time, so that records leave the disks after [`LOCAL_RETENTION`].
pub(crate) struct TieringClock;

impl Clock for TieringClock {
    fn now(&self) -> Timestamp {
        MachineClock::default().now().plus(TIERING_AHEAD)
    }
}

pub(crate) struct SimulatedBucket {
    objects: Arc<MemoryBackend>,
    catalog: Arc<SimulatedCatalog>,
    /// The operator's calls for tails do not pass the simulated network.
    pods: Mutex<BTreeMap<PodName, mpsc::Sender<TailCall>>>,
    /// Only readers fetch a part of a chunk.
    cold_reads: AtomicU64,
}

impl SimulatedBucket {
    pub(crate) fn new(catalog: Arc<SimulatedCatalog>) -> Arc<Self> {
        Arc::new(Self {
            objects: MemoryBackend::new(),
            catalog,
            pods: Mutex::default(),
            cold_reads: AtomicU64::new(0),
        })
    }

    /// Another bucket with the objects of this moment.
    pub(crate) fn copy(&self) -> Arc<Self> {
        let copy = Self::new(Arc::clone(&self.catalog));
        for (name, bytes) in self.objects.objects() {
            copy.objects.insert(&name, bytes);
        }
        copy
    }

    pub(crate) fn client(self: &Arc<Self>) -> Bucket {
        Bucket::over("simulated", Arc::clone(self) as _)
    }

    pub(crate) fn cold_reads(&self) -> u64 {
        self.cold_reads.load(Ordering::Relaxed)
    }

    pub(crate) fn set_faults(&self, faults: Faults) {
        trace::note(|| format!("bucket: {faults:?}"));
        self.objects.set_faults(faults);
    }

    pub(crate) fn set_random_faults(&self, random: &SeededRandom) {
        self.set_faults(Faults {
            delay: Duration::from_millis(*random.pick(&[1, 1, 30, 30, 30, 400, 1_500])),
            fail_every: *random.pick(&[0, 0, 0, 30, 5]),
            lose_every: *random.pick(&[0, 0, 0, 30, 5]),
            is_down: random.chance_per_mille(100),
        });
    }

    /// Gives a pod this bucket, and serves its tails.
    pub(crate) fn connect(
        self: &Arc<Self>,
        pod: &PodName,
        registry: &Arc<ShardRegistry>,
        random: &SeededRandom,
        scenario: Scenario,
    ) {
        let settings = TierSettings {
            local_retention: match scenario {
                // No replica trims, so each read from the bucket is that of a replica that has moved.
                Scenario::Moves => Duration::from_hours(24),
                _ => TIERING_AHEAD + random.millis(1_000..=8_000),
            },
            memory_bytes: 1 << random.within(18..=24),
            chunk_bytes: 1 << random.within(11..=15),
        };
        Tiering::of(registry).set_bucket(self.client(), settings);

        let (calls, mut received) = mpsc::channel::<TailCall>(1);
        let mut pods = self.pods.lock().unwrap_or_else(PoisonError::into_inner);
        pods.insert(pod.clone(), calls);
        let registry = Arc::clone(registry);
        let pod = pod.clone();
        tokio::spawn(async move {
            while let Some((request, reply)) = received.recv().await {
                let _ = reply.send(upload_tail(&registry, pod.as_str(), &request).await);
            }
        });
    }

    /// Writes restore points and deletes what they no longer need, as the operator does.
    pub(crate) async fn back_up(self: Arc<Self>) {
        let options = BackupOptions {
            interval: Duration::from_secs(2),
            window: Some(Duration::from_secs(24)),
            recovery_key: None,
            name: "simulation".to_owned(),
        };
        let clock = Arc::<MachineClock>::default();
        let backup = Backup::new(self.client(), Claim::first(1), self, options, clock);
        if let Err(error) = backup.run(CancellationToken::new()).await {
            trace::violated("the backup continues", &error.to_string());
        }
    }
}

#[tonic::async_trait]
impl Installation for SimulatedBucket {
    fn snapshot(&self) -> Arc<Snapshot> {
        self.catalog.snapshot()
    }

    async fn resources(&self) -> Result<Resources, String> {
        Ok(Resources::default())
    }

    /// Asks all pods, because any may lead.
    async fn upload_tails(&self, _: &Snapshot, request: TailRequest) -> TailReport {
        let pods = self
            .pods
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let calls = pods.into_values().map(|pod| {
            let (reply, report) = oneshot::channel();
            let request = request.clone();
            timeout(TAIL_TIMEOUT, async move {
                pod.send((request, reply)).await.ok()?;
                report.await.ok()
            })
        });
        let mut calls = calls.collect::<FuturesUnordered<_>>();
        let mut ends = BTreeMap::new();
        while ends.len() < request.shards.len()
            && let Some(report) = calls.next().await
        {
            let report = report.ok().flatten().unwrap_or_default();
            ends.extend(report.into_iter().filter(|(_, end)| end.is_ok()));
        }
        ends.into_iter().collect()
    }

    fn is_deleted(&self, _: StreamUid) -> bool {
        false
    }
}

#[tonic::async_trait]
impl Backend for SimulatedBucket {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        if ChunkName::of_lost_marker(name).is_some() {
            trace::violated("no log loses an uploaded entry", name);
        }
        self.objects.put(name, bytes).await
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        let is_cold_read = range.is_some() && name.starts_with("shards/");
        let bytes = self.objects.get(name, range).await?;
        self.cold_reads
            .fetch_add(is_cold_read.into(), Ordering::Relaxed);
        Ok(bytes)
    }

    async fn list(
        &self,
        folder: &str,
        after: Option<&str>,
        max: usize,
    ) -> Result<Vec<Listed>, BucketError> {
        self.objects.list(folder, after, max).await
    }

    async fn delete(&self, name: &str) -> Result<(), BucketError> {
        self.objects.delete(name).await
    }

    fn is_simulated(&self) -> bool {
        true
    }
}
