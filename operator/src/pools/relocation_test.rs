//! Runs the plans of pools against a model of Kubernetes and of the shards, until replicas and volumes have moved.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_crds::{ShardPool, ShardPoolSpec, labels};
use anabranch_domain::PodName;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use proptest::prelude::*;
use serde_json::json;

use super::candidates::{Candidates, foreign_candidates};
use super::claims::fixture::{made_by_hand, provisioned};
use super::observe::ObservedPool;
use super::placement::moves_test::{shard_on, voters_of};
use super::placement::{Candidate, PlacedShard, PodHealth, PodRole, ShardStage, Volume};
use super::plan::{Plan, PoolHistory, plan};
use super::replacement::{claim_of, claims_to_mark, class_of, desired_class};

/// No volume of this class is ever provisioned.
const UNKNOWN_CLASS: &str = "typo";

fn pod(pool: &str, ordinal: u32) -> PodName {
    format!("{pool}-shards-{ordinal}").parse().expect("a name")
}

fn set(pods: u32, class: &str) -> StatefulSet {
    let claim = json!({ "spec": { "storageClassName": class } });
    let spec = json!({ "replicas": pods, "selector": {}, "template": {}, "volumeClaimTemplates": [claim] });
    serde_json::from_value(json!({ "spec": spec })).expect("a set")
}

fn shard(uid: usize, pool: &str, pods: u32, factor: u32) -> PlacedShard {
    let first = u32::try_from(uid).expect("small");
    let replicas: Vec<_> = (0..factor)
        .map(|it| pod(pool, (first + it) % pods))
        .collect();
    PlacedShard {
        voters: replicas.clone(),
        leader: replicas.first().cloned(),
        replicas,
        ..shard_on(uid as u128, &[0], factor)
    }
}

/// One pool whose volumes have the class `slow`.
struct Model {
    observed: ObservedPool,
    /// The pods of other pools.
    others: Vec<Candidate>,
    /// Pods with logs that no shard is assigned to.
    with_orphans: BTreeSet<PodName>,
    volumes: BTreeMap<PodName, Volume>,
    deleted_claims: usize,
    zones: u32,
    /// Pods that the scheduler puts into the first zone instead of their own.
    misplaced: &'static [u32],
    /// Pods from this ordinal on find no node.
    pods_max: u32,
}

impl Model {
    fn new(pods: u32, shards: Vec<PlacedShard>) -> Self {
        let mut spec = ShardPoolSpec {
            replicas: Some(pods),
            ..ShardPoolSpec::default()
        };
        spec.pods.storage.storage_class_name = Some("slow".to_owned());
        let claims = (0..pods).map(|it| provisioned(pod("p", it).as_str()));
        Self {
            observed: ObservedPool {
                set: Some(set(pods, "slow")),
                claims: claims.collect(),
                shards,
                streams: 1,
                is_named: true,
                ..ObservedPool::new(ShardPool::new("p", spec))
            },
            others: (0..5).map(|it| up(pod("old", it))).collect(),
            with_orphans: BTreeSet::new(),
            volumes: BTreeMap::new(),
            deleted_claims: 0,
            zones: 0,
            misplaced: &[],
            pods_max: u32::MAX,
        }
    }

    fn set_class(&mut self, class: &str) {
        self.observed.pool.spec.pods.storage.storage_class_name = Some(class.to_owned());
        let marked = claims_to_mark(&self.observed);
        for claim in self
            .observed
            .claims
            .iter_mut()
            .filter(|it| marked.contains(&it.name_any()))
        {
            claim
                .annotations_mut()
                .insert(labels::REPLACE_VOLUME.to_owned(), class.to_owned());
        }
        assert_eq!(
            self.plan().replacement.discarded,
            [],
            "the set has the old class"
        );
        self.observed.set = Some(set(self.observed.current_pods(), class));
    }

    /// Deletes the claim of a pod that keeps running.
    fn delete_claim(&mut self, ordinal: u32) {
        let time = serde_json::from_value(json!("2026-01-01T00:00:00Z")).expect("a time");
        self.observed.claims[ordinal as usize]
            .metadata
            .deletion_timestamp = Some(time);
        let running = json!({ "metadata": { "name": pod("p", ordinal) } });
        let running = serde_json::from_value(running).expect("a pod");
        self.observed.pods.push(running);
    }

    fn has_logs(&self, pod: &PodName) -> bool {
        self.with_orphans.contains(pod)
            || self
                .observed
                .shards
                .iter()
                .any(|it| it.voters.contains(pod))
    }

    fn plan(&self) -> Plan {
        let observed = &self.observed;
        let own = (0..12).map(|ordinal| {
            let pod = pod("p", ordinal);
            let has_volume =
                claim_of(observed, &pod).is_some_and(|it| class_of(it) != UNKNOWN_CLASS);
            let is_up = has_volume && ordinal < observed.current_pods().min(self.pods_max);
            Candidate {
                health: if is_up {
                    PodHealth::Up
                } else {
                    PodHealth::Absent
                },
                zone: ordinal
                    .checked_rem(self.zones)
                    .filter(|_| is_up)
                    .map(|zone| zone * u32::from(!self.misplaced.contains(&ordinal)))
                    .map(|zone| zone.to_string()),
                may_have_logs: self.has_logs(&pod),
                volume: self.volumes.get(&pod).copied(),
                ..up(pod)
            }
        });
        let foreign = foreign_candidates("p-shards", &observed.shards, &self.others.iter());
        plan(
            observed,
            &Candidates {
                all: own.collect(),
                ..Candidates::default()
            },
            foreign,
            PoolHistory::default(),
        )
    }

    /// Applies plans until nothing changes. Returns the last one.
    fn settle(&mut self) -> Plan {
        for _ in 0..1_000 {
            let plan = self.plan();
            assert_eq!(plan.moves.exposed_shards, 0);
            let class = desired_class(&self.observed).to_owned();
            let mut is_settled = plan.placements.is_empty()
                && plan.replacement.discarded.is_empty()
                && plan.pods == self.observed.current_pods();
            for (uid, pods) in &plan.placements {
                let shard = self.observed.shards.iter_mut().find(|it| it.shard == *uid);
                let shard = shard.expect("a shard of the pool");
                let kept = pods.iter().filter(|pod| shard.voters.contains(pod));
                assert!(kept.count() >= shard.factor as usize, "a copy comes first");
                shard.replicas = pods.clone();
                shard.voters = voters_of(shard);
                shard.leader = pods.first().cloned();
            }
            for pod in &plan.replacement.discarded {
                assert!(!self.has_logs(pod), "{pod} is not empty");
                self.observed
                    .claims
                    .retain(|it| it.name_any() != format!("data-{pod}"));
                self.deleted_claims += 1;
            }
            for ordinal in plan.pods..self.observed.current_pods() {
                assert!(!self.has_logs(&pod("p", ordinal)), "a pod with logs stays");
            }
            self.observed.set = Some(set(plan.pods, &class));
            for pod in (0..plan.pods).map(|it| pod("p", it)) {
                if claim_of(&self.observed, &pod).is_none() {
                    self.observed.claims.push(claim_with_class(&pod, &class));
                    is_settled = false;
                }
            }
            if is_settled {
                return plan;
            }
        }
        panic!("the moves do not end");
    }

    fn classes(&self) -> BTreeSet<&str> {
        self.observed.claims.iter().map(class_of).collect()
    }
}

fn up(pod: PodName) -> Candidate {
    Candidate {
        node: Some(pod.to_string()),
        zone: None,
        health: PodHealth::Up,
        is_faulty: false,
        is_steady: false,
        may_have_logs: false,
        volume: None,
        role: PodRole::Stays,
        pod,
    }
}

fn claim_with_class(pod: &PodName, class: &str) -> PersistentVolumeClaim {
    let mut claim = provisioned(pod.as_str());
    let spec = claim.spec.as_mut().expect("a spec");
    spec.storage_class_name = Some(class.to_owned());
    spec.volume_name.take_if(|_| class == UNKNOWN_CLASS);
    claim
}

fn shards(factors: &[u32], pool: &str, pods: u32) -> Vec<PlacedShard> {
    let factors = factors.iter().enumerate();
    factors
        .map(|(uid, factor)| shard(uid, pool, pods, *factor))
        .collect()
}

fn factors() -> impl Strategy<Value = Vec<u32>> {
    prop::collection::vec(prop::sample::select(vec![1, 3]), 1..12)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn a_stream_arrives_from_another_pool(factors in factors(), from in 3_u32..6, to in 3_u32..6) {
        let mut model = Model::new(to, shards(&factors, "old", from));
        prop_assert_eq!(model.settle().pods, to);
        for shard in &model.observed.shards {
            prop_assert_eq!(shard.voters.len(), shard.factor as usize);
            prop_assert!(shard.voters.iter().all(|pod| pod.stateful_set() == "p-shards"));
        }
    }

    #[test]
    fn each_volume_is_replaced_once_and_the_pool_keeps_its_size(factors in factors(), pods in 3_u32..6) {
        let mut model = Model::new(pods, shards(&factors, "p", pods));
        model.set_class("fast");
        let last = model.settle();
        prop_assert_eq!((last.pods, last.replacement.progress), (pods, None));
        prop_assert_eq!(model.classes(), BTreeSet::from(["fast"]));
        prop_assert_eq!(model.deleted_claims, pods as usize);
    }
}

#[test]
fn volumes_are_replaced_within_their_zones() {
    let mut model = Model::new(3, shards(&[3, 3, 1], "p", 3));
    model.zones = 3;
    model.set_class("fast");
    assert_eq!(model.plan().pods, 6);
    assert_eq!((model.settle().pods, model.deleted_claims), (3, 3));
}

#[test]
fn a_class_without_volumes_deletes_nothing_and_can_be_reverted() {
    let mut model = Model::new(3, shards(&[3, 1], "p", 3));
    model.set_class(UNKNOWN_CLASS);
    let progress = model.settle().replacement.progress.expect("it waits");
    assert!(
        progress.contains("waiting for pod p-shards-3"),
        "{progress}"
    );
    assert_eq!(model.deleted_claims, 0);
    model.observed.shards.push(shard_on(9, &[], 3));
    let (_, assigned) = &model.plan().placements[0];
    assert!(!assigned.contains(&pod("p", 3)), "new shards still start");
    model.observed.shards.pop();

    model.set_class("slow");
    assert_eq!(model.settle().pods, 3);
    assert_eq!(
        (model.classes(), model.deleted_claims),
        (["slow"].into(), 1)
    );
}

#[test]
fn a_claim_with_another_class_stays_unless_the_class_changes() {
    let mut model = Model::new(3, shards(&[3], "p", 3));
    model.observed.claims[0] = claim_with_class(&pod("p", 0), "restored");
    model.set_class("slow");
    assert_eq!((model.settle().pods, model.deleted_claims), (3, 0));
}

#[test]
fn a_volume_with_orphaned_logs_is_not_replaced() {
    let mut model = Model::new(1, shards(&[1], "p", 1));
    model.with_orphans.insert(pod("p", 0));
    model.set_class("fast");
    let progress = model.settle().replacement.progress.expect("it waits");
    assert!(progress.contains("status.orphanedLogs"), "{progress}");
    assert_eq!(model.deleted_claims, 0);
}

#[test]
fn a_move_waits_for_room_and_says_so() {
    let mut small = Model::new(1, shards(&[3], "old", 3));
    assert_eq!(small.settle().moves.blocked_shards, 1);
    let mut full = Model::new(1, shards(&[1], "old", 1));
    let used_bytes = 9;
    let free_bytes = 1;
    full.volumes.insert(
        pod("p", 0),
        Volume {
            used_bytes,
            free_bytes,
        },
    );
    assert_eq!(full.settle().moves.blocked_shards, 1);
    assert_eq!(full.observed.shards[0].voters, [pod("old", 0)]);
}

#[test]
fn a_pool_that_its_stream_has_left_is_deleted_only_if_every_volume_is_empty() {
    let mut departing = shard(0, "p", 1, 1);
    departing.stage = ShardStage::Retained;
    let mut model = Model::new(1, vec![departing]);
    model.observed.has_owner_left = true;
    model.observed.is_named = false;
    model.observed.claims.push(provisioned("p-shards-1"));
    assert_eq!(model.settle().retired_pods, None);
    model.observed.shards.clear();
    model.with_orphans.insert(pod("p", 1));
    assert_eq!(model.settle().retired_pods, None);
    model.with_orphans.clear();
    assert_eq!(
        model.settle().retired_pods,
        Some(vec![pod("p", 0), pod("p", 1)])
    );
    model.observed.is_named = true;
    assert_eq!(model.plan().retired_pods, None, "another stream names it");
}

#[test]
fn a_running_pool_starts_a_pod_for_a_restored_claim() {
    let mut model = Model::new(1, shards(&[1], "p", 1));
    model.observed.claims.push(provisioned("p-shards-5"));
    assert_eq!(model.plan().pods, 1, "it has shrunk");
    model.observed.claims.push(made_by_hand("p-shards-2"));
    assert_eq!(model.plan().pods, 3);
}

#[test]
fn the_volumes_of_deleted_claims_are_emptied_and_replaced() {
    for (deleted, zones, pods_max) in [
        (&[0][..], 0, 12),
        (&[1], 3, 12),
        (&[0, 1, 2], 0, 12),
        (&[0, 1, 2], 3, 12),
        // Only one more pod finds a node.
        (&[0, 1, 2], 0, 4),
    ] {
        let mut model = Model::new(3, shards(&[3, 3, 3, 1, 1, 1], "p", 3));
        model.zones = zones;
        model.pods_max = pods_max;
        for ordinal in deleted {
            model.delete_claim(*ordinal);
        }
        assert_eq!(model.plan().replacement.endangered.len(), deleted.len());
        let last = model.settle();
        assert_eq!(last.replacement.progress, None, "{deleted:?}");
        assert_eq!((last.pods, model.deleted_claims), (3, deleted.len()));
    }
}

#[test]
fn more_spare_pods_start_if_the_first_ones_miss_a_zone() {
    for is_class_changed in [false, true] {
        let mut model = Model::new(3, shards(&[3, 3, 3, 1], "p", 3));
        model.zones = 3;
        model.misplaced = &[3, 4, 5];
        if is_class_changed {
            model.set_class("fast");
        } else {
            (0..3).for_each(|ordinal| model.delete_claim(ordinal));
        }
        let last = model.settle();
        assert_eq!(last.replacement.progress, None);
        assert_eq!((last.pods, model.deleted_claims), (3, 3));
    }
}

#[test]
fn the_search_for_a_zone_ends_after_one_more_step() {
    let mut model = Model::new(3, shards(&[3], "p", 3));
    model.zones = 3;
    model.misplaced = &[3, 4, 5, 6, 7, 8, 9, 10, 11];
    model.delete_claim(2);
    let last = model.settle();
    assert_eq!((last.pods, last.replacement.endangered.len()), (9, 1));
}

#[test]
fn a_pod_that_is_deleted_with_its_claim_gets_no_replica_and_no_spare() {
    let mut model = Model::new(3, shards(&[1, 1, 1], "p", 3));
    model.delete_claim(2);
    let deleted_at = model.observed.claims[2].metadata.deletion_timestamp.clone();
    model.observed.pods[0].metadata.deletion_timestamp = deleted_at;
    let new_shards = (7..10).map(|uid| shard_on(uid, &[], 1));
    model.observed.shards.extend(new_shards);
    let plan = model.plan();
    assert_eq!((plan.pods, plan.placements.len()), (3, 3));
    assert_eq!(plan.replacement.endangered, []);
    assert!(plan.placements.iter().all(|(_, it)| it[0] != pod("p", 2)));
}
