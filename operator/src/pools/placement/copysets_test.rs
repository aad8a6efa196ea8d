//! Counts the peers to which the leaders on a pod send their entries, while a pool of 120 shards changes.

use std::collections::BTreeSet;

use super::moves_test::{adopt_assignments, candidates, loads, move_until_done, pool, shard_on};
use super::*;

/// Each test runs without zones, and with three.
const ZONE_COUNTS: [u32; 2] = [0, 3];

fn resize(pool: &mut Pool, pods: u32, zones: u32) {
    pool.target_pods = pods;
    pool.candidates = candidates(pods);
    for candidate in &mut pool.candidates {
        let zone = candidate.pod.ordinal().checked_rem(zones);
        candidate.zone = zone.map(|zone| zone.to_string());
    }
}

fn add_shards(pool: &mut Pool, count: usize, factor: u32) {
    let first = pool.shards.len();
    let new = (first..first + count).map(|uid| shard_on(uid as u128, &[], factor));
    pool.shards.extend(new);
    let assigned = assign_new_shards(pool);
    assert_eq!(assigned.len(), count);
    for (shard, (_, pods)) in pool.shards[first..].iter_mut().zip(assigned) {
        shard.replicas = pods;
        shard.stage = ShardStage::Serving;
    }
    adopt_assignments(pool);
}

fn empty_pool(pods: u32, zones: u32) -> Pool {
    let mut empty = pool(Vec::new(), pods);
    empty.shards_per_pod = 200;
    resize(&mut empty, pods, zones);
    empty
}

fn pool_with_stream(pods: u32, zones: u32, factor: u32) -> Pool {
    let mut pool = empty_pool(pods, zones);
    add_shards(&mut pool, 120, factor);
    pool
}

/// For each pod that leads an open shard, the number of pods that follow it.
fn peers(pool: &Pool) -> Vec<usize> {
    let mut followers = vec![BTreeSet::<usize>::new(); pool.candidates.len()];
    for shard in pool.shards.iter().filter(|shard| !shard.is_closed()) {
        let pods = pool.indexes_of(&shard.replicas);
        followers[pods[0]].extend(pods[1..].iter().copied());
    }
    let counts = followers.iter().map(BTreeSet::len);
    counts.filter(|count| *count > 0).collect()
}

#[track_caller]
fn assert_peers_in_total(pool: &Pool, total_max: usize) {
    let peers = peers(pool);
    assert!(peers.iter().sum::<usize>() <= total_max, "{peers:?}");
}

#[test]
fn each_pod_of_a_new_stream_has_two_peers() {
    for zones in ZONE_COUNTS {
        let pool = pool_with_stream(12, zones, 3);
        assert_eq!(peers(&pool), [2; 12]);
        assert_eq!(loads(&pool), [30; 12]);
    }
}

#[test]
fn pods_beyond_a_multiple_of_three_add_few_peers_and_no_copies() {
    for zones in ZONE_COUNTS {
        for pods in [10, 11, 13, 14] {
            let mut pool = pool_with_stream(pods, zones, 3);
            assert_eq!(move_until_done(&mut pool, true), 0);
            let peers = peers(&pool);
            assert!(peers.iter().all(|count| *count <= 4), "{peers:?}");
        }
    }
}

#[test]
fn other_replication_factors_are_placed_by_load_alone() {
    for zones in ZONE_COUNTS {
        let single = pool_with_stream(12, zones, 1);
        assert_eq!(loads(&single), [10; 12]);
        assert_peers_in_total(&single, 0);

        let five = pool_with_stream(12, zones, 5);
        assert_eq!(loads(&five), [50; 12]);
        assert_peers_in_total(&five, 60);
    }
}

#[test]
fn children_share_their_pods_beside_shards_with_one_replica() {
    for zones in ZONE_COUNTS {
        let mut pool = empty_pool(12, zones);
        add_shards(&mut pool, 7, 1);
        add_shards(&mut pool, 120, 3);
        for parent in 7..67 {
            pool.shards[parent].occupancy = Occupancy::Closed;
            add_shards(&mut pool, 2, 3);
        }
        assert_eq!(move_until_done(&mut pool, true), 0);
        assert_peers_in_total(&pool, 28);
    }
}

#[test]
fn replicas_follow_each_other_to_new_pods_and_none_moves_twice() {
    for zones in ZONE_COUNTS {
        let mut pool = pool_with_stream(3, zones, 3);
        resize(&mut pool, 12, zones);
        assert_eq!(move_until_done(&mut pool, true), 270);
        assert_eq!(loads(&pool), [30; 12]);
        assert_peers_in_total(&pool, 42);
    }
}

#[test]
fn a_pool_that_shrinks_keeps_few_peers() {
    for zones in ZONE_COUNTS {
        let mut pool = pool_with_stream(12, zones, 3);
        pool.target_pods = 9;
        assert_eq!(move_until_done(&mut pool, true), 90);
        assert_peers_in_total(&pool, 32);
    }
}

#[test]
fn a_new_pod_takes_the_place_of_a_lost_one_in_its_copyset() {
    for zones in ZONE_COUNTS {
        let mut pool = pool_with_stream(12, zones, 3);
        resize(&mut pool, 13, zones);
        let zone = pool.candidates[4].zone.clone();
        pool.candidates[12].zone = zone;
        pool.candidates[4].health = PodHealth::Lost;
        assert_eq!(move_until_done(&mut pool, true), 30);
        assert_eq!(peers(&pool), [2; 12]);
    }
}

#[test]
fn a_pod_that_returns_after_its_repair_gets_mostly_the_shards_of_its_copyset() {
    for zones in ZONE_COUNTS {
        let mut pool = pool_with_stream(12, zones, 3);
        pool.candidates[4].health = PodHealth::Lost;
        move_until_done(&mut pool, true);
        pool.candidates[4].health = PodHealth::Up;
        assert_eq!(move_until_done(&mut pool, true), 30);
        assert_peers_in_total(&pool, 44);
    }
}

#[test]
fn both_remaining_pods_send_the_shards_of_a_lost_leader() {
    let shards = (1..=2).map(|uid| shard_on(uid, &[0, 1, 2], 3));
    let mut pool = pool(shards.collect(), 4);
    pool.candidates[0].health = PodHealth::Lost;
    let changes = plan_moves(&pool).changes;
    let senders: Vec<_> = changes.iter().map(|it| it.pods[0].ordinal()).collect();
    assert_eq!(senders, [1, 2]);
}

#[test]
fn no_replica_moves_only_for_a_copyset() {
    let scattered = (0..120_u32).map(|uid| {
        let on = [uid % 12, (uid + 1) % 12, (uid + 5) % 12];
        shard_on(uid.into(), &on, 3)
    });
    assert_eq!(plan_moves(&pool(scattered.collect(), 12)).changes, []);
}
