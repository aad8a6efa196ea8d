//! Chooses pods for new shards, and for additional replicas of existing ones.

use anabranch_domain::{PodName, ShardUid};

use super::pod_loads::{PodLoads, ReplicaRole};
use super::pool::{Candidate, PlacedShard, PodHealth, Pool, REPLICAS_PER_POD_MAX, replicas_of};

/// Whether a pod may get a replica. Pods that do not run yet are eligible, because a new pool has no others.
fn is_eligible(candidate: &Candidate) -> bool {
    candidate.health != PodHealth::Lost
}

/// The best pod that answers, has a place and is not full. A replica on any other pod would have to wait for that pod.
/// Returns `None` if a pod that is starting gives a better spread: the wait is better than two replicas on one node or
/// in one zone, which one more outage would stop together.
fn best_running_pod(loads: &PodLoads<'_>, shard: &PlacedShard, on: &[usize]) -> Option<usize> {
    let best = loads
        .best_target(shard, on, |candidate| candidate.health == PodHealth::Up)
        .filter(|index| !loads.is_full(*index))?;
    let colocated = |index: usize| loads.colocated_pairs(&[on, &[index]].concat());
    let scheduled = loads.best_target(shard, on, |candidate| {
        is_eligible(candidate) && candidate.node.is_some()
    });
    let is_spread = scheduled.is_none_or(|other| colocated(best) <= colocated(other));
    is_spread.then_some(best)
}

/// Chooses pods for each new shard: on different nodes and zones where possible, and with the lowest load. The first
/// pod becomes the leader. It is the one that answers and leads the fewest shards. Shards that do not fit are left out.
///
/// The places of the pool as a whole decide whether a shard fits. If the free ones are on too few pods, other pods are
/// overcommitted until replicas have moved. So a split never waits for a copy.
pub fn assign_new_shards(pool: &Pool) -> Vec<(ShardUid, Vec<PodName>)> {
    let mut loads = PodLoads::of(pool);
    let staying = (0..pool.candidates.len())
        .filter(|index| pool.stays(*index))
        .filter(|index| is_eligible(&pool.candidates[*index]));
    let pods = u32::try_from(staying.count()).unwrap_or(u32::MAX);
    let existing = pool
        .shards
        .iter()
        .filter(|shard| !shard.replicas.is_empty());
    // Only open shards need a place, but the replicas of all shards need room.
    let mut places = pods
        .saturating_mul(pool.shards_per_pod)
        .saturating_sub(replicas_of(
            existing.clone().filter(|shard| shard.takes_place()),
        ));
    let mut room = pods
        .saturating_mul(REPLICAS_PER_POD_MAX)
        .saturating_sub(replicas_of(existing));

    // The pods of a new pool start one after the other, and the first must not get all shards.
    let is_new_pool = pool.shards.iter().all(|shard| shard.replicas.is_empty());
    let mut assigned = Vec::new();
    for shard in pool.shards.iter().filter(|shard| shard.replicas.is_empty()) {
        let needed_places = if shard.takes_place() { shard.factor } else { 0 };
        if needed_places > places || shard.factor > room {
            continue;
        }

        let mut chosen = Vec::new();
        while chosen.len() < shard.replica_count() {
            let running = best_running_pod(&loads, shard, &chosen).filter(|_| !is_new_pool);
            let Some(index) = running.or_else(|| loads.best_pod(shard, &chosen, is_eligible))
            else {
                break;
            };
            chosen.push(index);
        }
        if chosen.len() < shard.replica_count() {
            continue;
        }

        places -= needed_places;
        room -= shard.factor;
        chosen.sort_unstable_by_key(|index| {
            let is_down = !is_new_pool && pool.candidates[*index].health != PodHealth::Up;
            (is_down, loads.leaders(*index), *index)
        });
        for (position, index) in chosen.iter().enumerate() {
            loads.add(*index, shard, ReplicaRole::at(position));
        }

        let pods = chosen
            .iter()
            .map(|index| pool.candidates[*index].pod.clone());
        assigned.push((shard.shard, pods.collect()));
    }
    assigned
}

/// Adds pods to shards with fewer replicas than their replication factor. Shards that do not fit are left out.
pub fn add_missing_replicas(pool: &Pool) -> Vec<(ShardUid, Vec<PodName>)> {
    let mut loads = PodLoads::of(pool);
    let mut assigned = Vec::new();
    for shard in pool
        .shards
        .iter()
        .filter(|shard| !shard.replicas.is_empty())
    {
        let mut on = pool.indexes_of(&shard.replicas);
        let current_count = on.len();
        if current_count < shard.replicas.len() || current_count >= shard.replica_count() {
            continue;
        }
        while on.len() < shard.replica_count() {
            let running = best_running_pod(&loads, shard, &on);
            let Some(index) = running.or_else(|| loads.best_target(shard, &on, is_eligible)) else {
                break;
            };
            loads.add(index, shard, ReplicaRole::Follower);
            on.push(index);
        }
        if on.len() == shard.replica_count() {
            let pods = on.iter().map(|index| pool.candidates[*index].pod.clone());
            assigned.push((shard.shard, pods.collect()));
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::super::moves_test::{candidates, ordinals, shard_on};
    use super::*;

    fn pool(shards: Vec<super::super::PlacedShard>, pods: u32, shards_per_pod: u32) -> Pool {
        Pool {
            shards,
            candidates: candidates(pods),
            target_pods: pods,
            shards_per_pod,
        }
    }

    fn new(on: &[Option<u32>], pods: u32, per_pod: u32) -> Vec<Vec<u32>> {
        let shards = on.iter().zip(1..);
        let shards = shards.map(|(pod, uid)| match pod {
            Some(pod) => shard_on(uid, &[*pod], 1),
            None => shard_on(uid, &[], 1),
        });
        ordinals(&assign_new_shards(&pool(shards.collect(), pods, per_pod)))
    }

    fn with_factor_3(count: u128, pods: u32, per_pod: u32) -> Vec<Vec<u32>> {
        let shards = (1..=count).map(|uid| shard_on(uid, &[], 3));
        ordinals(&assign_new_shards(&pool(shards.collect(), pods, per_pod)))
    }

    #[test]
    fn replicas_and_leaders_are_spread_evenly() {
        assert_eq!(
            with_factor_3(3, 3, 10),
            [vec![0, 1, 2], vec![1, 2, 0], vec![2, 0, 1]]
        );
        let assigned = with_factor_3(5, 5, 10);
        for pod in 0..5 {
            let held = assigned.iter().filter(|pods| pods.contains(&pod)).count();
            let led = assigned.iter().filter(|pods| pods[0] == pod).count();
            assert_eq!((held, led), (3, 1), "pod {pod}");
        }
    }

    #[test]
    fn replicas_prefer_different_nodes_and_zones() {
        let mut spread = pool(vec![shard_on(1, &[], 3), shard_on(2, &[], 3)], 6, 10);
        for (index, candidate) in spread.candidates.iter_mut().enumerate() {
            candidate.node = Some(format!("node-{}", index / 2));
            candidate.zone = Some(format!("zone-{}", index / 4));
        }
        for pods in ordinals(&assign_new_shards(&spread)) {
            let nodes: std::collections::BTreeSet<_> = pods.iter().map(|pod| pod / 2).collect();
            assert_eq!(nodes.len(), 3, "{pods:?}");
        }
        let one = Pool {
            shards: vec![shard_on(1, &[0], 3)],
            ..spread.clone()
        };
        assert_eq!(
            ordinals(&add_missing_replicas(&one)),
            [[0, 4, 2]],
            "the other zone first"
        );
    }

    #[test]
    fn a_shard_gets_all_its_replicas_or_none() {
        assert_eq!(with_factor_3(1, 2, 10), Vec::<Vec<u32>>::new());
        assert_eq!(
            with_factor_3(3, 3, 2).len(),
            2,
            "three pods with room for two each"
        );
    }

    #[test]
    fn missing_replicas_are_added_to_existing_ones() {
        let all = vec![
            shard_on(1, &[1], 3),
            shard_on(2, &[1], 3),
            shard_on(3, &[0], 3),
        ];
        let mut grown = pool(all, 4, 10);
        assert_eq!(
            ordinals(&add_missing_replicas(&grown)),
            [vec![1, 2, 3], vec![1, 0, 2], vec![0, 3, 1]]
        );
        for (shard, pods) in add_missing_replicas(&grown) {
            let mut found = grown.shards.iter_mut().filter(|it| it.shard == shard);
            found.next().expect("a shard of the pool").replicas = pods;
        }
        assert_eq!(add_missing_replicas(&grown), []);
        grown.shards[0].factor = 5;
        assert_eq!(add_missing_replicas(&grown), [], "four pods are not enough");
    }

    #[test]
    fn new_shards_go_to_the_pods_with_the_fewest() {
        assert_eq!(new(&[None, None, None, None], 2, 10), [[0], [1], [0], [1]]);
        assert_eq!(
            new(&[Some(0), Some(0), None, None, None], 2, 10),
            [[1], [1], [0]]
        );
    }

    #[test]
    fn a_full_pool_takes_no_more_shards() {
        assert!(new(&[Some(0), Some(1)], 2, 10).is_empty());
        assert_eq!(new(&[Some(0), None, None], 1, 2), [[0]]);
    }

    #[test]
    fn new_replicas_avoid_an_unreachable_pod_if_others_have_a_place() {
        let with_last_down = |shards, pods, per_pod| {
            let mut pool = pool(shards, pods, per_pod);
            pool.candidates.last_mut().expect("a pod").health = PodHealth::Unreachable;
            pool
        };
        let shards = || vec![shard_on(1, &[0, 1, 2], 3), shard_on(2, &[], 3)];
        let assigned = |pool: Pool| {
            let mut pods = ordinals(&assign_new_shards(&pool)).concat();
            pods.sort_unstable();
            pods
        };
        assert_eq!(assigned(with_last_down(shards(), 4, 10)), [0, 1, 2]);
        assert_eq!(assigned(with_last_down(shards(), 3, 10)), [0, 1, 2]);
        let single = vec![shard_on(1, &[0], 1), shard_on(2, &[], 1)];
        assert_eq!(assigned(with_last_down(single, 2, 1)), [1], "no place");
        let first = vec![shard_on(1, &[], 1), shard_on(2, &[], 1)];
        assert_eq!(assigned(with_last_down(first, 2, 10)), [0, 1], "a new pool");
        let raised = vec![shard_on(1, &[0], 3), shard_on(2, &[0, 1, 2], 3)];
        let added = add_missing_replicas(&with_last_down(raised, 4, 10));
        assert_eq!(ordinals(&added), [[0, 1, 2]]);
    }

    #[test]
    fn an_unreachable_pod_leads_no_new_shard() {
        let mut pool = pool(vec![shard_on(1, &[0, 1, 2], 3), shard_on(2, &[], 3)], 3, 10);
        pool.candidates[1].health = PodHealth::Unreachable;
        assert_eq!(ordinals(&assign_new_shards(&pool)), [[2, 0, 1]]);
    }

    #[test]
    fn an_unreachable_pod_does_not_put_two_replicas_into_one_zone() {
        let mut pool = pool(vec![shard_on(1, &[0, 1, 2], 3), shard_on(2, &[], 3)], 4, 10);
        for (index, zone) in ["a", "b", "c", "a"].into_iter().enumerate() {
            pool.candidates[index].node = Some(format!("node-{index}"));
            pool.candidates[index].zone = Some(zone.to_owned());
        }
        pool.candidates[2].health = PodHealth::Unreachable;
        let mut pods = ordinals(&assign_new_shards(&pool)).concat();
        pods.sort_unstable();
        assert_eq!(pods, [1, 2, 3]);
    }

    #[test]
    fn new_shards_avoid_leaving_and_lost_pods() {
        let mut shrinking = pool(vec![shard_on(1, &[], 1), shard_on(2, &[], 1)], 3, 10);
        shrinking.target_pods = 2;
        shrinking.candidates[0].health = PodHealth::Lost;
        assert_eq!(ordinals(&assign_new_shards(&shrinking)), [[1], [1]]);
    }
}
