//! Tracks the number and the load of the replicas on each pod, and picks the best pod for the next replica.

use super::pool::{Candidate, PlacedShard, Pool, REPLICAS_PER_POD_MAX, is_nearly_full};

/// Whether a replica is meant to lead its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReplicaRole {
    Leader,
    Follower,
}

impl ReplicaRole {
    /// The role of the pod at `position` in a shard's list of pods.
    pub(super) fn at(position: usize) -> Self {
        if position == 0 {
            Self::Leader
        } else {
            Self::Follower
        }
    }
}

/// How many pairs of replicas would fail together. Fewer is better, and nodes matter more than zones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ColocatedPairs {
    pub(super) same_node: usize,
    pub(super) same_zone: usize,
}

/// The load of each pod. The vectors have the same indexes as `pool.candidates`.
#[derive(Debug)]
pub(super) struct PodLoads<'a> {
    pool: &'a Pool,
    /// The replicas of shards that are not closed. `weights` and `leaders` also leave out closed shards.
    replicas: Vec<u32>,
    all_replicas: Vec<u32>,
    weights: Vec<u64>,
    leaders: Vec<u32>,
}

impl<'a> PodLoads<'a> {
    pub(super) fn of(pool: &'a Pool) -> Self {
        let mut loads = Self {
            pool,
            replicas: vec![0; pool.candidates.len()],
            all_replicas: vec![0; pool.candidates.len()],
            weights: vec![0; pool.candidates.len()],
            leaders: vec![0; pool.candidates.len()],
        };
        for shard in &pool.shards {
            for (position, pod) in shard.replicas.iter().enumerate() {
                if let Some(index) = pool.index_of(pod) {
                    loads.add(index, shard, ReplicaRole::at(position));
                }
            }
        }
        loads
    }

    pub(super) fn add(&mut self, index: usize, shard: &PlacedShard, role: ReplicaRole) {
        self.all_replicas[index] += 1;
        if shard.is_closed() {
            return;
        }
        self.replicas[index] += 1;
        self.weights[index] = self.weights[index].saturating_add(shard.weight());
        self.leaders[index] += u32::from(role == ReplicaRole::Leader);
    }

    pub(super) fn replicas(&self, index: usize) -> u32 {
        self.replicas[index]
    }

    /// Sum of the weights of the pod's replicas.
    pub(super) fn weight(&self, index: usize) -> u64 {
        self.weights[index]
    }

    pub(super) fn leaders(&self, index: usize) -> u32 {
        self.leaders[index]
    }

    /// Whether the pod has more replicas of open shards than places.
    pub(super) fn is_overcommitted(&self, index: usize) -> bool {
        self.replicas[index] > self.pool.shards_per_pod
    }

    /// Whether the pod's volume is nearly full, or it has nearly all the replicas that a pod takes.
    pub(super) fn is_full(&self, index: usize) -> bool {
        let volume = self.pool.candidates[index].volume;
        volume.is_some_and(|volume| is_nearly_full(volume.used_bytes, volume.size_bytes()))
            || is_nearly_full(self.all_replicas[index].into(), REPLICAS_PER_POD_MAX.into())
    }

    fn has_place_for(&self, shard: &PlacedShard, index: usize) -> bool {
        shard.is_closed() || self.replicas[index] < self.pool.shards_per_pod
    }

    /// The best pod with a place for another replica of `shard`. `on` has the indexes of the pods that hold the shard.
    pub(super) fn best_target(
        &self,
        shard: &PlacedShard,
        on: &[usize],
        is_allowed: impl Fn(&Candidate) -> bool,
    ) -> Option<usize> {
        self.best_pod(shard, on, |candidate| {
            is_allowed(candidate) && self.has_place_for(shard, candidate.pod.ordinal() as usize)
        })
    }

    /// The best pod for another replica of `shard`, which the pods `on` hold. It prefers a pod that is not full, then
    /// one with a place, then one on a different node and in a different zone, and then the one with the lowest load.
    pub(super) fn best_pod(
        &self,
        shard: &PlacedShard,
        on: &[usize],
        is_allowed: impl Fn(&Candidate) -> bool,
    ) -> Option<usize> {
        let eligible = (0..self.pool.candidates.len()).filter(|index| {
            !on.contains(index)
                && self.pool.stays(*index)
                && is_allowed(&self.pool.candidates[*index])
        });
        eligible.min_by_key(|&index| {
            let with: Vec<_> = on.iter().copied().chain([index]).collect();
            let has_place = self.has_place_for(shard, index);
            let load = match (shard.is_closed(), has_place) {
                (true, _) => (0, 0),
                (false, true) => (self.weights[index], self.replicas[index]),
                (false, false) => (0, self.replicas[index]),
            };
            (
                self.is_full(index),
                !has_place,
                self.colocated_pairs(&with),
                load,
                self.all_replicas[index],
                index,
            )
        })
    }

    /// Number of pairs of these pods on the same node, and in the same zone. An unknown node counts as a different one.
    pub(super) fn colocated_pairs(&self, on: &[usize]) -> ColocatedPairs {
        let pairs = |key: fn(&Candidate) -> Option<&String>| {
            let keys: Vec<_> = on
                .iter()
                .map(|index| key(&self.pool.candidates[*index]))
                .collect();
            keys.iter()
                .enumerate()
                .map(|(at, one)| {
                    keys[..at]
                        .iter()
                        .filter(|other| one.is_some() && *other == one)
                        .count()
                })
                .sum()
        };
        ColocatedPairs {
            same_node: pairs(|candidate| candidate.node.as_ref()),
            same_zone: pairs(|candidate| candidate.zone.as_ref()),
        }
    }
}
