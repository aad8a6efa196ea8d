//! Measures the load of the autoscaled shards: with one Prometheus query, and from the pods that it does not cover.
//!
//! All pods are asked at the same time, so a silent pod costs a round one timeout, however many streams it serves.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use anabranch_autoscale::Reading;
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::{PodName, ShardUid, Timestamp};
use anabranch_process::Clock;
use anabranch_shard_api::RemoteLoads;
use futures_util::future::join_all;
use tokio::time::timeout;
use tracing::{info, warn};

use super::pod_load::{NoResponse, PodLoad, Response};
use super::prometheus::Prometheus;
use super::status::Sources;

const POD_TIMEOUT: Duration = Duration::from_secs(3);
/// The shorter time limit for a pod that did not respond to its last call.
const SILENT_POD_TIMEOUT: Duration = Duration::from_secs(1);

/// An open shard to measure.
pub(super) struct MeasuredShard {
    pub uid: ShardUid,
    pub opened_at: Timestamp,
    /// All pods that may lead it or serve its reads.
    pub pods: Vec<PodName>,
}

/// Measures the load of the pods, keeps the last measurement, and fetches load sketches.
pub(super) struct Observer {
    prometheus: Option<Prometheus>,
    remote: RemoteLoads,
    pods: HashMap<PodName, PodLoad>,
    /// Pods that did not respond to their last call.
    silent: HashSet<PodName>,
    query_failure: Option<String>,
    /// Whether the last measurement had a failure of Prometheus, which is logged once.
    is_failing: bool,
}

/// How one load measurement went, for the metrics: the number of pods queried directly, and whether Prometheus is failing.
pub(super) struct Measurement {
    pub asked_pods: usize,
    pub is_prometheus_failing: bool,
}

impl Observer {
    pub(super) fn new(prometheus: Option<Prometheus>, remote: RemoteLoads) -> Self {
        Self {
            prometheus,
            remote,
            pods: HashMap::new(),
            silent: HashSet::new(),
            query_failure: None,
            is_failing: false,
        }
    }

    pub(super) async fn measure(
        &mut self,
        shards: &[&MeasuredShard],
        clock: &dyn Clock,
    ) -> Measurement {
        let mut newest_shards = HashMap::<&PodName, Timestamp>::new();
        for shard in shards {
            for pod in &shard.pods {
                let newest = newest_shards.entry(pod).or_insert(shard.opened_at);
                *newest = shard.opened_at.max(*newest);
            }
        }
        self.pods.retain(|pod, _| newest_shards.contains_key(pod));
        self.silent.retain(|pod| newest_shards.contains_key(pod));

        let queried = match &self.prometheus {
            Some(prometheus) if !shards.is_empty() => Some(prometheus.samples(clock.now()).await),
            _ => None,
        };
        let (mut samples, failure) = match queried.transpose() {
            Ok(samples) => (samples, None),
            Err(failure) => (None, Some(format!("{failure:#}"))),
        };
        self.query_failure = failure;

        let now = clock.now();
        let uncovered = newest_shards.iter().filter(|(pod, opened_at)| {
            let known = self.pods.get(**pod).zip(samples.as_ref());
            !known.is_some_and(|(load, samples)| load.is_covered(samples, **opened_at, now))
        });
        let responses = join_all(uncovered.map(|(pod, _)| self.reports_of(pod))).await;
        let asked_pods = responses.len();
        let mut responses: HashMap<_, _> = responses.into_iter().collect();
        for pod in newest_shards.into_keys() {
            let response = responses.remove(pod);
            if let Some(response) = &response {
                self.record_response(pod, response.is_ok());
            }
            let load = self.pods.entry(pod.clone()).or_default();
            load.update(samples.as_mut(), response, now);
        }

        self.log_failure(now);
        Measurement {
            asked_pods,
            is_prometheus_failing: self.is_failing,
        }
    }

    /// `None` if the load is unknown.
    pub(super) fn reading(&self, shard: &MeasuredShard) -> Option<Reading> {
        let reading = |pod| self.pods.get(pod)?.reading(shard.uid, shard.opened_at);
        Reading::of_replicas(shard.pods.iter().map(reading))
    }

    /// The state of the sources for these shards.
    pub(super) fn sources<'a>(
        &self,
        shards: impl IntoIterator<Item = &'a MeasuredShard>,
        now: Timestamp,
    ) -> Sources {
        let names = shards.into_iter().flat_map(|shard| &shard.pods);
        let pods: Vec<_> = names
            .filter_map(|pod| self.pods.get_key_value(pod))
            .collect();
        Sources {
            has_prometheus: self.prometheus.is_some(),
            prometheus_failure: self.prometheus_failure(pods.iter().copied(), now),
            silent_pod: pods
                .into_iter()
                .filter(|(_, load)| load.is_silent())
                .map(|(pod, _)| pod)
                .min()
                .cloned(),
        }
    }

    /// Fetches the load sketches of `shards`. It calls each pod once that receives their puts and has responded in this
    /// round.
    pub(super) async fn sketches(
        &mut self,
        shards: &[&MeasuredShard],
        now: Timestamp,
    ) -> HashMap<ShardUid, LoadSketch> {
        let mut by_pod = BTreeMap::<&PodName, Vec<ShardUid>>::new();
        for shard in shards {
            let has_sketch = |pod: &&PodName| {
                self.pods
                    .get(*pod)
                    .is_some_and(|load| load.has_writes(shard.uid) && !load.is_silent())
            };
            for pod in shard.pods.iter().filter(has_sketch) {
                by_pod.entry(pod).or_default().push(shard.uid);
            }
        }

        let calls = by_pod.iter().map(|(pod, uids)| {
            let call = self.remote.sketches(pod, uids);
            self.call_with_timeout(pod, call)
        });
        let responses = join_all(calls).await;
        let mut heaviest = HashMap::<ShardUid, LoadSketch>::new();
        for (pod, response) in by_pod.into_keys().zip(responses) {
            self.record_response(pod, response.is_some());
            // After a change of the leader, two pods have a sketch.
            for (uid, sketch) in response.into_iter().flatten() {
                let before = heaviest.get(&uid).map_or(0.0, |known| known.weight(now));
                if sketch.weight(now) > before {
                    heaviest.insert(uid, sketch);
                }
            }
        }
        heaviest
    }

    async fn reports_of<'a>(&self, pod: &'a PodName) -> (&'a PodName, Response) {
        let reports = self.call_with_timeout(pod, self.remote.reports(pod)).await;
        (pod, reports.ok_or(NoResponse))
    }

    async fn call_with_timeout<T, E>(
        &self,
        pod: &PodName,
        call: impl Future<Output = Result<T, E>>,
    ) -> Option<T> {
        let limit = if self.silent.contains(pod) {
            SILENT_POD_TIMEOUT
        } else {
            POD_TIMEOUT
        };
        timeout(limit, call).await.ok()?.ok()
    }

    fn record_response(&mut self, pod: &PodName, has_responded: bool) {
        if has_responded {
            self.silent.remove(pod);
        } else {
            self.silent.insert(pod.clone());
        }
    }

    /// Why Prometheus does not provide the reports of `pods`.
    fn prometheus_failure<'a>(
        &self,
        pods: impl Iterator<Item = (&'a PodName, &'a PodLoad)>,
        now: Timestamp,
    ) -> Option<String> {
        if let Some(failure) = &self.query_failure {
            return Some(format!("the query of Prometheus fails: {failure}"));
        }
        let (pod, gap) = pods
            .filter_map(|(pod, load)| Some((pod, load.lasting_gap(now)?)))
            .min_by_key(|(pod, _)| *pod)?;
        Some(format!("Prometheus has {gap} of pod {pod}"))
    }

    fn log_failure(&mut self, now: Timestamp) {
        let failure = self.prometheus_failure(self.pods.iter(), now);
        match (&failure, self.is_failing) {
            (Some(failure), false) => {
                warn!(failure, "metrics missing in Prometheus, asking the pods");
            }
            (None, true) => info!("no more failures of Prometheus"),
            _ => {}
        }
        self.is_failing = failure.is_some();
    }
}
