//! Properties of moves, on random pools whose shards follow their assigned pods.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_domain::{PodName, ShardUid};
use proptest::prelude::*;

use super::*;

pub(super) fn pod(ordinal: u32) -> PodName {
    format!("p-{ordinal}").parse().expect("a pod's name")
}

pub(crate) fn shard_on(uid: u128, on: &[u32], factor: u32) -> PlacedShard {
    let replicas: Vec<_> = on.iter().map(|ordinal| pod(*ordinal)).collect();
    PlacedShard {
        shard: ShardUid::from_bits(uid),
        factor,
        voters: replicas.clone(),
        leader: replicas.first().cloned(),
        stage: if on.is_empty() {
            ShardStage::Creating
        } else {
            ShardStage::Serving
        },
        occupancy: Occupancy::Open,
        traffic: Traffic::default(),
        is_renewable: false,
        replicas,
    }
}

/// Reachable pods, each on its own node.
pub(super) fn candidates(count: u32) -> Vec<Candidate> {
    let candidate = |ordinal| Candidate {
        pod: pod(ordinal),
        node: Some(format!("node-{ordinal}")),
        zone: None,
        health: PodHealth::Up,
        is_faulty: false,
        is_steady: true,
        may_have_logs: false,
        volume: None,
        role: PodRole::Stays,
    };
    (0..count).map(candidate).collect()
}

/// `existing`, followed by pods that do not exist yet.
pub(super) fn with_absent(existing: &[Candidate], count: u32) -> Vec<Candidate> {
    let absent = candidates(count).into_iter().map(|candidate| Candidate {
        health: PodHealth::Absent,
        ..candidate
    });
    existing
        .iter()
        .cloned()
        .chain(absent.skip(existing.len()))
        .collect()
}

pub(super) fn writes(written: u64) -> Traffic {
    Traffic { written, read: 0 }
}

fn plan_moves(pool: &Pool, is_steady: bool) -> Vec<PlacementChange> {
    let mut pool = pool.clone();
    for candidate in &mut pool.candidates {
        candidate.is_steady = is_steady && candidate.health == PodHealth::Up;
    }
    super::plan_moves(&pool).changes
}

pub(super) fn ordinals(placed: &[(ShardUid, Vec<PodName>)]) -> Vec<Vec<u32>> {
    let pods = placed.iter().map(|(_, pods)| pods.iter());
    pods.map(|pods| pods.map(PodName::ordinal).collect())
        .collect()
}

pub(crate) fn pool(shards: Vec<PlacedShard>, pods: u32) -> Pool {
    Pool {
        shards,
        candidates: candidates(pods),
        target_pods: pods,
        shards_per_pod: 100,
        required_zones: 0,
    }
}

/// The planned moves, with pods as ordinals.
fn planned(pool: &Pool, is_steady: bool) -> Vec<(MoveCause, Vec<u32>)> {
    let changes = plan_moves(pool, is_steady).into_iter();
    let ordinals = |pods: &[PodName]| pods.iter().map(PodName::ordinal).collect();
    changes
        .map(|change| (change.cause, ordinals(&change.pods)))
        .collect()
}

fn apply_changes(pool: &mut Pool, changes: &[PlacementChange]) {
    for change in changes {
        let mut found = pool.shards.iter_mut().filter(|it| it.shard == change.shard);
        found.next().expect("a shard of the pool").replicas = change.pods.clone();
    }
}

/// The voters that the replica controller asks for.
pub(crate) fn voters_of(shard: &PlacedShard) -> Vec<PodName> {
    match shard.replicas.len() {
        2 => shard.replicas.clone(),
        _ => shard.destination().to_vec(),
    }
}

/// Each shard adopts its assigned pods if all of them answer, and its first pod leads.
pub(super) fn adopt_assignments(pool: &mut Pool) {
    let is_up: BTreeMap<_, _> = pool
        .candidates
        .iter()
        .map(|candidate| (candidate.pod.clone(), candidate.health == PodHealth::Up))
        .collect();
    for shard in &mut pool.shards {
        if shard.replicas.iter().all(|pod| is_up[pod]) {
            shard.voters = voters_of(shard);
            shard.leader = shard.replicas.first().cloned();
        }
    }
}

pub(super) fn loads(pool: &Pool) -> Vec<usize> {
    let held = |candidate: &Candidate| {
        let shards = pool.shards.iter();
        shards
            .filter(|it| it.replicas.contains(&candidate.pod))
            .count()
    };
    pool.candidates.iter().map(held).collect()
}

/// Applies moves until none is left, and returns the number of copied replicas.
pub(super) fn move_until_done(pool: &mut Pool, is_steady: bool) -> usize {
    let mut added = 0;
    for _ in 0..2_000 {
        let changes = plan_moves(pool, is_steady);
        if changes.is_empty() {
            return added;
        }
        for change in &changes {
            let before = pool.shards.iter().find(|it| it.shard == change.shard);
            let before = before.expect("a shard of the pool");
            let distinct: BTreeSet<_> = change.pods.iter().collect();
            assert_eq!(distinct.len(), change.pods.len(), "{change:?}");
            assert!(
                change.pods.len() <= before.replica_count() + 1,
                "{change:?}"
            );
            let remaining_voters = change.pods.iter().filter(|it| before.voters.contains(it));
            let lost = before
                .voters
                .iter()
                .filter(|pod| pool.is_gone(pod.ordinal() as usize));
            let has_enough_voters = remaining_voters.clone().count() == before.replica_count()
                || remaining_voters.clone().count() + lost.count() >= before.voters.len();
            assert!(has_enough_voters, "{before:?} {change:?}");
            added += change
                .pods
                .iter()
                .filter(|it| !before.replicas.contains(it))
                .count();
        }
        apply_changes(pool, &changes);
        adopt_assignments(pool);
    }
    panic!("moves do not end: {pool:?}");
}

#[test]
fn a_single_replica_is_copied_before_it_is_removed() {
    let mut shrinking = pool(vec![shard_on(1, &[1], 1)], 2);
    shrinking.target_pods = 1;
    assert_eq!(planned(&shrinking, false), [(MoveCause::Drain, vec![0, 1])]);
    shrinking.shards[0].replicas = vec![pod(0), pod(1)];
    assert_eq!(planned(&shrinking, false), [], "the copy is in progress");
    shrinking.shards[0].voters = vec![pod(1), pod(0)];
    assert_eq!(
        planned(&shrinking, false),
        [],
        "the transfer is in progress"
    );
    shrinking.shards[0].leader = Some(pod(0));
    assert_eq!(planned(&shrinking, false), [(MoveCause::Finish, vec![0])]);
}

#[test]
fn the_leader_remains_when_replicas_are_removed() {
    let mut fewer = pool(vec![shard_on(1, &[0, 1, 2], 1)], 3);
    fewer.shards[0].leader = Some(pod(2));
    assert_eq!(planned(&fewer, false), [(MoveCause::Finish, vec![2])]);
    fewer.candidates[2].health = PodHealth::Unreachable;
    assert_eq!(
        planned(&fewer, false),
        [],
        "not while the leader is unreachable"
    );
}

#[test]
fn only_lost_pods_are_replaced() {
    let mut degraded = pool(vec![shard_on(1, &[1, 0, 2], 3)], 4);
    degraded.candidates[1].health = PodHealth::Unreachable;
    assert_eq!(planned(&degraded, true), []);
    degraded.candidates[1].health = PodHealth::Lost;
    assert_eq!(
        planned(&degraded, true),
        [(MoveCause::Replace, vec![0, 2, 3])]
    );
    degraded.candidates[2].health = PodHealth::Unreachable;
    assert_eq!(planned(&degraded, true), [], "the rest is not a majority");
    let mut single = pool(vec![shard_on(1, &[1], 1)], 2);
    single.candidates[1].health = PodHealth::Lost;
    assert_eq!(planned(&single, true), [], "no replica to copy from");
    single.shards[0].stage = ShardStage::Creating;
    assert_eq!(planned(&single, true), [(MoveCause::Replace, vec![0])]);
}

#[test]
fn a_move_to_a_lost_pod_is_cancelled() {
    let mut moving = pool(vec![shard_on(1, &[0, 1, 2], 3)], 5);
    moving.shards[0].replicas.insert(2, pod(3));
    moving.candidates[3].health = PodHealth::Lost;
    assert_eq!(
        planned(&moving, false),
        [(MoveCause::Finish, vec![0, 1, 2])]
    );
}

#[test]
fn a_pair_of_pods_copies_one_shard_at_a_time() {
    let shards = (1..=6).map(|uid| shard_on(uid, &[2], 1)).collect();
    let mut shrinking = pool(shards, 3);
    shrinking.target_pods = 2;
    let moves = planned(&shrinking, false);
    assert_eq!(moves.len(), 2, "{moves:?}");
    let changes = plan_moves(&shrinking, false);
    apply_changes(&mut shrinking, &changes);
    assert_eq!(planned(&shrinking, false), []);
}

#[test]
fn a_new_pod_receives_its_share_only() {
    let shards = (0..9).map(|uid| shard_on(u128::from(uid), &[uid % 2], 1));
    let mut grown = pool(shards.collect(), 3);
    assert_eq!(
        move_until_done(&mut grown, false),
        0,
        "not before the pool is steady"
    );
    assert_eq!(move_until_done(&mut grown, true), 3);
    assert_eq!(loads(&grown), [3, 3, 3]);
}

#[test]
fn a_silent_pod_holds_up_only_its_own_shards() {
    let shards = (0..8).map(|uid| shard_on(uid, &[0, 1, 2], 3));
    let mut away = pool(shards.collect(), 5);
    away.candidates[2].health = PodHealth::Unreachable;
    assert_eq!(planned(&away, true), []);
    away.shards.push(shard_on(9, &[0], 1));
    assert_eq!(planned(&away, true), [(MoveCause::Balance, vec![3, 0])]);
}

#[test]
fn leaderships_follow_the_reads_in_one_round() {
    let shard = |uid: u32| shard_on(uid.into(), &[uid % 3, (uid + 1) % 3, (uid + 2) % 3], 3);
    let mut uneven = pool((0..9).map(shard).collect(), 3);
    assert_eq!(planned(&uneven, true), []);
    for shard in uneven.shards.iter_mut().step_by(3) {
        shard.traffic.read = 4 << 20;
    }
    let changes = plan_moves(&uneven, true);
    apply_changes(&mut uneven, &changes);
    let busy = uneven.shards.iter().step_by(3);
    let leaders: BTreeSet<_> = busy.map(|shard| &shard.replicas[0]).collect();
    assert_eq!(leaders.len(), 3);
}

#[test]
fn large_shards_reach_new_pods_by_a_reshard_and_not_by_a_copy() {
    let large = |uid| PlacedShard {
        is_renewable: true,
        ..shard_on(uid, &[0, 1, 2], 3)
    };
    let planned = super::plan_moves(&pool((0..8).map(large).collect(), 6));
    assert_eq!(planned.renewals.len(), 4);
    assert!(
        planned
            .changes
            .iter()
            .all(|it| it.cause == MoveCause::Leaders)
    );
}

#[test]
fn replicas_on_the_same_node_are_separated() {
    let mut close = pool(vec![shard_on(1, &[0, 1, 2], 3)], 4);
    close.candidates[1].node = Some("node-0".to_owned());
    move_until_done(&mut close, true);
    let pods: BTreeSet<_> = close.shards[0].replicas.iter().cloned().collect();
    assert!(pods.contains(&pod(2)) && pods.contains(&pod(3)), "{pods:?}");
    close.candidates.pop();
    close.target_pods = 3;
    close.shards = vec![shard_on(1, &[0, 1, 2], 3)];
    assert_eq!(move_until_done(&mut close, true), 0, "no other node");
}

#[test]
fn leaderships_are_balanced_without_copies() {
    let shards = (0..9).map(|uid| shard_on(uid, &[0, 1, 2], 3)).collect();
    let mut unbalanced = pool(shards, 3);
    assert_eq!(
        move_until_done(&mut unbalanced, true),
        0,
        "no records are copied"
    );
    for ordinal in 0..3 {
        let led = unbalanced.shards.iter();
        let led = led.filter(|it| it.leader == Some(pod(ordinal))).count();
        assert_eq!(led, 3, "pod {ordinal}");
    }
}

#[test]
fn pods_are_balanced_by_load_and_not_only_by_number() {
    const MIB: u64 = 1 << 20;
    let full = |uid, on| PlacedShard {
        traffic: writes(MIB),
        ..shard_on(uid, &[on], 1)
    };
    let idle = |uid, on| shard_on(uid, &[on], 1);
    let mut uneven = pool(vec![full(1, 0), full(2, 0), idle(3, 1), idle(4, 1)], 2);
    assert_eq!(
        move_until_done(&mut uneven, false),
        0,
        "not before the pool is steady"
    );
    assert_eq!(
        move_until_done(&mut uneven, true),
        2,
        "two shards swap pods"
    );
    let of = |uid: usize| uneven.shards[uid - 1].replicas.clone();
    assert_ne!(of(1), of(2));
    assert_ne!(of(3), of(4));
    // A difference of a tenth does not pay for a copy.
    let with_load = |uid, on, load| PlacedShard {
        traffic: writes(load),
        ..shard_on(uid, &[on], 1)
    };
    let tenth = [(1, 0, 400), (2, 0, 400), (3, 1, 300), (4, 1, 300)];
    let tenth = tenth.map(|(uid, on, kib)| with_load(uid, on, kib << 10));
    assert_eq!(move_until_done(&mut pool(tenth.into(), 2), true), 0);
}

#[test]
fn a_new_shard_goes_to_the_pod_with_the_lowest_load() {
    let mut shards: Vec<_> = (1..=4).map(|uid| shard_on(uid, &[0], 1)).collect();
    shards.push(PlacedShard {
        traffic: writes(1 << 20),
        ..shard_on(5, &[1], 1)
    });
    shards.push(shard_on(6, &[], 1));
    assert_eq!(ordinals(&assign_new_shards(&pool(shards, 2))), [[0]]);
}

/// A pool of 5 to 8 pods on different nodes, with shards on random neighbouring pods.
fn any_pool() -> impl Strategy<Value = (Pool, u32)> {
    let shards = proptest::collection::vec(
        (
            prop::sample::select(vec![1_u32, 3, 5]),
            any::<prop::sample::Index>(),
            0..5_u32,
        ),
        0..12,
    );
    (5..9_u32, shards).prop_map(|(pods, shards)| {
        let shards = shards
            .into_iter()
            .zip(1..)
            .map(|((factor, at, step), uid)| {
                let first = u32::try_from(at.index(pods as usize)).expect("small");
                let next = |position: u32| match step % 2 {
                    0 => (first + position) % pods,
                    _ => (first + pods - position) % pods,
                };
                shard_on(uid, &(0..factor).map(next).collect::<Vec<_>>(), factor)
            });
        (pool(shards.collect(), pods), pods)
    })
}

proptest! {
    #[test]
    fn an_idle_pool_ends_up_balanced_within_one_replica((mut pool, pods) in any_pool()) {
        move_until_done(&mut pool, true);
        let loads = loads(&pool);
        let (min, max) = (loads.iter().min(), loads.iter().max());
        prop_assert!(max.unwrap_or(&0) - min.unwrap_or(&0) <= 1, "{loads:?}");
        prop_assert_eq!(loads.len(), pods as usize);
        prop_assert!(pool.shards.iter().all(PlacedShard::is_stable));
    }

    #[test]
    fn rebalancing_ends_when_no_copy_pays_off(
        (mut pool, _) in any_pool(), puts in proptest::collection::vec(0..3_000_u64, 12),
    ) {
        for (shard, kib) in pool.shards.iter_mut().zip(puts) {
            shard.traffic.written = kib << 10;
        }
        move_until_done(&mut pool, true);
        prop_assert!(pool.shards.iter().all(PlacedShard::is_stable));
        let weight = |candidate: &Candidate| {
            let on = pool.shards.iter().filter(|it| it.replicas.contains(&candidate.pod));
            on.map(PlacedShard::weight).sum::<u64>()
        };
        for shard in &pool.shards {
            let (on, off): (Vec<_>, Vec<_>) = pool.candidates.iter().partition(|candidate| shard.replicas.contains(&candidate.pod));
            for (from, to) in on.iter().flat_map(|from| off.iter().map(move |to| (weight(from), weight(to)))) {
                prop_assert!(from < to + shard.weight() + from.div_ceil(8), "{from} {to} {shard:?}");
            }
        }
    }

    #[test]
    fn leaving_pods_are_emptied_without_other_copies((mut pool, pods) in any_pool(), fewer in 0..4_u32) {
        pool.target_pods = pods - fewer.min(pods - 5);
        let target_pods = pool.target_pods as usize;
        let leaving: usize = loads(&pool)[target_pods..].iter().sum();
        let copied = move_until_done(&mut pool, false);
        prop_assert_eq!(copied, leaving);
        prop_assert_eq!(loads(&pool)[target_pods..].iter().sum::<usize>(), 0);
        prop_assert!(pool.shards.iter().all(PlacedShard::is_stable));
    }

    #[test]
    fn a_lost_pod_keeps_only_shards_without_other_replicas((mut pool, pods) in any_pool(), lost in any::<prop::sample::Index>()) {
        prop_assume!(pods > 5);
        let lost = lost.index(pods as usize);
        pool.candidates[lost].health = PodHealth::Lost;
        move_until_done(&mut pool, false);
        let name = pool.candidates[lost].pod.clone();
        for shard in &pool.shards {
            let holds = shard.replicas.contains(&name);
            prop_assert_eq!(holds, shard.factor == 1 && shard.voters == [name.clone()]);
        }
    }

    #[test]
    fn replicas_are_on_different_nodes_if_there_are_enough((mut pool, pods) in any_pool(), nodes in 3..5_u32) {
        for candidate in &mut pool.candidates {
            candidate.node = Some(format!("node-{}", candidate.pod.ordinal() % nodes));
        }
        pool.shards.retain(|shard| shard.factor <= nodes.min(pods));
        move_until_done(&mut pool, true);
        for shard in &pool.shards {
            let nodes: BTreeSet<_> = shard.replicas.iter().map(|pod| pod.ordinal() % nodes).collect();
            prop_assert_eq!(nodes.len(), shard.replicas.len());
        }
    }
}
