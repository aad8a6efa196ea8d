//! Reads which shards are on the disks of the shard pods, and how much is written to them. All controllers share the
//! answers.
//!
//! Concurrent callers, and callers shortly after, get the same report. A report includes the catalog from before the
//! requests: the disks say nothing about a shard that was created later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::KubernetesCatalog;
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::health::pods_with_replicas;
use anabranch_domain::{PodName, ShardUid};
use anabranch_shard_api::{Disk, KnownAddresses, RemoteShards};
use futures_util::stream::{self, StreamExt as _};
use tracing::debug;

use crate::write_rates::WriteRates;

const CONCURRENT_REQUESTS: usize = 16;
/// A report that is younger is returned without new requests.
const REUSE_WITHIN: Duration = Duration::from_millis(250);
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between reads of the write counters.
const WRITE_RATE_INTERVAL: Duration = Duration::from_secs(5);

/// The answers of all pods at one time.
#[derive(Debug, Clone)]
pub struct DiskReport {
    /// The catalog from before the requests.
    pub catalog_before: Arc<Snapshot>,
    /// Disks by pod. Pods that did not answer are missing.
    pub disks: BTreeMap<PodName, Disk>,
    /// When the last pod had answered.
    pub finished_at: Instant,
}

impl DiskReport {
    /// Whether `pod` has throttled puts for `duration` because it is full.
    pub fn is_overloaded(&self, pod: &PodName, duration: Duration) -> bool {
        let disk = self.disks.get(pod);
        disk.is_some_and(|it| it.overloaded_secs >= duration.as_secs())
    }
}

pub struct DiskMonitor {
    catalog: Arc<KubernetesCatalog>,
    remote: Arc<RemoteShards>,
    addresses: Arc<KnownAddresses>,
    request_lock: tokio::sync::Mutex<()>,
    latest: Mutex<Option<Arc<DiskReport>>>,
    rates: Mutex<WriteRates>,
}

impl DiskMonitor {
    pub fn new(
        catalog: Arc<KubernetesCatalog>,
        remote: Arc<RemoteShards>,
        addresses: Arc<KnownAddresses>,
    ) -> Self {
        Self {
            catalog,
            remote,
            addresses,
            request_lock: tokio::sync::Mutex::default(),
            latest: Mutex::default(),
            rates: Mutex::default(),
        }
    }

    /// Keeps the last report recent. Runs until dropped.
    pub async fn run(self: Arc<Self>) {
        loop {
            self.refresh().await;
            tokio::time::sleep(REFRESH_INTERVAL).await;
        }
    }

    /// The last report, of any age. `None` before the first one.
    pub fn latest(&self) -> Option<Arc<DiskReport>> {
        let latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        latest.clone()
    }

    /// Average bytes per second written to the shard over the last minutes. 0 if unknown.
    pub fn write_rate(&self, shard: ShardUid) -> u64 {
        self.rates().bytes_per_second(shard)
    }

    fn rates(&self) -> MutexGuard<'_, WriteRates> {
        self.rates.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the disks of all pods, unless the last report is recent.
    pub async fn refresh(&self) -> Arc<DiskReport> {
        let _guard = self.request_lock.lock().await;
        if let Some(latest) = self
            .latest()
            .filter(|latest| latest.finished_at.elapsed() < REUSE_WITHIN)
        {
            return latest;
        }
        let catalog_before = self.catalog.snapshot();
        let assigned = pods_with_replicas(&catalog_before).cloned();
        // Includes pods without assigned replicas: their disks can have leftover logs.
        let pods: BTreeSet<PodName> = assigned.chain(self.addresses.pods()).collect();
        let age = self.rates().age(Instant::now());
        let is_due = age.is_none_or(|age| age >= WRITE_RATE_INTERVAL);
        let requests = stream::iter(pods.into_iter().map(|pod| async move {
            let disk = match self.remote.disk_unless_silent(&pod).await {
                Ok(disk) => disk,
                Err(failure) => {
                    debug!(%pod, failure, "pod is unreachable");
                    return None;
                }
            };
            let accepted_bytes = if is_due {
                self.accepted_bytes(&pod).await
            } else {
                None
            };
            Some((pod, disk, accepted_bytes))
        }));
        let answers: Vec<_> = requests
            .buffer_unordered(CONCURRENT_REQUESTS)
            .collect()
            .await;
        let mut disks = BTreeMap::new();
        let mut accepted_bytes = Vec::new();
        for (pod, disk, counts) in answers.into_iter().flatten() {
            accepted_bytes.extend(counts.map(|counts| (pod.clone(), counts)));
            disks.insert(pod, disk);
        }
        if is_due {
            self.rates().update(&accepted_bytes, Instant::now());
        }
        let report = Arc::new(DiskReport {
            catalog_before,
            disks,
            finished_at: Instant::now(),
        });
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        *latest = Some(Arc::clone(&report));
        report
    }

    /// Bytes that the pod has accepted since it started, by shard.
    async fn accepted_bytes(&self, pod: &PodName) -> Option<Vec<(ShardUid, u64)>> {
        match self.remote.counters(pod).await {
            Ok(loads) => {
                let counts = loads.into_iter();
                Some(
                    counts
                        .map(|it| (it.uid, it.counts.accepted_bytes))
                        .collect(),
                )
            }
            Err(failure) => {
                debug!(%pod, %failure, "pod reports no write rates");
                None
            }
        }
    }
}
