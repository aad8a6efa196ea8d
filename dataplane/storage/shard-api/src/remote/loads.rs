//! Reads the traffic of shards from the pods that serve them. Only the leader counts appends, and every replica the reads
//! that it served, so the traffic of a shard is the sum over its replicas.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::Shard;
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::{
    LoadCounts, LoadPeriod, PastTraffic, PodName, Resolution, ShardUid, Timestamp,
};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream;
use tonic::Status;
use tracing::debug;

use crate::load_reports::PodReports;
use crate::pods::responses::within;
use crate::proto as pb;
use crate::{ShardPods, ShardTraffic, messages};

/// A later response would be about a load that has changed.
const LOADS_TIMEOUT: Duration = Duration::from_secs(3);
/// Pods that are asked at the same time.
const CONCURRENT_PODS_MAX: usize = 16;

/// Reads the traffic of shards from their pods.
#[derive(Clone, Debug)]
pub struct RemoteLoads {
    pods: Arc<ShardPods>,
}

impl RemoteLoads {
    pub fn new(pods: Arc<ShardPods>) -> Self {
        Self { pods }
    }

    /// Returns the counters of all shards of a pod.
    pub async fn counters(&self, pod: &PodName) -> Result<Vec<ShardTraffic>, Status> {
        self.loads(pod, pb::LoadsRequest::default()).await
    }

    /// Returns the load reports of a pod.
    pub async fn reports(&self, pod: &PodName) -> Result<PodReports, Status> {
        let request = pb::LoadsRequest {
            sketches_of: Vec::new(),
            is_only_sketched: true,
            with_reports: true,
        };
        let mut client = self.pods.client(pod)?;
        let response = within(LOADS_TIMEOUT, client.loads(request)).await?;
        PodReports::of(response).map_err(|malformed| Status::internal(malformed.to_string()))
    }

    /// Returns the load sketches that a pod has of these shards.
    pub async fn sketches(
        &self,
        pod: &PodName,
        shards: &[ShardUid],
    ) -> Result<Vec<(ShardUid, LoadSketch)>, Status> {
        let request = pb::LoadsRequest {
            sketches_of: uids_to(shards),
            is_only_sketched: true,
            with_reports: false,
        };
        let loads = self.loads(pod, request).await?.into_iter();
        Ok(loads
            .filter_map(|load| Some((load.uid, load.sketch?)))
            .collect())
    }

    async fn loads(
        &self,
        pod: &PodName,
        request: pb::LoadsRequest,
    ) -> Result<Vec<ShardTraffic>, Status> {
        let mut client = self.pods.client(pod)?;
        let response = within(LOADS_TIMEOUT, client.loads(request)).await?;
        let loads: Result<_, _> = response.loads.iter().map(messages::load_from).collect();
        loads.map_err(|malformed| Status::internal(malformed.to_string()))
    }

    /// Adds the histories of all replicas. Without a response from a pod, what it served is missing.
    pub(crate) async fn history_of(
        &self,
        shards: &[Arc<Shard>],
        resolution: Resolution,
        since: Timestamp,
    ) -> PastTraffic {
        let mut by_pod = HashMap::<PodName, Vec<ShardUid>>::new();
        for shard in shards {
            for pod in &shard.replicas {
                by_pod.entry(pod.clone()).or_default().push(shard.uid);
            }
        }
        let calls = by_pod.into_iter().map(|(pod, uids)| async move {
            let history = self.history_from(&pod, &uids, resolution, since).await;
            let history = history.unwrap_or_else(|error| {
                debug!(%pod, %error, "no load history from the pod");
                let gaps = [since..Timestamp::from_millis(u64::MAX)].into();
                PodHistory {
                    periods: Vec::new(),
                    gaps,
                }
            });
            (uids, history)
        });
        let mut responses = stream::iter(calls).buffer_unordered(CONCURRENT_PODS_MAX);

        let mut sums = BTreeMap::<(ShardUid, Timestamp), LoadCounts>::new();
        let mut traffic = PastTraffic::default();
        while let Some((uids, history)) = responses.next().await {
            for (uid, period) in history.periods {
                *sums.entry((uid, period.start)).or_default() += period.counts;
            }
            for uid in uids {
                traffic.add_gaps(uid, &history.gaps);
            }
        }
        for ((uid, start), counts) in sums {
            let periods = traffic.periods.entry(uid).or_default();
            periods.push(LoadPeriod { start, counts });
        }
        traffic
    }

    async fn history_from(
        &self,
        pod: &PodName,
        uids: &[ShardUid],
        resolution: Resolution,
        since: Timestamp,
    ) -> Result<PodHistory, Status> {
        let request = pb::LoadHistoryRequest {
            uids: uids_to(uids),
            period_seconds: u32::try_from(resolution.period().as_secs()).unwrap_or(u32::MAX),
            since_ms: since.as_millis(),
        };
        let mut client = self.pods.client(pod)?;
        let response = within(LOADS_TIMEOUT, client.load_history(request)).await?;
        let periods: Result<_, _> = response.periods.iter().map(messages::period_from).collect();
        let gaps = response
            .gaps
            .iter()
            .map(|gap| Timestamp::from_millis(gap.start_ms)..Timestamp::from_millis(gap.end_ms));
        Ok(PodHistory {
            periods: periods.map_err(|malformed| Status::internal(malformed.to_string()))?,
            gaps: gaps.collect(),
        })
    }

    /// The sketch with the greatest weight among the replicas of a shard: it is the leader's.
    pub(crate) async fn sketch_of(&self, shard: &Shard, now: Timestamp) -> Option<LoadSketch> {
        let uids = [shard.uid];
        let responses = join_all(shard.replicas.iter().map(|pod| self.sketches(pod, &uids))).await;
        let sketches = responses.into_iter().flatten().flatten();
        sketches
            .map(|(_, sketch)| sketch)
            .filter(|sketch| sketch.weight(now) > 0.0)
            .max_by(|one, other| one.weight(now).total_cmp(&other.weight(now)))
    }
}

/// What one pod knows about the traffic of its shards.
struct PodHistory {
    periods: Vec<(ShardUid, LoadPeriod)>,
    gaps: Vec<std::ops::Range<Timestamp>>,
}

fn uids_to(uids: &[ShardUid]) -> Vec<bytes::Bytes> {
    let uids = uids.iter();
    uids.map(|uid| uid.to_bytes().to_vec().into()).collect()
}
