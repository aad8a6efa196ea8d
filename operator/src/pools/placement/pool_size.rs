//! Computes how many pods a pool needs, and how many more replicas it can hold.

use super::pod_loads::PodLoads;
use super::pool::{
    Candidate, PlacedShard, PodHealth, Pool, REPLICAS_PER_POD_MAX, Volume, is_nearly_full,
    replicas_of,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolLimits {
    pub pods_min: u32,
    /// A pool has more pods only while they hold replicas.
    pub pods_max: u32,
    /// Places for replicas of open shards on each pod.
    pub shards_per_pod: u32,
}

/// What the size of a pool depends on, besides its shards and pods.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sizing {
    /// Pods in the current `StatefulSet`.
    pub current_pods: u32,
    /// Replicas of the open shards that running reshards will still create.
    pub planned_replicas: u32,
    /// Whether the previous plan emptied pods.
    pub is_draining: bool,
}

/// The size of a pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequiredPods {
    /// The number of pods that may receive replicas.
    pub target: u32,
    /// The number of pods that must exist for now. It includes every pod that has a replica, or may have one.
    pub total: u32,
}

fn needed_places(shards: &[PlacedShard], sizing: Sizing) -> u32 {
    replicas_of(shards.iter().filter(|shard| shard.takes_place()))
        .saturating_add(sizing.planned_replicas)
}

/// The highest replication factor.
fn factor_max<'a>(shards: impl Iterator<Item = &'a PlacedShard>) -> u32 {
    shards.map(|shard| shard.factor).max().unwrap_or(0)
}

/// How many more replicas of open shards fit. If a pod is unreachable, the cluster may have no node for it or for more
/// pods, so only the reachable ones count. Otherwise the pool can grow to its maximum.
pub fn free_replicas(pool: &Pool, limits: PoolLimits, sizing: Sizing) -> u32 {
    let count = |health| {
        let current = pool.candidates.iter().take(sizing.current_pods as usize);
        let count = current
            .filter(|candidate| candidate.health == health)
            .count();
        u32::try_from(count).unwrap_or(u32::MAX)
    };
    let pods_max = limits.pods_max.max(limits.pods_min);
    let usable = pods_max.saturating_sub(count(PodHealth::Lost));
    let up = count(PodHealth::Up);
    let pods = if up < sizing.current_pods {
        up.min(usable)
    } else {
        usable
    };
    let assigned = pool
        .shards
        .iter()
        .filter(|shard| !shard.replicas.is_empty());

    // The last fifth is left for the shards that merges and accepted reshards create.
    let room = (pods.saturating_mul(REPLICAS_PER_POD_MAX) / 5 * 4)
        .saturating_sub(replicas_of(pool.shards.iter()));
    if usable < factor_max(assigned.filter(|shard| shard.takes_place())) {
        return 0;
    }
    let places = pods.saturating_mul(limits.shards_per_pod);
    room.min(places.saturating_sub(needed_places(&pool.shards, sizing)))
}

/// The fewest pods among which new shards find enough places, and enough pods that are not full. The result is at most
/// the number of candidates.
fn pods_with_room(pool: &Pool, places: u32) -> u32 {
    let loads = PodLoads::of(pool);
    let factor = factor_max(pool.shards.iter().filter(|shard| !shard.is_closed()));
    let mut pods = 0;
    let mut with_room = 0;
    let mut found_places = 0_u32;
    for index in 0..pool.candidates.len() {
        if with_room >= factor && found_places >= places {
            break;
        }
        pods += 1;
        with_room += u32::from(!loads.is_full(index));
        found_places = found_places.saturating_add(if loads.is_full(index) {
            loads.replicas(index)
        } else {
            pool.shards_per_pod
        });
    }
    pods
}

/// The fewest of the current pods that can take all bytes and replicas without getting full. A drain starts only with a
/// fifth of that space to spare, because copies count twice for a while and must not end the drain. `None` while a
/// volume is unknown.
fn pods_for_data(pool: &Pool, sizing: Sizing) -> Option<u32> {
    let current = || pool.candidates.iter().take(sizing.current_pods as usize);
    if current().any(|pod| pod.health == PodHealth::Unreachable && pod.may_have_logs) {
        return None;
    }

    let fits = |used: u64, size: u64| {
        let headroom = if sizing.is_draining { 0 } else { used / 4 };
        !is_nearly_full(used.saturating_add(headroom), size)
    };
    let bytes = |pods: u32, of: fn(Volume) -> u64| {
        let volumes = current().take(pods as usize).filter_map(|pod| pod.volume);
        volumes.map(of).fold(0, u64::saturating_add)
    };

    let used = bytes(sizing.current_pods, |volume| volume.used_bytes);
    let replicas = replicas_of(pool.shards.iter());
    let enough = (0..sizing.current_pods).find(|&pods| {
        // The store of an empty pod uses some bytes too.
        (replicas == 0 || fits(used, bytes(pods, Volume::size_bytes)))
            && fits(
                replicas.into(),
                u64::from(pods) * u64::from(REPLICAS_PER_POD_MAX),
            )
    });
    Some(enough.unwrap_or(sizing.current_pods))
}

/// Computes the size of a pool.
///
/// * There are at least as many pods as the highest replication factor, and one more for each lost pod.
/// * Full pods get no new shards. The pool grows instead, when there are new shards.
/// * The pool shrinks from its current size only if the shards fill at most four fifths of the smaller pool. This
///   avoids removing pods for a shard that is deleted and created again.
pub fn required_pods(
    shards: &[PlacedShard],
    candidates: &[Candidate],
    limits: PoolLimits,
    sizing: Sizing,
) -> RequiredPods {
    let current_pods = sizing.current_pods;
    let per_pod = limits.shards_per_pod.max(1);
    let pool = Pool {
        shards: shards.to_vec(),
        candidates: candidates.to_vec(),
        target_pods: current_pods,
        shards_per_pod: per_pod,
    };

    let places = needed_places(shards, sizing);
    let not_closed = replicas_of(shards.iter().filter(|shard| !shard.is_closed())).max(places);
    let with_headroom = not_closed.saturating_mul(5).div_ceil(4).div_ceil(per_pod);
    let with_room = pods_with_room(&pool, places);
    let for_data = pods_for_data(&pool, sizing);
    let to_keep = with_headroom.max(with_room).max(for_data.unwrap_or(0));

    let has_new_shards = shards.iter().any(|shard| shard.replicas.is_empty());
    let needed = places
        .div_ceil(per_pod)
        .max(replicas_of(shards.iter()).div_ceil(REPLICAS_PER_POD_MAX))
        .max(factor_max(shards.iter()))
        .max(if has_new_shards { with_room } else { 0 })
        .max(to_keep.min(current_pods))
        .clamp(limits.pods_min, limits.pods_max.max(limits.pods_min));

    let count = |pods: u32, matches: fn(PodHealth) -> bool| {
        let first = candidates.iter().take(pods as usize);
        let count = first.filter(|candidate| matches(candidate.health)).count();
        u32::try_from(count).unwrap_or(u32::MAX)
    };
    let with_replacements = needed
        .saturating_add(count(needed, |health| health == PodHealth::Lost))
        .min(limits.pods_max.max(needed));

    // The pool does not shrink while a pod is unreachable. Replacements are not added on top of the current pods,
    // because those include the replacements that have started.
    let kept = for_data.map_or(needed.max(current_pods.min(limits.pods_max)), |_| needed);
    let current = kept.saturating_add(count(kept, |health| health != PodHealth::Up));
    let target_pods = with_replacements.max(current.min(current_pods));

    let assigned = shards
        .iter()
        .flat_map(|shard| shard.replicas.iter().chain(&shard.voters));
    let last_assigned = assigned.map(|pod| pod.ordinal() + 1).max().unwrap_or(0);
    // A removed pod was empty, though its claim remains.
    let last_with_logs = candidates
        .iter()
        .take(current_pods as usize)
        .rposition(|candidate| candidate.may_have_logs)
        .map_or(0, |index| u32::try_from(index + 1).unwrap_or(u32::MAX));
    RequiredPods {
        target: target_pods,
        total: target_pods.max(last_assigned).max(last_with_logs),
    }
}

#[cfg(test)]
mod tests {
    use super::super::moves_test::{candidates, shard_on};
    use super::*;

    impl Sizing {
        pub(crate) fn of(current_pods: u32) -> Self {
            Self {
                current_pods,
                planned_replicas: 0,
                is_draining: false,
            }
        }
    }

    fn required_pods(
        shards: &[PlacedShard],
        candidates: &[Candidate],
        limits: PoolLimits,
        sizing: Sizing,
    ) -> (u32, u32) {
        let pods = super::required_pods(shards, candidates, limits, sizing);
        (pods.target, pods.total)
    }

    const LIMITS: PoolLimits = PoolLimits {
        pods_min: 1,
        pods_max: 10,
        shards_per_pod: 100,
    };

    #[test]
    fn the_number_of_pods_follows_the_shards_within_the_limits() {
        for (count, shards_per_pod, pods_min, pods_max, expected) in [
            (0, 100, 1, 10, 1),
            (100, 100, 1, 10, 1),
            (101, 100, 1, 10, 2),
            (5000, 100, 1, 10, 10),
            (4, 2, 3, 3, 3),
            (0, 100, 0, 0, 0),
        ] {
            let new_shards = vec![shard_on(1, &[], 1); count];
            let limits = PoolLimits {
                pods_min,
                pods_max,
                shards_per_pod,
            };
            assert_eq!(
                required_pods(&new_shards, &[], limits, Sizing::of(0)),
                (expected, expected),
                "{count}"
            );
        }
    }

    #[test]
    fn a_pool_does_not_shrink_while_a_pod_is_unreachable() {
        let three = [shard_on(1, &[0, 1, 2], 3)];
        let mut current = candidates(5);
        assert_eq!(required_pods(&three, &current, LIMITS, Sizing::of(5)).0, 3);
        current[1].health = PodHealth::Unreachable;
        assert_eq!(required_pods(&three, &current, LIMITS, Sizing::of(5)).0, 4);
        assert_eq!(required_pods(&three, &current, LIMITS, Sizing::of(3)).0, 3);
    }

    #[test]
    fn there_is_a_pod_for_each_replica_of_a_shard() {
        let three = [shard_on(1, &[], 3)];
        assert_eq!(required_pods(&three, &[], LIMITS, Sizing::of(0)), (3, 3));
        let two = PoolLimits {
            pods_max: 2,
            ..LIMITS
        };
        assert_eq!(
            required_pods(&three, &[], two, Sizing::of(0)),
            (2, 2),
            "at most pods_max"
        );
    }

    #[test]
    fn a_pod_with_logs_is_not_removed() {
        let on_the_fifth = [shard_on(1, &[4], 1)];
        assert_eq!(
            required_pods(&on_the_fifth, &candidates(5), LIMITS, Sizing::of(5)),
            (1, 5)
        );
        let mut voted = shard_on(1, &[0], 1);
        voted.voters = shard_on(1, &[0, 2], 1).replicas;
        assert_eq!(
            required_pods(&[voted], &candidates(5), LIMITS, Sizing::of(5)),
            (1, 3),
            "pod 2 still votes"
        );
        let mut held = candidates(5);
        held[3].may_have_logs = true;
        assert_eq!(
            required_pods(&[shard_on(1, &[0], 1)], &held, LIMITS, Sizing::of(5)),
            (1, 4),
            "pod 3 has a log"
        );
        assert_eq!(
            required_pods(&[shard_on(1, &[0], 1)], &held, LIMITS, Sizing::of(3)),
            (1, 1),
            "pod 3 is removed, so its claim does not keep the others"
        );
    }

    #[test]
    fn a_pool_shrinks_only_with_free_capacity_to_spare() {
        let shards = |count: usize| vec![shard_on(1, &[], 1); count];
        assert_eq!(
            required_pods(&shards(101), &candidates(1), LIMITS, Sizing::of(1)).0,
            2
        );
        assert_eq!(
            required_pods(&shards(99), &candidates(2), LIMITS, Sizing::of(2)).0,
            2
        );
        assert_eq!(
            required_pods(&shards(81), &candidates(2), LIMITS, Sizing::of(2)).0,
            2
        );
        assert_eq!(
            required_pods(&shards(80), &candidates(2), LIMITS, Sizing::of(2)).0,
            1
        );
    }

    #[test]
    fn a_lost_pod_is_replaced_within_the_limits() {
        let three = [shard_on(1, &[0, 1, 2], 3)];
        let mut current = candidates(4);
        current[1].health = PodHealth::Lost;
        current[3].health = PodHealth::Lost;
        assert_eq!(
            required_pods(&three, &current, LIMITS, Sizing::of(4)),
            (4, 4)
        );
        let mut starting = candidates(8);
        starting[1].health = PodHealth::Lost;
        starting[3].health = PodHealth::Unreachable;
        starting[3].may_have_logs = true;
        assert_eq!(
            required_pods(&three, &starting, LIMITS, Sizing::of(4)),
            (4, 4),
            "the replacement has its volume, and does not answer yet"
        );
        let fixed = PoolLimits {
            pods_min: 3,
            pods_max: 3,
            ..LIMITS
        };
        assert_eq!(
            required_pods(&three, &current, fixed, Sizing::of(3)),
            (3, 3)
        );
    }
}
