//! What closed shards and full pods cost a pool, and that its free capacity can be used.

use anabranch_domain::PodName;
use proptest::prelude::*;

use super::moves_test::{
    adopt_assignments, candidates, loads, move_until_done, ordinals, pool, shard_on, writes,
};
use super::pool::REPLICAS_PER_POD_MAX;
use super::*;

const LIMITS: PoolLimits = PoolLimits {
    pods_min: 1,
    pods_max: 6,
};

fn shards(count: u32, on: &[u32], factor: u32, occupancy: Occupancy) -> Vec<PlacedShard> {
    let shard = PlacedShard {
        occupancy,
        ..shard_on(0, on, factor)
    };
    vec![shard; count as usize]
}

/// A pool of `pods` running pods. It has as many candidates as it can have pods.
fn pool_of(groups: &[Vec<PlacedShard>], pods: u32) -> Pool {
    let numbered = groups
        .concat()
        .into_iter()
        .zip(1..)
        .map(|(shard, uid)| PlacedShard {
            shard: anabranch_domain::ShardUid::from_bits(uid),
            ..shard
        });
    Pool {
        candidates: candidates(LIMITS.pods_max),
        shards_per_pod: 10,
        ..pool(numbered.collect(), pods)
    }
}

fn fill_volumes(pool: &mut Pool, percents: &[u64]) {
    for (candidate, percent) in pool.candidates.iter_mut().zip(percents) {
        candidate.volume = Some(Volume {
            used_bytes: percent << 20,
            free_bytes: (100 - percent) << 20,
        });
    }
}

/// Sizes the pool and assigns its new shards, as the controller does. Returns their pods.
fn place(pool: &mut Pool, limits: PoolLimits) -> Vec<Vec<u32>> {
    let sizing = Sizing::of(pool.target_pods);
    pool.target_pods = required_pods(pool, limits, sizing).target;
    let assigned = assign_new_shards(pool);
    for (uid, pods) in &assigned {
        let mut found = pool.shards.iter_mut().filter(|it| it.shard == *uid);
        let shard = found.next().expect("a shard of the pool");
        shard.replicas = pods.clone();
        shard.stage = ShardStage::Serving;
    }
    adopt_assignments(pool);
    ordinals(&assigned)
}

fn at_most(pods_max: u32) -> PoolLimits {
    PoolLimits { pods_max, ..LIMITS }
}

#[test]
fn closed_shards_take_no_place() {
    let closed = shards(500, &[0], 1, Occupancy::Closed);
    let mut pool = pool_of(&[closed, shards(11, &[], 1, Occupancy::Open)], 1);
    let grown = Pool {
        target_pods: 6,
        ..pool.clone()
    };
    assert_eq!(free_slots(&grown).shards(1), 49);
    assert_eq!(place(&mut pool, at_most(1)).len(), 10);
}

#[test]
fn a_full_pool_takes_the_temporary_shards_of_a_reshard() {
    let open = shards(10, &[0], 1, Occupancy::Open);
    let new = [Occupancy::Open, Occupancy::Temporary].map(|it| shards(2, &[], 1, it));
    let mut pool = pool_of(&[open, new.concat()], 1);
    assert_eq!(place(&mut pool, at_most(1)).len(), 2);
    assert!(pool.shards[10].replicas.is_empty() && !pool.shards[12].replicas.is_empty());
}

#[test]
fn a_shard_is_placed_although_all_free_places_are_on_one_pod() {
    let open = shards(10, &[0, 1, 2], 3, Occupancy::Open);
    let mut pool = pool_of(&[open, shards(3, &[], 3, Occupancy::Open)], 3);
    assert_eq!(place(&mut pool, LIMITS).len(), 3);
    assert_eq!(loads(&pool)[..5], [12, 12, 12, 3, 0]);
    move_until_done(&mut pool, true);
    assert!(loads(&pool).iter().all(|it| *it <= 10), "{pool:?}");
}

#[test]
fn a_pool_with_full_volumes_grows_for_new_shards_and_keeps_the_pods() {
    let open = shards(2, &[0, 1, 2], 3, Occupancy::Open);
    let mut unchanged = pool_of(std::slice::from_ref(&open), 3);
    fill_volumes(&mut unchanged, &[85, 85, 20]);
    place(&mut unchanged, LIMITS);
    assert_eq!(unchanged.target_pods, 3, "no new shards");

    let mut pool = pool_of(&[open, shards(1, &[], 3, Occupancy::Open)], 3);
    fill_volumes(&mut pool, &[85, 85, 20]);
    let mut fixed = pool.clone();
    assert_eq!(place(&mut pool, LIMITS), [[2, 3, 4]]);
    place(&mut pool, LIMITS);
    assert_eq!(pool.target_pods, 5);
    assert_eq!(place(&mut fixed, at_most(3)).len(), 1, "the last resort");
}

#[test]
fn a_pool_shrinks_only_if_the_remaining_volumes_have_room() {
    let closed = shards(50, &[1], 1, Occupancy::Closed);
    let mut pool = pool_of(&[shards(1, &[0], 1, Occupancy::Open), closed], 2);
    for (percents, is_draining, expected) in [
        ([30, 30], false, 1),
        ([30, 40], false, 2),
        ([30, 40], true, 1),
        ([50, 40], true, 2),
    ] {
        fill_volumes(&mut pool, &percents);
        let sizing = Sizing {
            is_draining,
            ..Sizing::of(2)
        };
        let pods = required_pods(&pool, LIMITS, sizing);
        assert_eq!((pods.target, pods.occupied), (expected, 2), "{percents:?}");
    }
    pool.candidates[1] = Candidate {
        health: PodHealth::Unreachable,
        may_have_logs: true,
        volume: None,
        ..pool.candidates[1].clone()
    };
    place(&mut pool, LIMITS);
    assert_eq!(pool.target_pods, 2, "its bytes are unknown");
}

#[test]
fn closed_shards_are_drained_to_pods_without_a_place_but_not_balanced() {
    let open = shards(10, &[0], 1, Occupancy::Open);
    let mut pool = pool_of(&[open, shards(30, &[1], 1, Occupancy::Closed)], 1);
    assert_eq!(move_until_done(&mut pool, false), 30);
    assert_eq!(loads(&pool)[..2], [40, 0]);
    pool.target_pods = 2;
    assert_eq!(move_until_done(&mut pool, true), 5, "half of the open ones");
}

#[test]
fn the_number_of_closed_replicas_is_bounded() {
    let with_closed = |count| {
        let closed = shards(count, &[0], 1, Occupancy::Closed);
        pool_of(&[closed, shards(1, &[], 1, Occupancy::Open)], 1)
    };
    let mut nearly = with_closed(REPLICAS_PER_POD_MAX - 1);
    assert_eq!(free_slots(&nearly).shards(1), 0);
    assert_eq!(place(&mut nearly.clone(), at_most(1)), [[0]]);
    assert_eq!(place(&mut nearly, LIMITS), [[1]]);
    assert!(place(&mut with_closed(REPLICAS_PER_POD_MAX), at_most(1)).is_empty());
}

#[test]
fn the_free_slots_are_those_of_the_pods_that_have_run() {
    use PodHealth::{Absent, Lost, Unreachable, Up};
    for (third, factor, expected) in [
        (Up, 3, 9),
        (Unreachable, 3, 9),
        (Absent, 1, 19),
        (Lost, 1, 19),
        // A new shard would not find three pods.
        (Lost, 3, 0),
    ] {
        let on: Vec<_> = (0..factor).collect();
        let mut pool = pool_of(&[shards(1, &on, factor, Occupancy::Open)], 3);
        pool.candidates[2].health = third;
        assert_eq!(free_slots(&pool).shards(factor), expected, "{third:?}");
    }
}

proptest! {
    #[test]
    fn all_free_capacity_can_be_used_and_moves_end(
        pods in 3_u32..=6,
        existing in prop::collection::vec((0_u32..6, any::<bool>(), any::<bool>(), 0_u64..2_000), 0..24),
        percents in prop::collection::vec(0_u64..100, 3),
        factor in prop::sample::select(vec![1_u32, 3]),
    ) {
        let existing = existing.into_iter().map(|(first, is_replicated, is_closed, kib)| {
            let factor = if is_replicated { 3 } else { 1 };
            let on: Vec<_> = (first..first + factor).map(|it| it % pods).collect();
            let occupancy = if is_closed { Occupancy::Closed } else { Occupancy::Open };
            PlacedShard { occupancy, traffic: writes(kib << 10), ..shard_on(0, &on, factor) }
        });
        let existing: Vec<_> = existing.collect();
        let count = free_slots(&pool_of(std::slice::from_ref(&existing), LIMITS.pods_max)).shards(factor);
        let mut pool = pool_of(&[existing, shards(count, &[], factor, Occupancy::Open)], pods);
        fill_volumes(&mut pool, &percents);
        prop_assert_eq!(place(&mut pool, LIMITS).len(), count as usize);
        move_until_done(&mut pool, true);
        let open_on = |pod: &PodName| pool.shards.iter().filter(|it| it.takes_slot() && it.replicas.contains(pod)).count();
        let are_volumes_full = percents.iter().any(|it| *it > 80);
        prop_assert!(are_volumes_full || pool.candidates.iter().all(|it| open_on(&it.pod) <= 10), "{pool:?}");
    }
}
