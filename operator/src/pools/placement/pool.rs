//! The input of placement: a pool's shards and the pods that can hold them.

use anabranch_domain::{PodName, ShardUid};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PodHealth {
    /// The pod answers.
    Up,
    /// The pod does not answer, but it can come back: it is restarting, or cut off.
    Unreachable,
    /// The pod has not started and has no data. It may not exist yet, and may never start.
    Absent,
    /// The pod has not answered for a long time, and its node or volume is lost.
    Lost,
}

/// Replicas that a pool takes for each of its pods, closed ones included. Each needs memory until it expires.
pub(super) const REPLICAS_PER_POD_MAX: u32 = 2_500;

/// Whether the assigned `pods` of a shard describe a move, in which the last pod leaves and the one before it joins.
/// Replication factors are odd, so that is an even list with surplus pods.
pub fn is_move<T>(pods: &[T], factor: u32) -> bool {
    pods.len() > factor as usize && pods.len().is_multiple_of(2)
}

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
    pub fn is_nearly_full(self) -> bool {
        is_nearly_full(self.used_bytes, self.size_bytes())
    }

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
    /// `None` until the pod has run, and on a node without a zone.
    pub zone: Option<String>,
    pub health: PodHealth,
    /// Whether it answers, but its disk hangs or it is cut off from other pods.
    pub is_faulty: bool,
    /// Whether it has answered for long enough to take part in balancing.
    pub is_steady: bool,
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
    /// Each replica takes a slot.
    Open,
    /// The shard accepts records, but the pool needs no slot for it: its reshard frees one by a merge.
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
    pub traffic: Traffic,
    /// Whether a copy would take long, and a reshard may replace the shard instead.
    pub is_renewable: bool,
}

/// The average bytes per second of a shard over the last minutes. 0 if unknown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    pub written: u64,
    pub read: u64,
}

/// Bytes per second that weigh as much as one idle replica: an eighth of the write limit of an AWS shard.
const LOAD_UNIT: u64 = 128 * 1024;

/// 1, plus the load in whole units. Rounding keeps small changes of the load from moving replicas.
fn weight_of(bytes_per_second: u64) -> u64 {
    1 + (bytes_per_second.min(u32::MAX.into()) + LOAD_UNIT / 2) / LOAD_UNIT
}

impl PlacedShard {
    /// Weight of one replica. Each takes all writes, and any of them may get the reads. A closed shard weighs nothing.
    pub(super) fn weight(&self) -> u64 {
        if self.is_closed() {
            return 0;
        }
        let read = self.traffic.read / u64::from(self.factor.max(1));
        weight_of(self.traffic.written.saturating_add(read))
    }

    pub(super) fn leader_weight(&self) -> u64 {
        weight_of(self.traffic.written.saturating_add(self.traffic.read))
    }

    /// Those of `pods` that the shard is on after its move.
    pub(super) fn destination_in<'a, T>(&self, pods: &'a [T]) -> &'a [T] {
        &pods[..pods.len() - usize::from(is_move(pods, self.factor))]
    }

    pub(super) fn destination(&self) -> &[PodName] {
        self.destination_in(&self.replicas)
    }

    pub(super) fn is_moving(&self) -> bool {
        self.destination().len() < self.replicas.len()
    }

    /// The pods that the shard's majority depends on: its voters, or its assigned pods while voters are missing or
    /// being exchanged.
    pub fn holders(&self) -> &[PodName] {
        if self.voters.len() == self.destination().len() {
            &self.voters
        } else {
            self.destination()
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.occupancy == Occupancy::Closed
    }

    pub(super) fn takes_slot(&self) -> bool {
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

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pool {
    pub shards: Vec<PlacedShard>,
    /// The pool's own pods by ordinal, then the foreign ones.
    pub candidates: Vec<Candidate>,
    /// Pods with this ordinal or a higher one will be removed, and receive no replicas.
    pub target_pods: u32,
    /// Slots for replicas of open shards on each pod.
    pub shards_per_pod: u32,
    /// The number of zones over which the scheduler must spread the pods evenly. 0 if it only prefers that.
    pub required_zones: u32,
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

    pub(super) fn names_of(&self, indexes: &[usize]) -> Vec<PodName> {
        let name = |index: &usize| self.candidates[*index].pod.clone();
        indexes.iter().map(name).collect()
    }

    pub(super) fn works(&self, index: usize) -> bool {
        self.is_up(index) && !self.candidates[index].is_faulty
    }

    pub(super) fn is_up(&self, index: usize) -> bool {
        self.candidates[index].health == PodHealth::Up
    }

    pub(super) fn are_up(&self, indexes: &[usize]) -> bool {
        indexes.iter().all(|index| self.is_up(*index))
    }

    /// Whether no shard should wait for the pod.
    pub(super) fn is_gone(&self, index: usize) -> bool {
        let health = self.candidates[index].health;
        matches!(health, PodHealth::Lost | PodHealth::Absent)
    }

    /// Whether most voters of `shard` answer.
    pub(super) fn has_majority(&self, shard: &PlacedShard) -> bool {
        let voters = self.indexes_of(&shard.voters).into_iter();
        voters.filter(|index| self.is_up(*index)).count() * 2 > shard.voters.len()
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
}
