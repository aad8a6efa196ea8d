//! The zones of a pool's pods, and the rule that every shard keeps a majority without any one of them.

use std::collections::BTreeSet;

use super::pool::{PlacedShard, PodHealth, PodRole, Pool, ShardStage};

/// With fewer zones, one of them has a majority of each shard wherever the replicas are.
const ZONES_MIN: usize = 3;

/// The most replicas that one zone may have of a shard with `factor` replicas.
pub(super) fn replicas_per_zone_max(factor: usize) -> usize {
    (factor.saturating_sub(1) / 2).max(1)
}

/// Numbers the zones of a pool. The zones that the pool spans have the lowest numbers.
#[derive(Debug, Clone)]
pub struct Zones {
    /// The zone of each candidate, if it is known.
    of_pod: Vec<Option<usize>>,
    /// The number of zones that the pool has pods in, or must have pods in.
    spanned: usize,
}

impl Zones {
    pub fn of(pool: &Pool) -> Self {
        let own = pool
            .candidates
            .iter()
            .filter(|pod| pod.role != PodRole::Foreign && pod.health != PodHealth::Absent);
        let alive = own.clone().filter(|pod| pod.health != PodHealth::Lost);
        let mut used: BTreeSet<_> = alive.filter_map(|pod| pod.zone.as_ref()).collect();
        // A zone whose pods are all lost counts for as long as the pool cannot do without it.
        if used.len() < ZONES_MIN {
            used.extend(own.filter_map(|pod| pod.zone.as_ref()));
        }
        let spanned = match used.len() {
            0 => 0,
            count => count.max(pool.required_zones as usize),
        };

        let mut names: Vec<_> = used.into_iter().collect();
        let of_pod = pool.candidates.iter().map(|pod| {
            let zone = pod.zone.as_ref()?;
            if !names.contains(&zone) {
                names.push(zone);
            }
            names.iter().position(|name| *name == zone)
        });
        Self {
            of_pod: of_pod.collect(),
            spanned,
        }
    }

    /// Whether the pool spans enough zones for the rule.
    pub fn is_rule_in_force(&self) -> bool {
        self.spanned >= ZONES_MIN
    }

    pub(super) fn spanned(&self) -> usize {
        self.spanned
    }

    pub(super) fn of_pod(&self, index: usize) -> Option<usize> {
        self.of_pod[index]
    }

    /// How many of `pods` are known to be in `zone`.
    pub(super) fn count_in(&self, zone: Option<usize>, pods: &[usize]) -> usize {
        let is_inside = |index: &&usize| zone.is_some() && self.of_pod[**index] == zone;
        pods.iter().filter(is_inside).count()
    }

    /// Whether `zone` may get one of `factor` replicas, beside those on the pods `others`. An unknown zone could be
    /// that of another replica.
    pub(super) fn allows(&self, zone: Option<usize>, others: &[usize], factor: usize) -> bool {
        let has_room = || self.count_in(zone, others) < replicas_per_zone_max(factor);
        !self.is_rule_in_force() || factor == 1 || (zone.is_some() && has_room())
    }

    /// Whether the replica on the pod `index` breaks the rule in a shard that is on `pods`.
    pub(super) fn is_exposed(&self, index: usize, pods: &[usize]) -> bool {
        self.is_rule_in_force()
            && self.count_in(self.of_pod[index], pods) > replicas_per_zone_max(pods.len())
    }

    /// Adds the zones that the pods without one will probably get: the scheduler prefers the zone with the fewest pods.
    pub(super) fn with_forecast(mut self, pool: &Pool, current_pods: usize) -> Self {
        let is_usable = |index: &usize| pool.candidates[*index].health != PodHealth::Lost;
        let usable = (0..pool.candidates.len()).filter(is_usable);
        let (scheduled, future): (Vec<_>, Vec<_>) =
            usable.partition(|index| *index < current_pods && self.of_pod[*index].is_some());
        let mut sizes: Vec<_> = (0..self.spanned)
            .map(|zone| self.count_in(Some(zone), &scheduled))
            .collect();
        for index in future {
            let zone = &mut self.of_pod[index];
            // A running pod without a zone is on a node without one.
            if zone.is_none() && pool.candidates[index].health != PodHealth::Up {
                *zone = (0..sizes.len()).min_by_key(|zone| sizes[*zone]);
            }
            if let Some(size) = zone.and_then(|zone| sizes.get_mut(zone)) {
                *size += 1;
            }
        }
        self
    }
}

/// Number of serving shards that would lose their majority with one zone, although the pool spans enough zones.
pub fn exposed_shards(pool: &Pool) -> usize {
    let zones = Zones::of(pool);
    let is_exposed = |shard: &&PlacedShard| {
        let pods = pool.indexes_of(shard.holders());
        shard.stage == ShardStage::Serving
            && pods.iter().any(|index| zones.is_exposed(*index, &pods))
    };
    pool.shards.iter().filter(is_exposed).count()
}

/// The size from which the pool has, or will probably have, a pod that stays in the zone of each of the pods `leaving`.
pub fn pods_to_cover_zones(pool: &Pool, current_pods: usize, leaving: &[usize]) -> usize {
    let zones = Zones::of(pool).with_forecast(pool, current_pods);
    let first_in_zone = |index: &usize| {
        let mut pods = pool.candidates.iter().enumerate();
        pods.position(|(other, pod)| {
            let stays = pod.role == PodRole::Stays && pod.health != PodHealth::Lost;
            stays && zones.of_pod(other) == zones.of_pod(*index)
        })
    };
    let last = leaving.iter().filter_map(first_in_zone).max();
    last.map_or(0, |index| index + 1)
}

/// The fewest new pods that can take load from each of the current ones. In three zones, a replica can move only
/// within its zone.
pub fn growth_step(pool: &Pool) -> u32 {
    let is_replicated = pool.shards.iter().any(|shard| shard.factor > 1);
    if is_replicated && Zones::of(pool).spanned() == 3 {
        3
    } else {
        1
    }
}
