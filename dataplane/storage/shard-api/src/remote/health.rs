//! Asks a shard pod about its disk, and for the report from which the health of its shards follows.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use anabranch_domain::health::{PodReport, ReplicaReport};
use anabranch_domain::{PodName, ShardPhase, ShardUid};

use crate::gateway_reports::report_from;
use crate::pods::commands::SILENT;
use crate::pods::responses::ShardResponse as _;
use crate::pods::{DescribeError, ShardPods};
use crate::proto::facts_response::Outcome;
use crate::proto::refused::Reason;
use crate::{messages, proto as pb};

/// What a pod says about itself.
#[derive(Clone, Debug)]
pub struct PodAnswer {
    pub report: PodReport,
    /// The logs that a split or merge has closed. The catalog learns that only when their children are open.
    pub closed: BTreeSet<ShardUid>,
    /// The logs of children that are not activated yet.
    pub awaiting: BTreeSet<ShardUid>,
}

/// The state of a pod's disk.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Disk {
    /// The disk's replica number.
    pub node: u64,
    /// Shards in the disk's manifest.
    pub shards: HashSet<ShardUid>,
    /// Names of the streams of those shards.
    pub streams: BTreeSet<String>,
    /// True if free space is below the reserve. The pod then refuses records.
    pub is_storage_low: bool,
    /// Size of the pod's store.
    pub used_bytes: u64,
    pub free_bytes: u64,
    /// For how long the pod has been overloaded.
    pub overloaded_secs: u64,
}

/// Asks shard pods about their own state.
#[derive(Clone, Debug)]
pub struct RemoteHealth {
    pods: Arc<ShardPods>,
}

impl RemoteHealth {
    pub fn new(pods: Arc<ShardPods>) -> Self {
        Self { pods }
    }

    /// Like [`Self::disk`], but does not wait for a pod that is known to be silent. Only other calls notice its return.
    pub async fn disk_unless_silent(&self, pod: &PodName) -> Result<Disk, DescribeError> {
        tokio::select! {
            biased;
            disk = self.disk(pod) => disk,
            () = self.pods.until_silent(pod) => Err(DescribeError::NoAnswer(SILENT.to_owned())),
        }
    }

    /// Returns the state of a pod's disk.
    pub async fn disk(&self, pod: &PodName) -> Result<Disk, DescribeError> {
        let request = pb::DescribeRequest::default();
        let response = self.pods.describe_pod(pod, request).await?;
        let shards = response
            .shards
            .iter()
            .map(|shard| messages::uid_from(&shard.uid));
        Ok(Disk {
            node: messages::node_of(&response.disk_uid).ok_or(DescribeError::NoDisk)?,
            shards: shards.map_while(Result::ok).collect(),
            streams: response.shards.into_iter().map(|it| it.stream).collect(),
            is_storage_low: response.is_storage_low,
            used_bytes: response.disk_used_bytes,
            free_bytes: response.disk_free_bytes,
            overloaded_secs: response.overloaded_seconds,
        })
    }

    pub async fn pod_report(&self, pod: &PodName) -> Result<PodReport, DescribeError> {
        Ok(self.pod_answer(pod).await?.report)
    }

    /// Like [`Self::pod_report`], with the closed logs.
    pub async fn pod_answer(&self, pod: &PodName) -> Result<PodAnswer, DescribeError> {
        let request = pb::DescribeRequest {
            with_replicas: true,
            ..pb::DescribeRequest::default()
        };
        let described = self.pods.describe_pod(pod, request).await?;
        let loading = logs_where(&described, is_loading);
        let closed = logs_where(&described, |facts| is_in(facts, ShardPhase::Closed));
        let awaiting = logs_where(&described, |facts| {
            is_in(facts, ShardPhase::AwaitingActivation)
        });
        let logs = described.shards.iter().zip(described.replicas);
        let replicas = logs.filter_map(|(shard, facts)| {
            Some((messages::uid_from(&shard.uid).ok()?, replica_from(facts)))
        });
        let silent_peers = described.silent_peers.iter();
        let report = PodReport {
            node: messages::node_of(&described.disk_uid).ok_or(DescribeError::NoDisk)?,
            used_bytes: described.disk_used_bytes,
            free_bytes: described.disk_free_bytes,
            is_storage_low: described.is_storage_low,
            is_unwritable: described.is_unwritable,
            is_disk_stalled: described.is_disk_stalled,
            silent_peers: silent_peers.filter_map(|pod| pod.parse().ok()).collect(),
            replicas: replicas.collect(),
            loading,
            key_ids: described.key_ids.map(|it| it.ids),
            gateways: described.gateways.iter().map(report_from).collect(),
        };
        Ok(PodAnswer {
            report,
            closed,
            awaiting,
        })
    }
}

fn logs_where(
    described: &pb::DescribeResponse,
    is_wanted: fn(&pb::FactsResponse) -> bool,
) -> BTreeSet<ShardUid> {
    let logs = described.shards.iter().zip(&described.replicas);
    let wanted = logs.filter(|(_, facts)| is_wanted(facts));
    let uids = wanted.filter_map(|(shard, _)| messages::uid_from(&shard.uid).ok());
    uids.collect()
}

fn is_loading(response: &pb::FactsResponse) -> bool {
    (response.refused()).is_some_and(|refused| refused.reason() == Reason::RetryLater)
}

fn is_in(response: &pb::FactsResponse, phase: ShardPhase) -> bool {
    let Some(Outcome::Facts(facts)) = &response.outcome else {
        return false;
    };
    messages::phase_from(facts.phase).is_ok_and(|actual| actual == phase)
}

fn replica_from(response: pb::FactsResponse) -> Option<ReplicaReport> {
    let Outcome::Facts(facts) = response.outcome? else {
        return None;
    };
    let voters = facts.voters.iter().map(messages::replica_from);
    Some(ReplicaReport {
        next_ordinal: facts.next_ordinal,
        leader: facts.leader.parse().ok(),
        voters: voters.map_while(Result::ok).collect(),
        has_lost_entries: facts.has_lost_entries,
    })
}
