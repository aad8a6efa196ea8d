//! Reads which shards are on the disks of the shard pods, and how much is written to them. All controllers share the
//! answers.
//!
//! Concurrent callers, and callers shortly after, get the same report. A report includes the catalog from before the
//! requests: the disks say nothing about a shard that was created later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::OperatorCatalog;
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::health::pods_with_replicas;
use anabranch_domain::{PodName, ShardUid};
use anabranch_shard_api::{Disk, KnownAddresses, RemoteHealth, RemoteLoads, ShardPods};
use futures_util::stream::{self, StreamExt as _};
use parking_lot::Mutex;
use tracing::debug;

use crate::write_rates::{PodCounters, WriteRates};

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
    /// Whether `pod` has throttled puts for at least `duration` because it is overloaded.
    pub fn is_overloaded(&self, pod: &PodName, duration: Duration) -> bool {
        let disk = self.disks.get(pod);
        disk.is_some_and(|disk| disk.overloaded_secs >= duration.as_secs())
    }
}

/// What one pod has answered.
struct DiskAnswer {
    pod: PodName,
    disk: Disk,
    /// `None` if the counters were not due, or could not be read.
    counters: Option<PodCounters>,
}

/// Asks the shard pods for the content of their disks, and keeps the latest answers.
pub struct DiskMonitor {
    catalog: Arc<OperatorCatalog>,
    health: RemoteHealth,
    loads: RemoteLoads,
    addresses: Arc<KnownAddresses>,
    /// Held during a refresh, so that concurrent callers share its report.
    request_lock: tokio::sync::Mutex<()>,
    latest: Mutex<Option<Arc<DiskReport>>>,
    rates: Mutex<WriteRates>,
}

impl DiskMonitor {
    pub fn new(
        catalog: Arc<OperatorCatalog>,
        pods: Arc<ShardPods>,
        addresses: Arc<KnownAddresses>,
    ) -> Self {
        Self {
            catalog,
            health: RemoteHealth::new(Arc::clone(&pods)),
            loads: RemoteLoads::new(pods),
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
        self.latest.lock().clone()
    }

    /// Average bytes per second written to the shard over the last minutes. 0 if unknown.
    pub fn write_rate(&self, shard: ShardUid) -> u64 {
        self.rates.lock().bytes_per_second(shard)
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
        let age = self.rates.lock().age(Instant::now());
        let are_counters_due = age.is_none_or(|age| age >= WRITE_RATE_INTERVAL);
        let answers: Vec<_> = stream::iter(pods)
            .map(|pod| self.ask(pod, are_counters_due))
            .buffer_unordered(CONCURRENT_REQUESTS)
            .collect()
            .await;

        let mut disks = BTreeMap::new();
        let mut counters = Vec::new();
        for answer in answers.into_iter().flatten() {
            counters.extend(answer.counters);
            disks.insert(answer.pod, answer.disk);
        }
        if are_counters_due {
            self.rates.lock().update(&counters, Instant::now());
        }

        let report = Arc::new(DiskReport {
            catalog_before,
            disks,
            finished_at: Instant::now(),
        });
        *self.latest.lock() = Some(Arc::clone(&report));
        report
    }

    /// Returns `None` if the pod does not answer.
    async fn ask(&self, pod: PodName, are_counters_due: bool) -> Option<DiskAnswer> {
        let disk = match self.health.disk_unless_silent(&pod).await {
            Ok(disk) => disk,
            Err(failure) => {
                debug!(%pod, failure, "pod is unreachable");
                return None;
            }
        };
        let counters = if are_counters_due {
            self.read_counters(&pod).await
        } else {
            None
        };
        Some(DiskAnswer {
            pod,
            disk,
            counters,
        })
    }

    async fn read_counters(&self, pod: &PodName) -> Option<PodCounters> {
        match self.loads.counters(pod).await {
            Ok(loads) => Some(PodCounters {
                pod: pod.clone(),
                accepted_bytes: loads
                    .into_iter()
                    .map(|load| (load.uid, load.counts.accepted_bytes))
                    .collect(),
            }),
            Err(failure) => {
                debug!(%pod, %failure, "pod reports no write rates");
                None
            }
        }
    }
}
