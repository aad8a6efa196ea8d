//! The health of all shards of a namespace at one time.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use anabranch_domain::catalog::Shard;
use anabranch_domain::health::{
    BrokenLink, PodReport, ReportIndex, ShardHealth, VoterState, Writes,
};
use anabranch_domain::{PodName, ReplicaId, ShardUid, StreamName};
use anabranch_shard_api::ClusterHealth;

#[derive(Debug, Clone)]
pub struct HealthReport {
    /// Every answer in `pods` was requested at this time or later.
    pub observed_since: Instant,
    /// The pods that answer.
    pub pods: BTreeMap<PodName, Arc<PodReport>>,
    /// The pods that do not answer.
    pub unreachable: BTreeSet<PodName>,
    /// Those of `unreachable` whose answers are rejected, because their release is not supported.
    pub unsupported: BTreeSet<PodName>,
    /// The pods whose last answer reported an almost full disk, also if they have not answered since.
    pub low_disks: BTreeSet<PodName>,
    /// The links that have been broken for longer than a restarted pod takes to reconnect.
    pub broken_links: BTreeSet<BrokenLink>,
    pub shards: BTreeMap<ShardUid, ObservedShard>,
    /// Shards that are newer than an answer of one of their pods, so that nothing is known about them yet.
    pub unobserved: Vec<UnobservedShard>,
    /// The shards with a log that is not activated.
    pub awaiting: BTreeSet<ShardUid>,
    /// The results of [`Self::blockers`] for all pods, from its first call.
    pub(super) blockers: OnceLock<HashMap<PodName, Vec<String>>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnobservedShard {
    pub stream: StreamName,
    pub shard: Arc<Shard>,
}

/// An observed shard, and the replication factor that its stream asks for.
#[derive(Debug, Clone, Copy)]
pub struct ShardWithFactor<'a> {
    pub shard: &'a ObservedShard,
    pub factor: u32,
}

/// A transfer of leadership that prepares the restart of a pod.
pub struct LeaderTransfer<'a> {
    pub observed: &'a ObservedShard,
    pub successor: ReplicaId,
}

/// The health of one shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedShard {
    pub stream: StreamName,
    pub shard: Arc<Shard>,
    /// The health by the latest answers. Decisions use this.
    pub health: ShardHealth,
    /// `health.writes`, once a fault has outlasted an election. A fault that a pod has reported stays while that pod is
    /// silent. Conditions and metrics use this.
    pub lasting_writes: Writes,
    /// Whether a voter has been down or behind for longer than an election takes.
    pub has_lasting_fault: bool,
    /// Set while its log is closed, and the catalog does not show that yet.
    pub handover: Option<HandoverState>,
    /// Whether this operator has ever seen it accept writes.
    pub has_accepted_writes: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HandoverState {
    /// The children are active, or an ordinary handover would not be over yet.
    Timely,
    /// Puts wait or fail.
    Stalled,
}

impl ObservedShard {
    /// The name for messages, such as `orders/shardId-000000000003`.
    pub fn name(&self) -> String {
        format!("{}/{}", self.stream, self.shard.id)
    }

    pub fn with_factor(&self, factor: u32) -> ShardWithFactor<'_> {
        ShardWithFactor {
            shard: self,
            factor,
        }
    }

    /// Whether the shard has a voter with a lasting fault, or fewer voters than `factor`.
    pub fn is_under_replicated(&self, factor: u32) -> bool {
        self.has_lasting_fault || self.health.voters.len() < factor as usize
    }

    /// Whether the shard has lacked a leader with a majority for longer than an election takes.
    pub fn is_unavailable(&self) -> bool {
        self.lasting_writes >= Writes::NoLeader
    }

    fn describe_voters(&self) -> String {
        let caught_up = self.health.caught_up();
        let voters = self.health.voters.len().max(self.health.assigned);
        let text = format!(
            "{}: {caught_up} of {voters} voters are caught up",
            self.name()
        );
        match self.health.describe_faults().as_str() {
            "" => text,
            faults => format!("{text} ({faults})"),
        }
    }
}

impl HealthReport {
    /// Indexes the answers by shard. This visits every replica.
    pub fn index(&self) -> ReportIndex<'_> {
        ReportIndex::new(self.pods.iter().map(|(pod, report)| (pod, &**report)))
    }

    /// Whether every shard is observed, has no fault, and takes no part in a handover.
    pub(super) fn is_calm(&self) -> bool {
        let is_calm = |shard: &ObservedShard| {
            shard.health.writes == Writes::Accepted
                && shard.health.is_fully_replicated()
                && shard.handover.is_none()
        };
        self.unobserved.is_empty() && self.shards.values().all(is_calm)
    }

    /// The health of the shards that accept no writes.
    pub fn outages(&self) -> ClusterHealth {
        let shards = self.shards.iter();
        let refusing = shards.filter(|(_, it)| it.health.writes != Writes::Accepted);
        ClusterHealth {
            shards: refusing
                .map(|(uid, it)| (*uid, it.health.clone()))
                .collect(),
            ..ClusterHealth::default()
        }
    }

    pub fn is_reachable(&self, pod: &PodName) -> bool {
        self.pods.contains_key(pod)
    }

    /// The pods that answer the operator but do not work, each with its fault.
    pub fn faulty_pods(&self) -> BTreeMap<&PodName, VoterState> {
        let degraded = self.shards.values().filter(|shard| shard.has_lasting_fault);
        let cut_off = degraded
            .flat_map(|shard| &shard.health.voters)
            .filter(|voter| voter.state == VoterState::Disconnected)
            .map(|voter| (&voter.pod, voter.state));
        let stalled = self
            .pods
            .iter()
            .filter(|(_, report)| report.is_disk_stalled)
            .map(|(pod, _)| (pod, VoterState::DiskStalled));
        cut_off.chain(stalled).collect()
    }

    /// The shards that would be left without a caught-up majority if `pod` stopped. Empty if it may stop.
    pub fn blockers(&self, pod: &PodName) -> Vec<String> {
        let by_pod = self.blockers.get_or_init(|| self.blockers_by_pod());
        by_pod.get(pod).cloned().unwrap_or_default()
    }

    fn blockers_by_pod(&self) -> HashMap<PodName, Vec<String>> {
        let mut by_pod = HashMap::<PodName, Vec<String>>::new();
        for shard in self.shards.values() {
            // While a disk is replaced, its pod has two votes.
            for votes in shard.health.voters.chunk_by(|a, b| a.pod == b.pod) {
                let pod = &votes[0].pod;
                if !shard.health.may_stop(pod) {
                    let texts = by_pod.entry(pod.clone()).or_default();
                    texts.push(shard.describe_voters());
                }
            }
        }
        for UnobservedShard { stream, shard } in &self.unobserved {
            for pod in shard.replicas.iter().filter(|_| shard.replicas.len() > 1) {
                let texts = by_pod.entry(pod.clone()).or_default();
                texts.push(format!("{stream}/{}: not observed yet", shard.id));
            }
        }
        by_pod
    }

    /// The shards that `pod` leads, each with a caught-up voter that can take over. They are spread over the voters.
    pub fn handovers(&self, pod: &PodName) -> Vec<LeaderTransfer<'_>> {
        let mut handovers = Vec::new();
        for shard in self.shards.values() {
            let mut successors = shard.health.successors(pod);
            if !successors.is_empty() {
                let index = handovers.len() % successors.len();
                handovers.push(LeaderTransfer {
                    observed: shard,
                    successor: successors.swap_remove(index),
                });
            }
        }
        handovers
    }
}
