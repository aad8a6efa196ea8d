//! Chooses pods for new shards, and for additional replicas of existing ones.

use anabranch_domain::{PodName, ShardUid};

use super::pod_loads::PodLoads;
use super::pool::{PlacedShard, Pool, REPLICAS_PER_POD_MAX};
use super::room::Room;
use super::zones::Zones;

/// The slots for further open shards on the pods that have run.
pub fn free_slots(pool: &Pool) -> Room {
    let zones = Zones::of(pool);
    let open = || pool.shards.iter().filter(|shard| shard.takes_slot());
    let assigned = open().filter(|shard| !shard.replicas.is_empty());
    let factor = assigned.map(|shard| shard.factor).max().unwrap_or(0);
    if Room::offered_by(pool, &zones, 1).shards(factor) == 0 {
        return Room::default();
    }

    // The last fifth is left for the shards that merges and accepted reshards create.
    let replicas = Room::offered_by(pool, &zones, REPLICAS_PER_POD_MAX / 5 * 4)
        .minus(Room::needed_by(pool.shards.iter()));
    Room::offered_by(pool, &zones, pool.shards_per_pod)
        .minus(Room::needed_by(open()))
        .combined(replicas, u64::min)
}

/// Chooses pods for each new shard. The first pod becomes the leader. It is the one that works and leads the least
/// load. Shards that do not fit are left out.
///
/// The slots of the zones as a whole decide whether a shard fits. If the free ones are on too few pods, other pods are
/// overcommitted until replicas have moved. So a split never waits for a copy.
pub fn assign_new_shards(pool: &Pool) -> Vec<(ShardUid, Vec<PodName>)> {
    let (new, existing): (Vec<_>, Vec<_>) = pool
        .shards
        .iter()
        .partition(|shard| shard.replicas.is_empty());
    if new.is_empty() {
        return Vec::new();
    }

    let mut loads = PodLoads::of(pool);
    // Only open shards need a slot, but the replicas of all shards need memory.
    let open = existing.iter().copied().filter(|shard| shard.takes_slot());
    let mut slots =
        Room::offered_by(pool, &loads.zones, pool.shards_per_pod).minus(Room::needed_by(open));
    let mut replicas = Room::offered_by(pool, &loads.zones, REPLICAS_PER_POD_MAX)
        .minus(Room::needed_by(existing.into_iter()));

    let mut assigned = Vec::new();
    for shard in new {
        let needed_replicas = Room::for_shards(1, shard.factor);
        let needed_slots = Room::for_shards(shard.takes_slot().into(), shard.factor);
        if !slots.covers(needed_slots) || !replicas.covers(needed_replicas) {
            continue;
        }
        // A lost pod keeps the place of its zone, while the other replicas serve.
        let may_use_lost = loads.zones.is_rule_in_force() && shard.factor > 1;
        let is_allowed = |index| may_use_lost || !pool.is_gone(index);
        let Some(mut pods) = loads.completed(shard, Vec::new(), is_allowed) else {
            continue;
        };

        slots = slots.minus(needed_slots);
        replicas = replicas.minus(needed_replicas);
        pods.sort_unstable_by_key(|&index| (!pool.works(index), loads.leaders(index), index));
        loads.reassign(shard, &[], &pods);
        assigned.push((shard.shard, pool.names_of(&pods)));
    }
    assigned
}

/// Adds pods to shards with fewer replicas than their replication factor. Shards that do not fit are left out.
pub fn add_missing_replicas(pool: &Pool) -> Vec<(ShardUid, Vec<PodName>)> {
    let is_short =
        |shard: &&PlacedShard| (1..shard.replica_count()).contains(&shard.replicas.len());
    let mut loads = None;
    let mut assigned = Vec::new();
    for shard in pool.shards.iter().filter(is_short) {
        let loads = loads.get_or_insert_with(|| PodLoads::of(pool));
        let before = pool.indexes_of(&shard.replicas);
        let is_allowed = |index| !pool.is_gone(index) && loads.has_slot_for(shard, index);
        if before.len() == shard.replicas.len()
            && let Some(after) = loads.completed(shard, before.clone(), is_allowed)
        {
            loads.reassign(shard, &before, &after);
            assigned.push((shard.shard, pool.names_of(&after)));
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::super::PodHealth;
    use super::super::moves_test::{candidates, ordinals, shard_on};
    use super::*;

    fn pool(shards: Vec<super::super::PlacedShard>, pods: u32, shards_per_pod: u32) -> Pool {
        Pool {
            shards,
            candidates: candidates(pods),
            target_pods: pods,
            shards_per_pod,
            required_zones: 0,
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

    #[test]
    fn a_faulty_pod_leads_no_new_shard_and_gets_a_replica_only_if_no_other_can() {
        for (pods, expected) in [(3, [1, 2, 0]), (4, [1, 2, 3])] {
            let mut pool = pool(vec![shard_on(1, &[], 3)], pods, 10);
            pool.candidates[0].is_faulty = true;
            assert_eq!(ordinals(&assign_new_shards(&pool)), [expected]);
        }
    }
}
