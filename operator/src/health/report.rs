//! The health of all shards of a namespace at one time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use anabranch_domain::catalog::Shard;
use anabranch_domain::health::{PodReport, ShardHealth, Writes};
use anabranch_domain::{PodName, ReplicaId, ShardUid, StreamName};

#[derive(Debug, Clone)]
pub struct HealthReport {
    /// Every answer in `pods` was requested at this time or later.
    pub observed_since: Instant,
    /// The pods that answer.
    pub pods: BTreeMap<PodName, PodReport>,
    /// The pods that do not answer.
    pub unreachable: BTreeSet<PodName>,
    /// The pods whose last answer reported an almost full disk, also if they have not answered since.
    pub low_disks: BTreeSet<PodName>,
    pub shards: BTreeMap<ShardUid, ObservedShard>,
    /// Shards that are newer than an answer of one of their pods, so that nothing is known about them yet.
    pub unobserved: Vec<UnobservedShard>,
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
}

impl HealthReport {
    pub fn is_reachable(&self, pod: &PodName) -> bool {
        self.pods.contains_key(pod)
    }

    /// The shards that would be left without a caught-up majority if `pod` stopped. Empty if it may stop.
    pub fn blockers(&self, pod: &PodName) -> Vec<String> {
        let at_risk = self
            .shards
            .values()
            .filter(|shard| !shard.health.may_stop(pod))
            .map(|observed| {
                let ObservedShard {
                    stream,
                    shard,
                    health,
                    ..
                } = observed;
                let caught_up = health.caught_up();
                let voters = health.voters.len().max(health.assigned);
                let text = format!(
                    "{stream}/{}: {caught_up} of {voters} voters are caught up",
                    shard.id
                );
                match health.describe_faults().as_str() {
                    "" => text,
                    faults => format!("{text} ({faults})"),
                }
            });
        let unobserved = self
            .unobserved
            .iter()
            .filter(|UnobservedShard { shard, .. }| {
                shard.replicas.len() > 1 && shard.replicas.contains(pod)
            })
            .map(|UnobservedShard { stream, shard }| {
                format!("{stream}/{}: not observed yet", shard.id)
            });
        at_risk.chain(unobserved).collect()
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
