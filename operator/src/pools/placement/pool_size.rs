//! Computes how many pods a pool needs.
//!
//! A `StatefulSet` adds and removes only its last pods, and the scheduler chooses their zones. So the size is the
//! length of the shortest run of pods, from the first one on, whose zones have room for everything.

use super::pod_loads::PodLoads;
use super::pool::{PlacedShard, PodHealth, Pool, REPLICAS_PER_POD_MAX, Volume};
use super::room::{ByZone, Room};
use super::zones::Zones;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolLimits {
    pub pods_min: u32,
    /// A pool has more pods only while they hold replicas.
    pub pods_max: u32,
}

/// What the size of a pool depends on, besides its shards and pods.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sizing {
    /// Pods in the current `StatefulSet`.
    pub current_pods: u32,
    /// The slots for the shards that reshards and the autoscaler will still create.
    pub future_slots: Room,
    /// Whether the previous plan emptied pods.
    pub is_draining: bool,
}

/// The size of a pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequiredPods {
    /// The number of pods that may receive replicas.
    pub target: u32,
    /// The number of pods up to the last one that has a replica, or may have one.
    pub occupied: u32,
}

/// Something that the shards need, and how much of it the pool has at each size.
struct Requirement {
    need: Room,
    /// By the number of pods.
    offers: Vec<Room>,
}

impl Requirement {
    /// `amount` is what a pod offers, unless it is lost.
    fn new(pool: &Pool, zones: &Zones, need: Room, amount: impl Fn(usize) -> u64) -> Self {
        let offers = at_each_size(pool, zones, amount, ByZone::room);
        Self { need, offers }
    }

    fn pods_for(&self, need: Room) -> usize {
        self.offers.partition_point(|offer| !offer.covers(need))
    }

    /// The size below which the pool must not shrink.
    fn pods_to_keep(&self) -> usize {
        self.pods_for(self.need)
    }

    /// The fewest pods that meet the need, or else as much of it as possible. If the scheduler keeps putting new pods
    /// into the wrong zones, the pool stops at half as many again as even zones would need.
    fn pods_to_have(&self, pods_max: usize) -> usize {
        let even = self.pods_for(self.need.in_any_zone());
        let limit = (even + (even / 2).max(3))
            .min(pods_max)
            .min(self.offers.len() - 1);
        let millionths = |offer: &Room| offer.scaled(1_000_000, 1).times(self.need);
        let best = millionths(&self.offers[limit]).min(1_000_000);
        let useful = self.offers.partition_point(|it| millionths(it) < best);
        useful.min(limit)
    }
}

/// What `read` says about the sum of `amount` over the first 0, 1, 2… pods. Lost pods do not count.
fn at_each_size<'a, T>(
    pool: &Pool,
    zones: &'a Zones,
    amount: impl Fn(usize) -> u64,
    read: impl Fn(&ByZone<'a>) -> T,
) -> Vec<T> {
    let mut sum = ByZone::new(zones);
    let mut values = vec![read(&sum)];
    for (index, pod) in pool.candidates.iter().enumerate() {
        if pod.health != PodHealth::Lost {
            sum.add(index, amount(index));
        }
        values.push(read(&sum));
    }
    values
}

/// One shard with the highest replication factor.
fn widest<'a>(shards: impl Iterator<Item = &'a PlacedShard>) -> Room {
    Room::for_shards(1, shards.map(|shard| shard.factor).max().unwrap_or(0))
}

/// The fewest pods that can take all bytes and replicas without getting full. A drain starts only with a fifth of that
/// space to spare, because copies count twice for a while and must not end the drain.
fn pods_for_data(pool: &Pool, zones: &Zones, sizing: Sizing) -> usize {
    let mut current = pool.candidates.iter().take(sizing.current_pods as usize);
    if current.any(|pod| pod.health == PodHealth::Unreachable) {
        return sizing.current_pods as usize;
    }

    let bytes = |index: usize, of: fn(Volume) -> u64| pool.candidates[index].volume.map_or(0, of);
    let mut by_zone = ByZone::new(zones);
    for index in 0..pool.candidates.len() {
        by_zone.add(index, bytes(index, |volume| volume.used_bytes));
    }
    let used = match pool.shards.iter().map(|shard| shard.factor).max() {
        // The store of an empty pod uses some bytes too.
        None => Room::default(),
        Some(1) => by_zone.room().in_any_zone(),
        Some(_) => by_zone.room(),
    };

    let percent = if sizing.is_draining { 80 } else { 64 };
    let size = |index| bytes(index, Volume::size_bytes);
    let volumes = Requirement::new(pool, zones, used.scaled(100, percent), size);
    let replicas = Room::needed_by(pool.shards.iter()).scaled(100, percent);
    let memory = Requirement::new(pool, zones, replicas, |_| REPLICAS_PER_POD_MAX.into());
    volumes.pods_to_keep().max(memory.pods_to_keep())
}

/// Computes the size of a pool that has no foreign candidates.
///
/// * There are enough pods for the highest replication factor, and one more for each lost pod.
/// * Full pods get no new shards. The pool grows instead, when there are new shards.
/// * The pool shrinks only if the shards fill at most four fifths of the smaller pool. This avoids removing pods for a
///   shard that is deleted and created again. It does not shrink while a pod with data is unreachable.
pub fn required_pods(pool: &Pool, limits: PoolLimits, sizing: Sizing) -> RequiredPods {
    let current = &pool.candidates[..pool.candidates.len().min(sizing.current_pods as usize)];
    let pods_max = limits.pods_max.max(limits.pods_min) as usize;
    let loads = PodLoads::of(pool);
    let zones = loads.zones.clone().with_forecast(pool, current.len());
    let of_each_pod = |need, amount: u32| Requirement::new(pool, &zones, need, |_| amount.into());

    let shards = || pool.shards.iter();
    let not_closed = || shards().filter(|shard| !shard.is_closed());
    let slots = Room::needed_by(shards().filter(|it| it.takes_slot())).plus(sizing.future_slots);
    let always = [
        of_each_pod(Room::for_shards(limits.pods_min, 1), 1),
        of_each_pod(widest(shards()), 1),
        of_each_pod(slots, pool.shards_per_pod),
        of_each_pod(Room::needed_by(shards()), REPLICAS_PER_POD_MAX),
    ];
    let usable_slots = |index| {
        if loads.is_full(index) {
            loads.replicas(index).count
        } else {
            pool.shards_per_pod.into()
        }
    };
    let has_room = |index| u64::from(!loads.is_full(index));
    let replicas = Room::needed_by(shards()).plus(sizing.future_slots);
    let for_new_shards = [
        Requirement::new(pool, &zones, slots, usable_slots),
        Requirement::new(pool, &zones, widest(not_closed()), has_room),
        of_each_pod(replicas.scaled(5, 4), REPLICAS_PER_POD_MAX),
    ];
    let busiest = Room::needed_by(not_closed()).combined(slots, u64::max);
    let headroom = of_each_pod(busiest.scaled(5, 4), pool.shards_per_pod);

    let has_new_shards =
        sizing.future_slots != Room::default() || shards().any(|shard| shard.replicas.is_empty());
    let to_have = always
        .iter()
        .chain(for_new_shards.iter().filter(|_| has_new_shards))
        .map(|requirement| requirement.pods_to_have(pods_max))
        .fold(limits.pods_min as usize, usize::max);
    // A margin is no reason to keep asking for pods that have not started.
    let last_started = current
        .iter()
        .rposition(|it| it.health != PodHealth::Absent);
    let with_margin = pods_for_data(pool, &zones, sizing)
        .max(headroom.pods_to_keep())
        .min(last_started.map_or(0, |index| index + 1));
    let to_keep = always
        .iter()
        .chain(&for_new_shards)
        .map(Requirement::pods_to_keep)
        .fold(with_margin, usize::max);
    let mut target = to_have.max(to_keep.min(current.len())).min(pods_max);

    // With uneven zones, the scheduler would refuse a pod of the largest zone after its restart.
    if pool.required_zones > 0 {
        let skews = at_each_size(pool, &zones, |_| 1, ByZone::skew);
        let largest = current.len().max(target + zones.spanned());
        let mut sizes = target..=largest.min(pods_max).min(pool.candidates.len());
        target = sizes.find(|size| skews[*size] <= 1).unwrap_or(target);
    }

    let assigned = shards().flat_map(|shard| shard.replicas.iter().chain(&shard.voters));
    let last_assigned = assigned.map(|pod| pod.ordinal() + 1).max().unwrap_or(0);
    // A removed pod was empty, though its claim remains.
    let with_logs = current.iter().rfind(|candidate| candidate.may_have_logs);
    RequiredPods {
        target: u32::try_from(target).unwrap_or(u32::MAX),
        occupied: last_assigned.max(with_logs.map_or(0, |last| last.pod.ordinal() + 1)),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Candidate;
    use super::super::moves_test::{self, candidates, pool, shard_on};
    use super::*;

    impl Sizing {
        pub(crate) fn of(current_pods: u32) -> Self {
            Self {
                current_pods,
                future_slots: Room::default(),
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
        let mut pool = pool(shards.to_vec(), sizing.current_pods);
        pool.candidates = moves_test::with_absent(candidates, 12);
        let pods = super::required_pods(&pool, limits, sizing);
        (pods.target, pods.target.max(pods.occupied))
    }

    const LIMITS: PoolLimits = PoolLimits {
        pods_min: 1,
        pods_max: 10,
    };

    #[test]
    fn the_number_of_pods_follows_the_shards_within_the_limits() {
        for (count, pods_min, pods_max, expected) in [
            (0, 1, 10, 1),
            (100, 1, 10, 1),
            (101, 1, 10, 2),
            (5000, 1, 10, 10),
            (4, 3, 3, 3),
            (0, 0, 0, 0),
        ] {
            let new_shards = vec![shard_on(1, &[], 1); count];
            let limits = PoolLimits { pods_min, pods_max };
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
        assert_eq!(required_pods(&three, &current, LIMITS, Sizing::of(5)).0, 5);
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
        };
        assert_eq!(
            required_pods(&three, &current, fixed, Sizing::of(3)),
            (3, 3)
        );
    }
}
