//! Tracks the load that each pod will have when the running moves have ended, and picks the best pod for a replica.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::copysets::{Copysets, prefers_copyset};
use super::pool::{PlacedShard, PodHealth, Pool, REPLICAS_PER_POD_MAX, Volume, is_nearly_full};
use super::zones::Zones;

/// The number and the weight of a pod's replicas, or of its leaderships. Closed shards do not count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Share {
    pub(super) weight: u64,
    pub(super) count: u64,
}

impl Share {
    /// By how much a move of `weight` to `other` reduces the sum of the squared weights, so such moves come to an end.
    /// Between pods with a similar count, a move must close a gap of an eighth, because loads vary by themselves.
    pub(super) fn gain_of_move(self, weight: u64, other: Self) -> u64 {
        let gap = self.weight.saturating_sub(other.weight + weight);
        let pays_off = self.count >= other.count + 2 || gap >= self.weight.div_ceil(8);
        if pays_off { weight * gap } else { 0 }
    }

    fn change(&mut self, weight: u64, sign: Sign) {
        self.weight = sign(self.weight, weight);
        self.count = sign(self.count, 1);
    }
}

/// Addition or subtraction.
type Sign = fn(u64, u64) -> u64;

#[derive(Debug, Clone, Copy, Default)]
struct PodLoad {
    replicas: Share,
    leaders: Share,
    /// Includes closed shards.
    all_replicas: u64,
}

/// How many other replicas would fail together with a replica. Fewer is better, and nodes matter more than zones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Colocated {
    same_node: usize,
    same_zone: usize,
}

/// What speaks against a pod for another replica, the least first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Drawback {
    None,
    NoSlot,
    Full,
    /// The pod is lost, or waits for a node.
    Away,
}

/// The pod with the lowest rank gets the next replica. Earlier fields matter more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    drawback: Drawback,
    /// To wait for a restart is better than two replicas on one node, which one more outage would stop together.
    colocated: Colocated,
    is_down: bool,
    replicas: Share,
    all_replicas: u64,
    index: usize,
}

/// The pods of one zone that may get replicas, the best first. So a search costs the same in a pool of any size.
#[derive(Debug, Default)]
struct Ranking {
    for_open: BTreeSet<Rank>,
    for_closed: BTreeSet<Rank>,
}

/// The load of each pod. Pods are named by their index in `pool.candidates`.
#[derive(Debug)]
pub(super) struct PodLoads<'a> {
    pool: &'a Pool,
    pub(super) zones: Zones,
    pub(super) copysets: Copysets,
    loads: Vec<PodLoad>,
    rankings: BTreeMap<Option<usize>, Ranking>,
}

impl<'a> PodLoads<'a> {
    pub(super) fn of(pool: &'a Pool) -> Self {
        let zones = Zones::of(pool);
        let copysets = Copysets::of(pool, &zones);
        let mut loads = Self {
            pool,
            zones,
            copysets,
            loads: vec![PodLoad::default(); pool.candidates.len()],
            rankings: BTreeMap::new(),
        };
        for shard in &pool.shards {
            let pods = pool.indexes_of(shard.destination());
            loads.count(shard, &pods, u64::saturating_add);
        }
        for index in 0..pool.candidates.len() {
            loads.update_ranking(index, BTreeSet::insert);
        }
        loads
    }

    /// Notes that `shard` goes from the pods `before` to the pods `after`. The first pod of each list leads.
    pub(super) fn reassign(&mut self, shard: &PlacedShard, before: &[usize], after: &[usize]) {
        for index in before.iter().chain(after) {
            self.update_ranking(*index, |ranks, rank| ranks.remove(&rank));
        }
        self.count(shard, before, u64::saturating_sub);
        self.count(shard, after, u64::saturating_add);
        for index in before.iter().chain(after) {
            self.update_ranking(*index, BTreeSet::insert);
        }
    }

    fn count(&mut self, shard: &PlacedShard, pods: &[usize], sign: Sign) {
        for (position, index) in pods.iter().enumerate() {
            let load = &mut self.loads[*index];
            load.all_replicas = sign(load.all_replicas, 1);
            if !shard.is_closed() {
                load.replicas.change(shard.weight(), sign);
                if position == 0 {
                    load.leaders.change(shard.leader_weight(), sign);
                }
            }
        }
    }

    fn update_ranking(&mut self, index: usize, update: fn(&mut BTreeSet<Rank>, Rank) -> bool) {
        let pod = &self.pool.candidates[index];
        if !self.pool.stays(index) || pod.health == PodHealth::Absent {
            return;
        }
        let for_open = self.rank_for_open(index);
        let for_closed = self.rank_for_closed(index);
        let ranking = self.rankings.entry(self.zones.of_pod(index)).or_default();
        update(&mut ranking.for_open, for_open);
        update(&mut ranking.for_closed, for_closed);
    }

    fn rank_for_closed(&self, index: usize) -> Rank {
        let pod = &self.pool.candidates[index];
        let is_down = !self.pool.works(index);
        let drawback = if pod.health == PodHealth::Lost || (is_down && pod.node.is_none()) {
            Drawback::Away
        } else if self.is_full(index) {
            Drawback::Full
        } else {
            Drawback::None
        };
        Rank {
            drawback,
            colocated: Colocated::default(),
            is_down,
            replicas: Share::default(),
            all_replicas: self.loads[index].all_replicas,
            index,
        }
    }

    fn rank_for_open(&self, index: usize) -> Rank {
        let mut rank = Rank {
            replicas: self.replicas(index),
            ..self.rank_for_closed(index)
        };
        if !self.has_free_slot(index) {
            rank.drawback = rank.drawback.max(Drawback::NoSlot);
            // Pods exceed their slots evenly, whatever their load.
            rank.replicas.weight = u64::MAX;
        }
        rank
    }

    /// The average weight of the replicas on a pod that answers and stays, rounded down.
    pub(super) fn average_weight(&self) -> u64 {
        let total: u64 = self.loads.iter().map(|load| load.replicas.weight).sum();
        let is_usable = |index: &usize| self.pool.stays(*index) && self.pool.is_up(*index);
        let pods = (0..self.loads.len()).filter(is_usable).count();
        total / pods.max(1) as u64
    }

    pub(super) fn replicas(&self, index: usize) -> Share {
        self.loads[index].replicas
    }

    pub(super) fn leaders(&self, index: usize) -> Share {
        self.loads[index].leaders
    }

    /// Whether the pod has more replicas of open shards than slots.
    pub(super) fn is_overcommitted(&self, index: usize) -> bool {
        self.replicas(index).count > self.pool.shards_per_pod.into()
    }

    fn has_free_slot(&self, index: usize) -> bool {
        self.replicas(index).count < self.pool.shards_per_pod.into()
    }

    pub(super) fn has_slot_for(&self, shard: &PlacedShard, index: usize) -> bool {
        shard.is_closed() || self.has_free_slot(index)
    }

    /// Whether the pod's volume is nearly full, or it has nearly all the replicas that a pod takes.
    pub(super) fn is_full(&self, index: usize) -> bool {
        let volume = self.pool.candidates[index].volume;
        volume.is_some_and(Volume::is_nearly_full)
            || is_nearly_full(self.loads[index].all_replicas, REPLICAS_PER_POD_MAX.into())
    }

    /// The best pod for a replica of `shard` beside those on the pods `others`. Every new replica gets its pod here, so
    /// none breaks the rule of the zones or goes to a pod that has never run.
    pub(super) fn best_pod(
        &self,
        shard: &PlacedShard,
        others: &[usize],
        is_allowed: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        let lowest = self.lowest_ranked_pod(shard, others, &is_allowed)?;
        let mate = self.mate_as_good_as(lowest, shard, others, is_allowed);
        Some(mate.unwrap_or(lowest))
    }

    /// A pod in the copyset of one of `others` that is as good as the pod `lowest`. It may have more load, but so little
    /// more that a move of the replica to `lowest` would not pay off.
    pub(super) fn mate_as_good_as(
        &self,
        lowest: usize,
        shard: &PlacedShard,
        others: &[usize],
        is_allowed: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        if !prefers_copyset(shard) {
            return None;
        }
        let rank_of = |index: usize| Rank {
            colocated: self.colocated(index, others),
            ..self.rank_for_open(index)
        };
        let best = rank_of(lowest);
        let is_as_good = |rank: &Rank| {
            let mut with_replica = rank.replicas;
            with_replica.change(shard.weight(), u64::saturating_add);
            rank.drawback == Drawback::None
                && rank.colocated == best.colocated
                && rank.is_down == best.is_down
                && with_replica.gain_of_move(shard.weight(), self.replicas(lowest)) == 0
        };
        let may_take = |index: &usize| {
            let zone = self.zones.of_pod(*index);
            !others.contains(index)
                && self.zones.allows(zone, others, shard.replica_count())
                && is_allowed(*index)
        };

        let mates = others.iter().flat_map(|pod| self.copysets.of_pod(*pod));
        let ranks = mates.copied().filter(may_take).map(rank_of);
        ranks
            .filter(is_as_good)
            .min_by_key(|rank| (Reverse(self.copysets.mates(rank.index, others)), *rank))
            .map(|rank| rank.index)
    }

    /// The best pod if copysets do not count.
    pub(super) fn lowest_ranked_pod(
        &self,
        shard: &PlacedShard,
        others: &[usize],
        is_allowed: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        let mut best: Option<Rank> = None;
        for (zone, ranking) in &self.rankings {
            if !self.zones.allows(*zone, others, shard.replica_count()) {
                continue;
            }
            let ranks = if shard.is_closed() {
                &ranking.for_closed
            } else {
                &ranking.for_open
            };
            for rank in ranks {
                if others.contains(&rank.index) || !is_allowed(rank.index) {
                    continue;
                }
                let colocated = self.colocated(rank.index, others);
                let rank = Rank { colocated, ..*rank };
                best = Some(best.map_or(rank, |best| best.min(rank)));
                // Only another node could make a later pod of this zone better.
                if colocated.same_node == 0 {
                    break;
                }
            }
        }
        best.map(|rank| rank.index)
    }

    /// Adds the best pods to `pods` until they are as many as the replication factor. `None` if there are too few.
    pub(super) fn completed(
        &self,
        shard: &PlacedShard,
        mut pods: Vec<usize>,
        is_allowed: impl Fn(usize) -> bool,
    ) -> Option<Vec<usize>> {
        while pods.len() < shard.replica_count() {
            pods.push(self.best_pod(shard, &pods, &is_allowed)?);
        }
        Some(pods)
    }

    /// Those of `pods` that stay, and share the node or the zone of the pod `index`. An unknown one counts as different.
    pub(super) fn colocated(&self, index: usize, pods: &[usize]) -> Colocated {
        let node = &self.pool.candidates[index].node;
        let zone = self.zones.of_pod(index);
        let mut colocated = Colocated::default();
        for &other in pods {
            if other != index && self.pool.stays(other) {
                let other_node = &self.pool.candidates[other].node;
                colocated.same_node += usize::from(node.is_some() && other_node == node);
                colocated.same_zone += self.zones.count_in(zone, &[other]);
            }
        }
        colocated
    }
}
