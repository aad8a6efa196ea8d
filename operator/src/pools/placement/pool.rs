//! The input of placement: a pool's shards and the pods that can hold them.

use anabranch_domain::{PodName, ShardUid};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PodHealth {
    /// The pod answers.
    Up,
    /// The pod does not answer, but it can come back: it is starting or restarting.
    Unreachable,
    /// The pod has not answered for a long time, and its node or volume is lost.
    Lost,
}

/// Replicas that a pool takes for each of its pods, closed ones included. Each needs memory until it expires.
pub(super) const REPLICAS_PER_POD_MAX: u32 = 2_500;

/// Whether `used` is more than four fifths of `size`. A pod counts as full then, because its open shards still grow.
pub(super) fn is_nearly_full(used: u64, size: u64) -> bool {
    u128::from(used) * 5 > u128::from(size) * 4
}

/// The volume of a pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Volume {
    pub used_bytes: u64,
    pub free_bytes: u64,
}

impl Volume {
    /// The space that this pod can use. If the file system is shared, the files of others do not count.
    pub(super) fn size_bytes(self) -> u64 {
        self.used_bytes.saturating_add(self.free_bytes)
    }
}

/// Whether a pod keeps its replicas or must give them up, for reasons other than shrinking the pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PodRole {
    Stays,
    /// Its volume is replaced later.
    Outdated,
    /// Its volume is replaced as soon as it is empty.
    Leaving,
    /// It belongs to another pool, from which a stream moves to this one.
    Foreign,
}

/// A pod that exists, or that the pool could create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub pod: PodName,
    /// `None` until the pod is scheduled.
    pub node: Option<String>,
    /// `None` if the cluster does not label pods with zones.
    pub zone: Option<String>,
    pub health: PodHealth,
    /// Whether its disk may have a shard's log.
    pub may_have_logs: bool,
    /// `None` if the pod does not answer.
    pub volume: Option<Volume>,
    pub role: PodRole,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShardStage {
    /// The shard has no log yet.
    Creating,
    /// The stream accepts requests.
    Serving,
    /// The pool does not move the shard: its stream was deleted with its records retained, is being deleted or adopted, or
    /// moves to another pool.
    Retained,
}

/// How a shard counts against `shardsPerPod`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Occupancy {
    /// Each replica takes a place.
    Open,
    /// The shard accepts records, but the pool needs no place for it: its reshard frees one by a merge.
    Temporary,
    /// The shard is closed, or its children are about to replace it. It only uses bytes.
    Closed,
}

/// A shard of the pool and its assigned pods.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacedShard {
    pub shard: ShardUid,
    /// Assigned pods, empty for a new shard. The first one is the leader.
    pub replicas: Vec<PodName>,
    /// Replication factor.
    pub factor: u32,
    /// Voters, as last reported by the leader.
    pub voters: Vec<PodName>,
    /// Last known leader.
    pub leader: Option<PodName>,
    pub stage: ShardStage,
    pub occupancy: Occupancy,
    /// Average bytes per second over the last minutes. 0 if unknown.
    pub load: u64,
}

/// Bytes per second that weigh as much as one idle replica: an eighth of the write limit of an AWS shard.
const LOAD_UNIT: u64 = 128 * 1024;

impl PlacedShard {
    /// Weight of one replica: 1, plus its load in whole units. Rounding keeps small changes of the load from moving
    /// replicas. A closed shard weighs nothing.
    pub(super) fn weight(&self) -> u64 {
        if self.is_closed() {
            return 0;
        }
        1 + self.load.saturating_add(LOAD_UNIT / 2) / LOAD_UNIT
    }

    pub(super) fn is_closed(&self) -> bool {
        self.occupancy == Occupancy::Closed
    }

    pub(super) fn takes_place(&self) -> bool {
        self.occupancy == Occupancy::Open
    }

    /// Replication factor, at least 1.
    pub(super) fn replica_count(&self) -> usize {
        self.factor.max(1) as usize
    }

    /// Whether the voters are exactly the assigned pods, and as many as the replication factor.
    pub fn is_stable(&self) -> bool {
        self.replicas.len() == self.replica_count()
            && self.voters.len() == self.replicas.len()
            && self.replicas.iter().all(|pod| self.voters.contains(pod))
    }
}

/// The numbers of replicas that have to move to other pods.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DisplacedReplicas {
    /// On pods that will be removed.
    pub leaving: usize,
    /// On lost pods.
    pub lost: usize,
}

/// The number of replicas that the shards have when all are assigned.
pub(super) fn replicas_of<'a>(shards: impl Iterator<Item = &'a PlacedShard>) -> u32 {
    shards
        .map(|shard| shard.factor)
        .fold(0, u32::saturating_add)
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pool {
    pub shards: Vec<PlacedShard>,
    /// The pool's own pods by ordinal, then the foreign ones.
    pub candidates: Vec<Candidate>,
    /// Pods with this ordinal or a higher one will be removed, and receive no replicas.
    pub target_pods: u32,
    /// Places for replicas of open shards on each pod.
    pub shards_per_pod: u32,
}

impl Pool {
    /// The pod's index in `candidates`. `None` for a pod of another pool that is not among them.
    pub(super) fn index_of(&self, pod: &PodName) -> Option<usize> {
        let index = pod.ordinal() as usize;
        if self
            .candidates
            .get(index)
            .is_some_and(|candidate| candidate.pod == *pod)
        {
            return Some(index);
        }
        self.candidates
            .iter()
            .rposition(|candidate| candidate.pod == *pod)
    }

    pub(super) fn indexes_of(&self, pods: &[PodName]) -> Vec<usize> {
        pods.iter().filter_map(|pod| self.index_of(pod)).collect()
    }

    pub(super) fn has_health(&self, pod: &PodName, health: PodHealth) -> bool {
        let index = self.index_of(pod);
        index.is_some_and(|index| self.candidates[index].health == health)
    }

    /// Whether the pod may have replicas.
    pub(super) fn stays(&self, index: usize) -> bool {
        let role = self.candidates[index].role;
        index < self.target_pods as usize && matches!(role, PodRole::Stays | PodRole::Outdated)
    }

    pub fn displaced_replicas(&self) -> DisplacedReplicas {
        let assigned = self.shards.iter().flat_map(|shard| &shard.replicas);
        let indexes: Vec<_> = assigned.filter_map(|pod| self.index_of(pod)).collect();
        let is_lost = |index: &&usize| self.candidates[**index].health == PodHealth::Lost;
        DisplacedReplicas {
            leaving: indexes
                .iter()
                .filter(|index| !self.stays(**index) && !is_lost(index))
                .count(),
            lost: indexes.iter().filter(is_lost).count(),
        }
    }

    /// Number of serving shards that are moving. New shards without known voters do not count.
    pub fn moving_shards(&self) -> usize {
        let serving = self
            .shards
            .iter()
            .filter(|shard| shard.stage == ShardStage::Serving);
        serving
            .filter(|shard| !shard.voters.is_empty() && !shard.is_stable())
            .count()
    }

    /// Whether no replica is moving and every pod with replicas answers. Moves for balance require it.
    pub(super) fn is_settled(&self) -> bool {
        let assigned: Vec<_> = self
            .shards
            .iter()
            .flat_map(|shard| self.indexes_of(&shard.replicas))
            .collect();
        let are_pods_settled = self
            .candidates
            .iter()
            .enumerate()
            .all(|(index, candidate)| {
                let is_assigned = assigned.contains(&index);
                match candidate.health {
                    PodHealth::Up => self.stays(index) || !is_assigned,
                    PodHealth::Unreachable => !self.stays(index) && !is_assigned,
                    PodHealth::Lost => !is_assigned,
                }
            });
        are_pods_settled
            && self.shards.iter().all(|shard| match shard.stage {
                ShardStage::Serving => shard.is_stable(),
                ShardStage::Creating => false,
                ShardStage::Retained => true,
            })
    }
}
