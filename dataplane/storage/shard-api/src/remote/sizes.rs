//! Asks the shard pods for the sizes of shards, with one call to each pod.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::Stream;
use anabranch_domain::size::{LogStart, ReplicaSize, SizeReports, shards_to_measure};
use anabranch_domain::size_limit::{Span, Spans};
use anabranch_domain::{PodName, ShardUid, Timestamp};
use futures_util::future::join_all;
use tracing::debug;

use super::archives::with_serving_pods;
use crate::pods::responses::within;
use crate::{ShardPods, messages, proto as pb};

/// Longer than a pod waits for its disk.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn reports(pods: &ShardPods, streams: &[Arc<Stream>]) -> SizeReports {
    let mut calls = Vec::new();
    for (pod, request) in requests(streams) {
        calls.push(ask(pods, pod, request));
    }
    let mut reports = SizeReports::new();
    for size in join_all(calls).await.into_iter().flatten() {
        if let Ok(uid) = messages::uid_from(&size.uid) {
            reports.entry(uid).or_default().push(size.to_report());
        }
    }
    reports
}

/// Leaves out the pods that are known to be silent, because puts may wait for this.
pub(super) async fn spans(pods: &ShardPods, stream: &Arc<Stream>) -> Spans {
    let mut calls = Vec::new();
    for (pod, request) in requests(std::slice::from_ref(stream)) {
        if !pods.is_silent(&pod) {
            calls.push(within(TIMEOUT, async move {
                pods.client(&pod)?.spans(request).await
            }));
        }
    }
    let responses = join_all(calls).await.into_iter().flatten();
    let mut all = Spans::default();
    for shard in responses.flat_map(|response| response.shards) {
        if let Ok(uid) = messages::uid_from(&shard.uid) {
            all.add(uid, shard.to_spans());
        }
    }
    all
}

fn requests(streams: &[Arc<Stream>]) -> BTreeMap<PodName, pb::SizesRequest> {
    let mut requests = BTreeMap::<PodName, pb::SizesRequest>::new();
    for stream in streams {
        for shard in shards_to_measure(stream) {
            for pod in &with_serving_pods(stream, shard).replicas {
                let request = requests.entry(pod.clone()).or_default();
                request.uids.push(shard.uid.to_bytes().to_vec().into());
            }
        }
    }
    requests
}

/// Returns nothing for a pod that is unreachable.
async fn ask(pods: &ShardPods, pod: PodName, request: pb::SizesRequest) -> Vec<pb::ReplicaSize> {
    let call = async { pods.client(&pod)?.sizes(request).await };
    match within(TIMEOUT, call).await {
        Ok(response) => response.sizes,
        Err(error) => {
            debug!(%pod, %error, "no sizes from the pod");
            Vec::new()
        }
    }
}

impl pb::ShardSpans {
    pub fn of(shard: ShardUid, spans: &[Span]) -> Self {
        Self {
            uid: shard.to_bytes().to_vec().into(),
            since_ms: spans.iter().map(|span| span.since.as_millis()).collect(),
            bytes: spans.iter().map(|span| span.bytes).collect(),
        }
    }

    fn to_spans(&self) -> Vec<Span> {
        let spans = self.since_ms.iter().zip(&self.bytes);
        spans
            .map(|(since, bytes)| Span {
                since: Timestamp::from_millis(*since),
                bytes: *bytes,
            })
            .collect()
    }
}

impl pb::ReplicaSize {
    pub fn of(shard: ShardUid, size: ReplicaSize) -> Self {
        Self {
            uid: shard.to_bytes().to_vec().into(),
            volume_bytes: size.volume_bytes,
            next_ordinal: size.next_ordinal,
            first_ordinal: size.start.map(|start| start.ordinal),
            first_arrival_ms: size
                .start
                .and_then(|start| start.arrival)
                .map(Timestamp::as_millis),
            bucket_bytes: size.bucket_bytes,
        }
    }

    fn to_report(&self) -> ReplicaSize {
        let arrival = self.first_arrival_ms.map(Timestamp::from_millis);
        ReplicaSize {
            volume_bytes: self.volume_bytes,
            next_ordinal: self.next_ordinal,
            start: self
                .first_ordinal
                .map(|ordinal| LogStart { ordinal, arrival }),
            bucket_bytes: self.bucket_bytes,
        }
    }
}
