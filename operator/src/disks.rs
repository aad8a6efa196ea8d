//! Reads which shards are on the disks of the shard pods, and how much traffic they have. All controllers share the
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
use anabranch_domain::{LoadCounts, PodName, ShardUid};
use anabranch_shard_api::{
    Disk, KnownAddresses, RemoteHealth, RemoteLoads, ShardPods, ShardTraffic,
};
use futures_util::stream::{self, StreamExt as _};
use parking_lot::Mutex;
use tracing::debug;

use crate::byte_rates::{ByteRates, PodCounters};
use crate::routine::stretched;

/// More than the pods of a zone, so that its outage costs a refresh one timeout.
const CONCURRENT_REQUESTS: usize = 128;
/// A report that is younger is returned without new requests.
const REUSE_WITHIN: Duration = Duration::from_millis(250);
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// An older report does not say which pods are up or overloaded.
const REPORT_AGE_MAX: Duration = Duration::from_secs(15);
/// Interval between reads of the traffic counters.
const RATE_INTERVAL: Duration = Duration::from_secs(5);

/// The answers of all pods at one time.
#[derive(Debug, Clone)]
pub struct DiskReport {
    /// The catalog from before the requests.
    pub catalog_before: Arc<Snapshot>,
    /// Disks by pod. Pods that did not answer are missing.
    pub disks: BTreeMap<PodName, Disk>,
    /// No pod was asked before this time.
    pub started_at: Instant,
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
    /// Empty if the counters were not due, or could not be read.
    traffic: Vec<ShardTraffic>,
}

impl DiskAnswer {
    fn counters(&self, bytes: fn(&LoadCounts) -> u64) -> PodCounters {
        let of_shard = |shard: &ShardTraffic| (shard.uid, bytes(&shard.counts));
        PodCounters {
            pod: self.pod.clone(),
            bytes: self.traffic.iter().map(of_shard).collect(),
        }
    }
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
    write_rates: Mutex<ByteRates>,
    read_rates: Mutex<ByteRates>,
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
            write_rates: Mutex::default(),
            read_rates: Mutex::default(),
        }
    }

    /// Keeps the last report recent. Runs until dropped.
    pub async fn run(self: Arc<Self>) {
        loop {
            self.refresh().await;
            tokio::time::sleep(stretched(REFRESH_INTERVAL, &self.catalog.snapshot())).await;
        }
    }

    /// The last report, of any age. `None` before the first one.
    pub fn latest(&self) -> Option<Arc<DiskReport>> {
        self.latest.lock().clone()
    }

    /// The last report, unless it is too old to act on.
    pub fn recent(&self) -> Option<Arc<DiskReport>> {
        self.latest().filter(|report| {
            report.finished_at.elapsed() < stretched(REPORT_AGE_MAX, &report.catalog_before)
        })
    }

    /// Average bytes per second written to the shard over the last minutes. 0 if unknown.
    pub fn write_rate(&self, shard: ShardUid) -> u64 {
        self.write_rates.lock().bytes_per_second(shard)
    }

    /// Like [`Self::write_rate`], for the reads of all consumers.
    pub fn read_rate(&self, shard: ShardUid) -> u64 {
        self.read_rates.lock().bytes_per_second(shard)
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

        let started_at = Instant::now();
        let catalog_before = self.catalog.snapshot();
        let assigned = pods_with_replicas(&catalog_before).cloned();
        // Includes pods without assigned replicas: their disks can have leftover logs.
        let pods: BTreeSet<PodName> = assigned.chain(self.addresses.pods()).collect();
        let age = self.write_rates.lock().age(Instant::now());
        let are_counters_due = age.is_none_or(|age| age >= RATE_INTERVAL);
        let answers: Vec<_> = stream::iter(pods)
            .map(|pod| self.ask(pod, are_counters_due))
            .buffer_unordered(CONCURRENT_REQUESTS)
            .collect()
            .await;

        if are_counters_due {
            let update = |rates: &Mutex<ByteRates>, bytes: fn(&LoadCounts) -> u64| {
                let counters = answers.iter().flatten().map(|it| it.counters(bytes));
                rates
                    .lock()
                    .update(&counters.collect::<Vec<_>>(), Instant::now());
            };
            update(&self.write_rates, |counts| counts.accepted_bytes);
            update(&self.read_rates, |counts| counts.read_bytes);
        }

        let answers = answers.into_iter().flatten();
        let disks = answers.map(|answer| (answer.pod, answer.disk)).collect();
        let report = Arc::new(DiskReport {
            catalog_before,
            disks,
            started_at,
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
                debug!(%pod, %failure, "pod is unreachable");
                return None;
            }
        };
        let mut traffic = Vec::new();
        if are_counters_due {
            match self.loads.counters(&pod).await {
                Ok(counters) => traffic = counters,
                Err(failure) => debug!(%pod, %failure, "pod reports no traffic"),
            }
        }
        Some(DiskAnswer { pod, disk, traffic })
    }
}
