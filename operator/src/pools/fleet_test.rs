//! Runs the plans of a pool against a model of a cluster with zones, and checks the rules of placement after each step.

use std::collections::{BTreeSet, HashMap};

use anabranch_crds::{ShardPool, ShardPoolSpec};
use anabranch_domain::PodName;
use proptest::prelude::*;
use serde_json::{from_value, json};

use super::candidates::Candidates;
use super::limits::scaling_limited;
use super::observe::ObservedPool;
use super::placement::moves_test::shard_on;
use super::placement::{Candidate, Occupancy, PlacedShard, PodHealth, PodRole, Room, ShardStage};
use super::plan::{Plan, PoolHistory, plan};

const SLOTS: u32 = 4;
const NO_NODE: &str = "no node is free";

#[derive(Debug, Clone, Copy)]
struct ModelPod {
    zone: Option<usize>,
    health: PodHealth,
}

const NEW_POD: ModelPod = ModelPod {
    zone: None,
    health: PodHealth::Absent,
};

struct Fleet {
    observed: ObservedPool,
    pods: Vec<ModelPod>,
    /// The number of nodes in each zone. Each takes one pod.
    nodes: Vec<usize>,
    /// Why a pod with data has no node.
    unscheduled: Option<String>,
    next_uid: u128,
    rounds: usize,
    copies: usize,
}

fn pod(ordinal: usize) -> PodName {
    format!("p-shards-{ordinal}").parse().expect("a name")
}

impl Fleet {
    fn new(nodes: &[usize], slots: u32) -> Self {
        let mut spec = ShardPoolSpec {
            min_replicas: Some(3),
            max_replicas: Some(300),
            ..ShardPoolSpec::default()
        };
        spec.pods.shards_per_pod = slots;
        let mut fleet = Self {
            observed: ObservedPool::new(ShardPool::new("p", spec)),
            pods: Vec::new(),
            nodes: nodes.to_vec(),
            unscheduled: None,
            next_uid: 0,
            rounds: 0,
            copies: 0,
        };
        fleet.settle();
        fleet
    }

    fn add_shards(&mut self, count: u32, factor: u32) {
        for number in 0..u64::from(count) {
            self.next_uid += 1;
            let mut shard = shard_on(self.next_uid, &[], factor);
            shard.traffic.written = (number % 3) << 18;
            self.observed.shards.push(shard);
        }
    }

    /// Asks for slots as the autoscaler does, and adds the shards that fit.
    fn grow(&mut self, count: u32, factor: u32) {
        self.observed.wanted_slots = Room::for_shards(count, factor);
        let fitting = self.settle().free_slots.shards(factor).min(count);
        self.observed.wanted_slots = Room::default();
        self.add_shards(fitting, factor);
        let unassigned = self.settle().unassigned_shards;
        // The zones may have too few pods for five replicas.
        assert!(unassigned == 0 || factor == 5, "free slots can be used");
        self.observed.shards.retain(|it| !it.replicas.is_empty());
    }

    fn plan(&self) -> Plan {
        let mut own = Candidates {
            unscheduled: self.unscheduled.clone(),
            ..Candidates::default()
        };
        for ordinal in 0..300 {
            let ModelPod { zone, health } = self.pods.get(ordinal).copied().unwrap_or(NEW_POD);
            if health == PodHealth::Absent && ordinal < self.pods.len() {
                own.stuck.insert(pod(ordinal), NO_NODE.to_owned());
            }
            own.all.push(Candidate {
                pod: pod(ordinal),
                node: zone.map(|_| ordinal.to_string()),
                zone: zone.map(|zone| zone.to_string()),
                health,
                is_faulty: false,
                is_steady: health == PodHealth::Up,
                may_have_logs: false,
                volume: None,
                role: PodRole::Stays,
            });
        }
        plan(&self.observed, &own, Vec::new(), PoolHistory::default())
    }

    /// Scales the `StatefulSet`, and gives each new pod a node in the zone with the fewest pods. Returns whether a pod
    /// has changed.
    fn schedule(&mut self, pods: u32) -> bool {
        let mut has_changed = self.pods.len() != pods as usize;
        let spec = json!({ "replicas": pods, "selector": {}, "template": {} });
        self.observed.set = from_value(json!({ "spec": spec })).expect("a set");
        self.pods.resize(pods as usize, NEW_POD);

        let mut used = vec![0; self.nodes.len()];
        for pod in self.pods.iter().filter(|it| it.health != PodHealth::Lost) {
            pod.zone.inspect(|zone| used[*zone] += 1);
        }
        // Kubernetes schedules pods that are created together in any order.
        let mut waiting: Vec<_> = self
            .pods
            .iter_mut()
            .enumerate()
            .filter(|(_, pod)| pod.zone.is_none())
            .collect();
        waiting.sort_by_key(|(ordinal, _)| ordinal % 3);
        for (_, pod) in waiting {
            let free = (0..used.len()).filter(|zone| used[*zone] < self.nodes[*zone]);
            pod.zone = free.min_by_key(|zone| used[*zone]);
            if let Some(zone) = pod.zone {
                used[zone] += 1;
                pod.health = PodHealth::Up;
                has_changed = true;
            }
        }
        has_changed
    }

    fn model(&self, pod: &PodName) -> ModelPod {
        self.pods[pod.ordinal() as usize]
    }

    fn is_up(&self, pod: &PodName) -> bool {
        self.model(pod).health == PodHealth::Up
    }

    fn is_exposed(&self, voters: &[PodName]) -> bool {
        let zones = || voters.iter().map(|pod| self.model(pod).zone);
        let has_half = |zone| zones().filter(|it| *it == zone).count() * 2 >= voters.len();
        voters.len() > 2 && zones().any(has_half)
    }

    /// The shard after its leader has followed the assigned pods.
    fn followed(&self, shard: &PlacedShard) -> PlacedShard {
        let mut voters = shard.replicas.clone();
        if voters.len() > 2 && voters.len().is_multiple_of(2) {
            voters.pop();
        }
        let mut after = shard.clone();
        let is_new = shard.stage == ShardStage::Creating;
        if !voters.is_empty() && (is_new || voters.iter().all(|pod| self.is_up(pod))) {
            assert!(
                !self.is_exposed(&voters) || self.is_exposed(&shard.voters),
                "{shard:?}"
            );
            after.leader = voters.first().cloned();
            after.stage = ShardStage::Serving;
            after.voters = voters;
        }
        after
    }

    /// Applies one plan. A copy takes up to two rounds. Returns the plan if nothing changes any more.
    fn step(&mut self) -> Option<Plan> {
        self.rounds += 1;
        let plan = self.plan();
        let placements: HashMap<_, _> = plan.placements.iter().cloned().collect();
        assert_eq!(placements.len(), plan.placements.len());
        let mut has_changed = !placements.is_empty();
        let mut pairs = BTreeSet::new();
        let mut shards = std::mem::take(&mut self.observed.shards);
        for (index, shard) in shards.iter_mut().enumerate() {
            if let Some(pods) = placements.get(&shard.shard) {
                assert_eq!(pods.iter().collect::<BTreeSet<_>>().len(), pods.len());
                assert!(pods.len() >= shard.factor as usize);
                let sender = pods.iter().find(|pod| shard.voters.contains(pod));
                assert!(
                    sender.is_some() || shard.voters.is_empty(),
                    "a copy comes first"
                );
                for added in pods.iter().filter(|pod| !shard.replicas.contains(pod)) {
                    assert_ne!(self.model(added).health, PodHealth::Absent);
                    if let Some(sender) = sender {
                        self.copies += 1;
                        assert!(pairs.insert((sender, added)), "one copy for each pair");
                    }
                }
                shard.replicas.clone_from(pods);
            }
            let mut holders = shard.replicas.iter().chain(&shard.voters);
            assert!(
                holders.all(|pod| pod.ordinal() < plan.pods),
                "a pod with a replica stays"
            );
            let followed = self.followed(shard);
            has_changed |= followed != *shard;
            if (index + self.rounds).is_multiple_of(2) {
                *shard = followed;
            }
        }
        self.observed.shards = shards;
        has_changed |= self.schedule(plan.pods);
        (!has_changed).then_some(plan)
    }

    fn settle(&mut self) -> Plan {
        (0..1_000).find_map(|_| self.step()).expect("the moves end")
    }

    fn set_zone(&mut self, zone: usize, health: PodHealth) {
        for pod in self.pods.iter_mut().filter(|it| it.zone == Some(zone)) {
            pod.health = health;
        }
    }

    fn replicas_by_pod(&self) -> Vec<usize> {
        let mut counts = vec![0; self.pods.len()];
        for pod in self.observed.shards.iter().flat_map(|it| &it.replicas) {
            counts[pod.ordinal() as usize] += 1;
        }
        counts
    }
}

#[derive(Debug, Clone)]
enum Event {
    Grow {
        shards: u32,
        factor: u32,
    },
    /// A tenth of the removed shards stays as closed ones.
    Shrink {
        kept_percent: usize,
    },
    LosePod(prop::sample::Index),
    /// Shards split meanwhile.
    ZoneOutage(usize, PodHealth),
    LowerFactor,
}

fn event() -> impl Strategy<Value = Event> {
    let shards = prop_oneof![3 => 1..20_u32, 1 => 100..400_u32];
    let factor = prop::sample::select(vec![1, 3, 3, 3, 5]);
    let outage = prop::sample::select(vec![PodHealth::Unreachable, PodHealth::Lost]);
    prop_oneof![
        4 => (shards, factor).prop_map(|(shards, factor)| Event::Grow { shards, factor }),
        2 => (0..80_usize).prop_map(|kept_percent| Event::Shrink { kept_percent }),
        2 => any::<prop::sample::Index>().prop_map(Event::LosePod),
        2 => (0..3_usize, outage).prop_map(|(zone, health)| Event::ZoneOutage(zone, health)),
        1 => Just(Event::LowerFactor),
    ]
}

fn apply(fleet: &mut Fleet, event: &Event) {
    let shards = &mut fleet.observed.shards;
    match *event {
        Event::Grow { shards, factor } => fleet.grow(shards, factor),
        Event::Shrink { kept_percent } => {
            let removed: Vec<_> = shards
                .drain(..shards.len() * (100 - kept_percent) / 100)
                .collect();
            shards.extend(removed.into_iter().step_by(10).map(|shard| PlacedShard {
                occupancy: Occupancy::Closed,
                ..shard
            }));
        }
        Event::LosePod(index) => {
            let pod = index.get_mut(&mut fleet.pods);
            if pod.zone.is_some() {
                pod.health = PodHealth::Lost;
            }
        }
        Event::ZoneOutage(zone, health) => {
            let nodes = std::mem::take(&mut fleet.nodes[zone]);
            fleet.set_zone(zone, health);
            fleet.grow(3, 3);
            fleet.nodes[zone] = nodes;
            fleet.set_zone(zone, PodHealth::Up);
        }
        Event::LowerFactor => shards
            .iter_mut()
            .for_each(|it| it.factor = it.factor.min(3)),
    }
}

fn cases() -> u32 {
    if std::env::var_os("ANABRANCH_NIGHTLY").is_some() {
        50
    } else {
        12
    }
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 50, ..ProptestConfig::with_cases(cases()) })]

    #[test]
    fn no_step_exposes_a_shard_and_the_moves_end(
        nodes in prop::collection::vec(prop_oneof![1 => 1..12_usize, 3 => 60..120_usize], 3..=4),
        events in prop::collection::vec((event(), 0..6), 1..8),
    ) {
        let mut fleet = Fleet::new(&nodes, SLOTS);
        fleet.grow(3, 3);
        for (event, rounds) in &events {
            apply(&mut fleet, event);
            // The next event interrupts the moves.
            for _ in 0..*rounds {
                fleet.step();
            }
        }
        fleet.settle();

        for zone in 0..nodes.len() {
            fleet.set_zone(zone, PodHealth::Up);
        }
        prop_assert_eq!(fleet.settle().moves.exposed_shards, 0);
        prop_assert!(fleet.observed.shards.iter().all(PlacedShard::is_stable));
    }
}

#[test]
fn a_pool_grows_by_zone_to_300_pods_and_shrinks_back() {
    let mut fleet = Fleet::new(&[100; 3], SLOTS);
    for (added, pods) in [(4, 3), (1, 6), (4, 9), (391, 300)] {
        fleet.grow(added, 3);
        assert_eq!(fleet.pods.len(), pods);
    }
    assert_eq!(fleet.replicas_by_pod(), [SLOTS as usize; 300]);
    for (kept, pods) in [(16, 15), (4, 6), (3, 3)] {
        let shards = &mut fleet.observed.shards;
        shards.drain(..shards.len() - kept);
        assert_eq!(fleet.settle().pods, pods);
    }
}

#[test]
fn new_pods_are_filled_in_parallel_and_no_replica_moves_twice() {
    let mut fleet = Fleet::new(&[9; 3], 100);
    fleet.add_shards(150, 3);
    fleet
        .observed
        .shards
        .iter_mut()
        .for_each(|it| it.traffic.written = 0);
    fleet.settle();
    fleet.rounds = 0;
    fleet.copies = 0;
    fleet.observed.pool.spec.min_replicas = Some(9);
    fleet.settle();
    assert_eq!((fleet.replicas_by_pod(), fleet.copies), (vec![50; 9], 150));
    assert!(fleet.rounds < 50, "{} rounds", fleet.rounds);
}

#[test]
fn shards_with_two_replicas_in_one_zone_are_repaired_even_without_free_slots() {
    for (pods_max, pods) in [(4, 4), (10, 6)] {
        let mut fleet = Fleet::new(&[9; 3], 6);
        fleet.observed.pool.spec.max_replicas = Some(pods_max);
        fleet.schedule(4);
        fleet.add_shards(8, 3);
        for (index, shard) in fleet.observed.shards.iter_mut().enumerate() {
            shard.replicas = (index..index + 3).map(|it| pod(it % 4)).collect();
            shard.voters = shard.replicas.clone();
            shard.stage = ShardStage::Serving;
        }
        assert_eq!(fleet.plan().moves.exposed_shards, 4);
        let last = fleet.settle();
        assert_eq!((last.moves.exposed_shards, last.pods), (0, pods));
    }
}

#[test]
fn a_lost_pod_is_replaced_only_in_its_zone_and_splits_continue_meanwhile() {
    let mut fleet = Fleet::new(&[9; 3], SLOTS);
    fleet.grow(3, 3);
    fleet.nodes = vec![2, 1, 0];
    fleet.set_zone(2, PodHealth::Lost);
    fleet.grow(1, 3);
    assert_eq!(fleet.settle().moves.lost_replicas, 4);
    fleet.nodes[2] = 1;
    assert_eq!(fleet.settle().moves.lost_replicas, 0);
}

#[test]
fn pods_without_a_node_offer_no_slots_and_leave_with_the_demand() {
    let mut fleet = Fleet::new(&[1; 3], SLOTS);
    fleet.grow(4, 3);
    fleet.observed.wanted_slots = Room::for_shards(2, 3);
    let waiting = fleet.settle();
    assert_eq!((waiting.pods, waiting.free_slots.shards(3)), (6, 0));
    assert!(
        scaling_limited(&fleet.observed, &waiting)
            .message
            .ends_with(NO_NODE)
    );

    fleet.unscheduled = Some(NO_NODE.to_owned());
    assert_eq!(fleet.plan().pods, 3, "a pod with data gets the next node");
    fleet.unscheduled = None;
    fleet.observed.wanted_slots = Room::default();
    assert_eq!(fleet.settle().pods, 3);
}

#[test]
fn stored_children_that_are_assigned_to_pods_without_a_node_get_other_pods() {
    let mut fleet = Fleet::new(&[1; 3], SLOTS);
    fleet.grow(4, 3);
    fleet.schedule(5);
    fleet.add_shards(1, 3);
    fleet.observed.shards[4].replicas = [0, 3, 4].map(pod).into();
    fleet.settle();
    assert_eq!(fleet.replicas_by_pod()[..3], [5; 3]);
}

#[test]
fn a_pool_stops_growing_if_its_new_pods_miss_the_small_zone() {
    let mut fleet = Fleet::new(&[100, 100, 1], SLOTS);
    fleet.observed.wanted_slots = Room::for_shards(8, 3);
    let last = fleet.settle();
    assert_eq!(last.pods, 9);
    assert!(
        scaling_limited(&fleet.observed, &last)
            .message
            .ends_with("4 in 0, 4 in 1, 1 in 2")
    );
}

#[test]
fn a_pool_with_required_zones_shrinks_only_to_even_zones() {
    let mut fleet = Fleet::new(&[9; 3], SLOTS);
    fleet.observed.pool.spec.min_replicas = Some(6);
    fleet.observed.pool.spec.pods.required_zones = Some(3);
    fleet.schedule(9);
    for (pod, zone) in fleet.pods.iter_mut().zip([0, 1, 2, 0, 1, 0, 2, 1, 2]) {
        pod.zone = Some(zone);
    }
    assert_eq!(fleet.settle().pods, 7);
}

#[test]
fn a_new_zone_takes_the_place_of_a_lost_one() {
    let mut fleet = Fleet::new(&[9, 9, 9, 0], SLOTS);
    fleet.observed.pool.spec.pods.required_zones = Some(3);
    fleet.grow(8, 3);
    fleet.nodes = vec![9, 9, 0, 9];
    fleet.set_zone(2, PodHealth::Lost);
    let last = fleet.settle();
    assert_eq!((last.pods, last.moves.lost_replicas), (8, 0));
}
