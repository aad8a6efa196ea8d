//! Asks every shard pod for its report at intervals, and publishes the health of all shards.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_catalog::{Catalog as _, StreamChange, stream_changes};
use anabranch_catalog_kube::OperatorCatalog;
use anabranch_domain::PodName;
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::health::pods_with_replicas;
use anabranch_process::{Clock as _, SystemClock};
use anabranch_shard_api::{DescribeError, KnownAddresses, RemoteHealth, ShardPods};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, sleep_until, timeout_at};
use tracing::debug;

use super::HealthReport;
use super::tracker::{Answer, Tracker};
use crate::routine::stretched;

/// It is stretched while no shard has a fault or changes.
const INTERVAL: Duration = Duration::from_secs(2);
/// The interval while there are new shards, whose stream becomes ready only with a report.
const INTERVAL_MIN: Duration = Duration::from_millis(250);
/// A round costs time in proportion to the shards, so with hundreds of them the shorter interval grows.
const INTERVAL_PER_SHARD: Duration = Duration::from_millis(1);
/// How long a round waits for answers. A later one is part of the next report.
const ROUND_TIMEOUT: Duration = Duration::from_millis(500);
/// The first round has no earlier answers, so it waits until every request has ended.
const FIRST_ROUND_TIMEOUT: Duration = Duration::from_secs(10);
/// A report counts as missing once the next one is overdue by this much.
const OVERDUE_MAX: Duration = Duration::from_secs(13);
const ADDRESS_POLL_INTERVAL: Duration = Duration::from_millis(100);
const ADDRESS_POLLS_MAX: u32 = 20;

pub struct HealthMonitor {
    catalog: Arc<OperatorCatalog>,
    remote: RemoteHealth,
    addresses: Arc<KnownAddresses>,
    latest: watch::Sender<Option<Arc<HealthReport>>>,
    report_wanted: Notify,
}

impl HealthMonitor {
    pub fn new(
        catalog: Arc<OperatorCatalog>,
        pods: Arc<ShardPods>,
        addresses: Arc<KnownAddresses>,
    ) -> Self {
        Self {
            catalog,
            remote: RemoteHealth::new(pods),
            addresses,
            latest: watch::Sender::new(None),
            report_wanted: Notify::new(),
        }
    }

    /// `None` before the first round, and if the last report is too old to act on.
    pub fn latest(&self) -> Option<Arc<HealthReport>> {
        let latest = self.latest.borrow().clone();
        latest.filter(|report| {
            let excess = report.observed_since.elapsed().checked_sub(OVERDUE_MAX);
            excess.is_none_or(|excess| excess < stretched(INTERVAL, &self.catalog.snapshot()))
        })
    }

    /// Says that a controller waits for the next report, so that the interval until then is not stretched.
    pub fn request_report(&self) {
        self.report_wanted.notify_one();
    }

    /// Reports a change when a lasting fault begins or ends, or a shard is observed for the first time.
    pub fn subscribe(&self) -> watch::Receiver<Option<Arc<HealthReport>>> {
        self.latest.subscribe()
    }

    /// Runs until dropped.
    pub async fn run(self: Arc<Self>) {
        self.wait_for_addresses().await;
        let mut tracker = Tracker::default();
        let mut requests = FuturesUnordered::new();
        let mut waiting = BTreeSet::new();
        let mut round_timeout = FIRST_ROUND_TIMEOUT;
        let mut versions = self.catalog.subscribe();
        loop {
            let start = tokio::time::Instant::now();
            let catalog = self.catalog.snapshot();
            let pods = self.pods(&catalog);
            for pod in &pods {
                if waiting.insert(pod.clone()) {
                    requests.push(self.ask(pod.clone(), Arc::clone(&catalog)));
                }
            }
            while let Ok(Some((pod, answer))) =
                timeout_at(start + round_timeout, requests.next()).await
            {
                waiting.remove(&pod);
                tracker.record(pod, answer);
            }

            tracker.retain(&pods);

            let known_voters = |stream: &_| self.catalog.replicas().reported_voters(stream);
            let now = Instant::now();
            let wall_clock = SystemClock.now();
            let report = tracker.report(&self.catalog.snapshot(), known_voters, now, wall_clock);
            let is_calm = report.is_calm() && !tracker.has_broken_links();
            let mut longest = if is_calm && waiting.is_empty() {
                stretched(INTERVAL, &catalog)
            } else {
                INTERVAL
            };
            self.publish(report);

            // Wait for the next round, and record the answers that arrive late.
            let shards = catalog
                .streams
                .values()
                .map(|stream| stream.shards.len())
                .sum::<usize>();
            let round_cost = INTERVAL_PER_SHARD * u32::try_from(shards).unwrap_or(u32::MAX);
            let shortest = round_cost.clamp(INTERVAL_MIN, INTERVAL);
            let mut checked = self.catalog.snapshot();
            let mut is_urgent = checked
                .streams
                .values()
                .any(|it| has_new_shards(&tracker, it));
            loop {
                let interval = if is_urgent { shortest } else { longest };
                tokio::select! {
                    () = sleep_until(start + interval) => break,
                    () = self.report_wanted.notified() => longest = INTERVAL,
                    Some((pod, answer)) = requests.next() => {
                        waiting.remove(&pod);
                        tracker.record(pod, answer);
                    }
                    Ok(()) = versions.changed(), if interval > shortest => {
                        let current = self.catalog.snapshot();
                        is_urgent = has_gained_shards(&tracker, &checked, &current);
                        checked = current;
                    }
                }
            }
            round_timeout = stretched(ROUND_TIMEOUT, &catalog).min(INTERVAL);
        }
    }

    /// Waits briefly for the first list of pods. Otherwise a new operator could find pods unreachable only because it
    /// has not listed them yet.
    async fn wait_for_addresses(&self) {
        for _ in 0..ADDRESS_POLLS_MAX {
            if !self.addresses.pods().is_empty() {
                return;
            }
            sleep(ADDRESS_POLL_INTERVAL).await;
        }
    }

    /// The pods to ask. They include pods without assigned replicas, because those may still vote.
    fn pods(&self, catalog: &Snapshot) -> BTreeSet<PodName> {
        let assigned = pods_with_replicas(catalog).cloned();
        assigned.chain(self.addresses.pods()).collect()
    }

    async fn ask(&self, pod: PodName, catalog_before: Arc<Snapshot>) -> (PodName, Answer) {
        let asked_at = Instant::now();
        let mut answer = Answer {
            asked_at,
            catalog_before,
            report: None,
            is_unsupported: false,
            closed: BTreeSet::new(),
            awaiting: BTreeSet::new(),
        };
        match self.remote.pod_answer(&pod).await {
            Ok(of_pod) => {
                answer.report = Some(Arc::new(of_pod.report));
                answer.closed = of_pod.closed;
                answer.awaiting = of_pod.awaiting;
            }
            Err(DescribeError::Unsupported(_)) => answer.is_unsupported = true,
            Err(failure) => debug!(%pod, %failure, "pod is unreachable"),
        }
        (pod, answer)
    }

    /// Stores `report`, and wakes the subscribers if its faults differ from those of the previous report.
    fn publish(&self, report: HealthReport) {
        fn faults(report: &HealthReport) -> impl Iterator<Item = impl PartialEq> {
            report.shards.iter().map(|(uid, shard)| {
                (
                    *uid,
                    shard.lasting_writes,
                    shard.has_lasting_fault,
                    shard.health.is_fully_replicated(),
                    shard.handover,
                    shard.has_accepted_writes,
                )
            })
        }
        self.latest.send_if_modified(|latest| {
            let is_same = latest.as_ref().is_some_and(|previous| {
                faults(previous).eq(faults(&report)) && previous.broken_links == report.broken_links
            });
            *latest = Some(Arc::new(report));
            !is_same
        });
    }
}

fn has_new_shards(tracker: &Tracker, stream: &Stream) -> bool {
    tracker.has_new_shards(stream, Instant::now(), SystemClock.now())
}

/// Whether a stream that has changed between two versions of the catalog has new shards.
fn has_gained_shards(tracker: &Tracker, before: &Snapshot, current: &Snapshot) -> bool {
    let changes = stream_changes(before, current);
    changes.into_iter().any(|change| match change {
        StreamChange::Created(after) | StreamChange::Updated { after, .. } => {
            has_new_shards(tracker, after)
        }
        StreamChange::Deleted(_) => false,
    })
}
