//! Measures the write load of all shards: with one Prometheus query, or from the counters of the pods while Prometheus
//! does not respond.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use anabranch_catalog::autoscaler::{LoadSource, ReplicaMeter};
use anabranch_domain::autoscale::{Reading, Sketches};
use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::{LoadCounts, PodName, ShardId, ShardUid, Timestamp};
use anabranch_shard_api::{RemoteShards, ShardClient as _};
use futures_util::future;
use futures_util::stream::{self, StreamExt as _};
use tracing::warn;

use super::prometheus::{Prometheus, Readings};

/// Pods that are queried at the same time.
const CONCURRENT_PODS_MAX: usize = 16;

/// The counters of one pod, by shard.
type Counts = HashMap<ShardUid, LoadCounts>;

/// The load of all shards at the last measurement, and the way to their sketches.
pub(super) struct Observer {
    prometheus: Option<Prometheus>,
    pods: Arc<RemoteShards>,
    /// Rates from the counters of the pods.
    meter: ReplicaMeter,
    latest: Result<Readings, Fallback>,
}

/// The measurement of a round without Prometheus.
struct Fallback {
    /// Why Prometheus gave no metrics.
    failure: String,
    readings: BTreeMap<ShardUid, Reading>,
}

impl Observer {
    pub(super) fn new(prometheus: Option<Prometheus>, pods: Arc<RemoteShards>) -> Self {
        Self {
            prometheus,
            pods,
            meter: ReplicaMeter::default(),
            latest: Ok(Readings::new()),
        }
    }

    /// Why the last measurement is not from Prometheus. None if it is.
    pub(super) fn prometheus_failure(&self) -> Option<&str> {
        let fallback = self.latest.as_ref().err();
        fallback.map(|fallback| fallback.failure.as_str())
    }

    /// Measures all shards of the snapshot.
    pub(super) async fn measure(&mut self, snapshot: &Snapshot, now: Timestamp) {
        let response = match &self.prometheus {
            Some(prometheus) => prometheus.readings(now).await,
            None => Err(anyhow::anyhow!("no Prometheus is configured")),
        };
        self.latest = match response {
            Ok(readings) => Ok(readings),
            Err(failure) => {
                let failure = format!("{failure:#}");
                // Logged once per outage.
                if self.latest.is_ok() {
                    warn!(
                        failure,
                        "no metrics from Prometheus, using the metrics of the pods"
                    );
                }
                Err(Fallback {
                    failure,
                    readings: self.query_pods(snapshot, now).await,
                })
            }
        };
    }

    async fn query_pods(
        &mut self,
        snapshot: &Snapshot,
        now: Timestamp,
    ) -> BTreeMap<ShardUid, Reading> {
        let shards: Vec<_> = snapshot
            .streams
            .values()
            .flat_map(|stream| stream.shards.values())
            .filter(|shard| shard.status.is_routable())
            .collect();
        self.meter
            .retain(&shards.iter().map(|shard| shard.uid).collect());
        let pods = shards.iter().flat_map(|shard| &shard.replicas).cloned();
        let by_pod = self.counts(pods.collect()).await;
        let readings = shards.into_iter().filter_map(|shard| {
            let replicas = shard.replicas.iter().map(|pod| {
                // A pod has no counters for a shard that it has not served yet.
                let of_shard =
                    |counts: &Counts| counts.get(&shard.uid).copied().unwrap_or_default();
                (pod, by_pod.get(pod).map(of_shard))
            });
            Some((shard.uid, self.meter.read(shard.uid, replicas, now)?))
        });
        readings.collect()
    }

    /// The counters of the pods that respond.
    async fn counts(&self, pods: BTreeSet<PodName>) -> HashMap<PodName, Counts> {
        let responses = stream::iter(pods).map(|pod| async move {
            let loads = self.pods.counters(&pod).await.ok()?;
            let counts = loads.into_iter().map(|load| (load.uid, load.counts));
            Some((pod, counts.collect::<Counts>()))
        });
        let responses = responses.buffer_unordered(CONCURRENT_PODS_MAX);
        responses.filter_map(future::ready).collect().await
    }
}

impl LoadSource for Observer {
    fn reading(&mut self, stream: &Stream, shard: &Shard, _: Timestamp) -> Option<Reading> {
        match &self.latest {
            Ok(readings) => {
                let name = (stream.name.as_str().to_owned(), shard.id);
                readings.get(&name).copied()
            }
            Err(fallback) => fallback.readings.get(&shard.uid).copied(),
        }
    }

    async fn sketches(&self, stream: &Stream, shards: &[ShardId], now: Timestamp) -> Sketches {
        let mut found = Vec::new();
        for id in shards {
            found.extend(stream.shards.get(id).cloned());
        }
        let sketches = stream::iter(found).map(|shard| async move {
            let sketch = self.pods.load_sketch(&shard, now).await;
            sketch.map(|sketch| (shard.id, sketch))
        });
        let sketches = sketches.buffer_unordered(CONCURRENT_PODS_MAX);
        sketches.filter_map(future::ready).collect().await
    }
}
