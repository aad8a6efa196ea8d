//! Replaces the volumes that have an old storage class or a deleted claim, and removes a pool that its stream has left (ADR 20).
//! It does no I/O.
//!
//! ```text
//! mark the claims ─► add spare pods ─► move the replicas off one pod ─► delete its claim and pod ─► next pod ─► shrink
//! ```
//!
//! Kubernetes keeps a deleted claim until its pod is gone. The loss of its node would then destroy the volume, so all such pods
//! are emptied at once.
//!
//! **Invariant:** a claim, or the pod of a deleted claim, is deleted only if the claim has no volume, or if no shard is assigned
//! to the pod and the pod answers without a log.

use std::collections::HashMap;

use anabranch_crds::labels;
use anabranch_crds::shard_pool::set_name;
use anabranch_domain::PodName;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;

use super::claims::{has_volume, pod_of_claim, shard_pod_of};
use super::observe::ObservedPool;
use super::placement::{
    Candidate, PodHealth, PodRole, Pool, ShardStage, growth_step, pods_to_cover_zones,
};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Replacement {
    /// The number of pods that the pool needs during the replacement. It includes spare pods for the first replicas.
    pub(super) pods: u32,
    /// Pods to delete with their claims now.
    pub(super) discarded: Vec<PodName>,
    /// The pods that have logs on the volume of a deleted claim. They must not be restarted or evicted.
    pub(super) endangered: Vec<PodName>,
    /// The text for the status. `None` if no volume is left to replace.
    pub(super) progress: Option<String>,
}

/// The storage class in the pool's spec. It is empty for the cluster's default class, whose name the operator cannot
/// read.
pub(super) fn desired_class(observed: &ObservedPool) -> &str {
    let storage = &observed.pool.spec.pods.storage;
    storage.storage_class_name.as_deref().unwrap_or_default()
}

pub(super) fn class_of(claim: &PersistentVolumeClaim) -> &str {
    let class = claim
        .spec
        .as_ref()
        .and_then(|spec| spec.storage_class_name.as_deref());
    class.unwrap_or_default()
}

fn template_class(set: &StatefulSet) -> &str {
    set.spec
        .volume_claim_templates
        .as_ref()
        .and_then(|templates| templates.first())
        .map_or("", class_of)
}

/// Whether new pods would get another class than the desired one.
pub(super) fn is_class_changed(observed: &ObservedPool) -> bool {
    let set = observed.set.as_ref();
    set.is_some_and(|set| template_class(set) != desired_class(observed))
}

/// The claims that a change of the class affects. Without a change, a claim may have any class: a restore chooses its own.
pub(super) fn claims_to_mark(observed: &ObservedPool) -> Vec<String> {
    let class = desired_class(observed);
    let previous = observed.set.as_ref().map_or(class, template_class);
    let is_affected = |claim: &&PersistentVolumeClaim| {
        let is_other = match class {
            "" => class_of(claim) == previous,
            _ => class_of(claim) != class,
        };
        previous != class && is_other && !is_outdated(claim, class)
    };
    let affected = observed.claims.iter().filter(is_affected);
    affected.map(PersistentVolumeClaim::name_any).collect()
}

/// Whether the claim is to be replaced by one of `class`, or the operator has deleted it.
pub(super) fn is_outdated(claim: &PersistentVolumeClaim, class: &str) -> bool {
    let mark = claim.annotations().get(labels::REPLACE_VOLUME);
    mark.is_some_and(|mark| is_deleted(claim) || (mark == class && class_of(claim) != class))
}

fn is_deleted(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.deletion_timestamp.is_some()
}

/// Whether `pod` exists and is not being deleted, so that Kubernetes keeps its claim.
fn keeps_claim(observed: &ObservedPool, pod: &PodName) -> bool {
    let mut objects = observed.pods.iter().map(|it| &it.metadata);
    objects.any(|it| it.name.as_deref() == Some(pod.as_str()) && it.deletion_timestamp.is_none())
}

pub(super) fn claim_of<'a>(
    observed: &'a ObservedPool,
    pod: &PodName,
) -> Option<&'a PersistentVolumeClaim> {
    let name = format!("data-{pod}");
    observed
        .claims
        .iter()
        .find(|claim| claim.metadata.name.as_ref() == Some(&name))
}

/// The stage of each shard that has a replica or a voter on `pod`.
fn replicas_on<'a>(
    observed: &'a ObservedPool,
    pod: &'a PodName,
) -> impl Iterator<Item = ShardStage> + 'a {
    let held = observed
        .shards
        .iter()
        .filter(|shard| shard.replicas.contains(pod) || shard.voters.contains(pod));
    held.map(|shard| shard.stage)
}

fn is_empty(observed: &ObservedPool, candidate: &Candidate) -> bool {
    !candidate.may_have_logs && replicas_on(observed, &candidate.pod).next().is_none()
}

/// Plans the next step of the replacement, and sets the role of each candidate of `pool`.
pub(super) fn plan_replacement(observed: &ObservedPool, pool: &mut Pool) -> Replacement {
    let current_pods = observed.current_pods();
    let class = desired_class(observed);
    let mut plan = Replacement::default();
    let mut outdated = Vec::new();
    let mut with_logs = Vec::new();
    let marked: HashMap<_, _> = (observed.claims.iter())
        .filter(|claim| is_outdated(claim, class) || is_deleted(claim))
        .filter_map(|claim| Some((shard_pod_of(claim)?, claim)))
        .collect();
    for (index, candidate) in pool.candidates.iter_mut().enumerate() {
        let Some(&claim) = marked.get(&candidate.pod) else {
            continue;
        };
        if !is_outdated(claim, class) && !keeps_claim(observed, &candidate.pod) {
            // A user has given up the volume. Its pod must get no replica in its last seconds.
            if candidate.health == PodHealth::Up {
                candidate.role = PodRole::Leaving;
            }
            continue;
        }
        candidate.role = if is_deleted(claim) {
            PodRole::Leaving
        } else {
            PodRole::Outdated
        };
        let is_unbound = !is_deleted(claim) && !has_volume(claim);
        let is_drained = candidate.health == PodHealth::Up && is_empty(observed, candidate);
        if is_unbound || (is_deleted(claim) && is_drained) {
            plan.discarded.push(candidate.pod.clone());
        }

        // The replicas of a lost pod are replaced anyway, and nothing can show that its volume is empty.
        if !is_unbound && candidate.health != PodHealth::Lost && index < current_pods as usize {
            outdated.push(index);
            if !is_empty(observed, candidate) {
                with_logs.push(index);
                if is_deleted(claim) {
                    plan.endangered.push(candidate.pod.clone());
                }
            }
        }
    }

    plan.pods = pods_with_spares(observed, pool, &with_logs, plan.endangered.len());
    let candidates = &mut pool.candidates;
    if observed.set.is_none() || is_class_changed(observed) {
        // The new claim would get the old class.
        plan.discarded.clear();
        let is_started = is_class_changed(observed)
            || (!observed.pods.is_empty()
                && candidates
                    .iter()
                    .any(|candidate| candidate.role != PodRole::Stays));
        plan.progress =
            is_started.then(|| "recreating the StatefulSet for another storage class".into());
        return plan;
    }

    // A deleted claim comes first, then an empty volume, then the lowest ordinal.
    let next = outdated.iter().copied().min_by_key(|index| {
        let candidate = &candidates[*index];
        let is_deleted = candidate.role == PodRole::Leaving;
        (!is_deleted, !is_empty(observed, candidate), *index)
    });
    let Some(next) = next else {
        return plan;
    };

    // A class that provides no volumes must stop the replacement at its first pod.
    let mut pods = candidates.iter().take(current_pods.max(plan.pods) as usize);
    let awaited = pods
        .find(|candidate| matches!(candidate.health, PodHealth::Unreachable | PodHealth::Absent));
    let state = if let Some(Candidate { pod, .. }) = awaited {
        format!("waiting for pod {pod}: kubectl describe pod/{pod} pvc/data-{pod}")
    } else {
        let candidate = &mut candidates[next];
        if candidate.role == PodRole::Outdated && is_empty(observed, candidate) {
            plan.discarded.push(candidate.pod.clone());
        }
        candidate.role = PodRole::Leaving;
        describe_step(observed, candidate)
    };
    let count = outdated.len();
    plan.progress = Some(format!("{count} volumes are still to be replaced; {state}"));
    plan
}

/// The size at which the pool has spare pods after those that are `emptied`: one for each `endangered` pod, and whole steps of
/// growth, which keep the zones even.
fn pods_with_spares(
    observed: &ObservedPool,
    pool: &Pool,
    emptied: &[usize],
    endangered: usize,
) -> u32 {
    let Some(&last) = emptied.last() else {
        return 0;
    };
    let candidates = &pool.candidates;
    let step = growth_step(pool) as usize;
    let is_usable = |candidate: &&Candidate| candidate.health != PodHealth::Lost;
    let mut taken = candidates[..=last].iter().filter(is_usable).count();
    if endangered > 0 {
        // The next pods may keep their volumes, and have the other replicas of the same shards.
        let (pods_min, _) = observed.pool.spec.bounds();
        let factors = observed.shards.iter().map(|shard| shard.factor);
        taken = taken.max(factors.fold(pods_min, u32::max) as usize);
    }
    let spares = endangered.max(1).next_multiple_of(step);
    let pods = candidates.iter().filter(is_usable).take(taken + spares);
    let even = pods.last().map_or(0, |spare| spare.pod.ordinal() + 1);
    if step == 1 {
        return even;
    }

    // A replica can only move within its zone, and the scheduler may have put no spare pod there. One more step is tried.
    let covering = pods_to_cover_zones(pool, observed.current_pods() as usize, emptied);
    let covering = u32::try_from(covering).unwrap_or(u32::MAX);
    covering.clamp(even, even + growth_step(pool))
}

fn describe_step(observed: &ObservedPool, leaving: &Candidate) -> String {
    let pod = &leaving.pod;
    let movable = replicas_on(observed, pod).filter(|stage| *stage != ShardStage::Retained);
    match movable.count() {
        0 if is_empty(observed, leaving) => format!("replacing the volume of {pod}"),
        0 => format!(
            "waiting until {pod} has no logs. Those in status.orphanedLogs do not move: restore their streams, or delete them"
        ),
        count => format!("moving {count} replicas away from {pod}"),
    }
}

/// The pods with a volume, if the pool's stream has left it and all of them are empty. The pool is then deleted with their
/// claims.
pub(super) fn retired_pods(
    observed: &ObservedPool,
    candidates: &[Candidate],
) -> Option<Vec<PodName>> {
    // The admission policy denies the deletion while the status counts streams.
    let is_in_use = observed
        .pool
        .status
        .as_ref()
        .is_some_and(|status| status.streams > 0);
    if !observed.is_retiring() || !observed.shards.is_empty() || is_in_use {
        return None;
    }
    let set = set_name(&observed.pool.name_any());
    let claims = observed.claims.iter().filter(|claim| has_volume(claim));
    let pods = claims
        .filter_map(|claim| pod_of_claim(claim, &set))
        .map(|pod| {
            let candidate = candidates.iter().find(|candidate| candidate.pod == pod)?;
            (candidate.health == PodHealth::Up && !candidate.may_have_logs).then_some(pod)
        });
    pods.collect()
}
