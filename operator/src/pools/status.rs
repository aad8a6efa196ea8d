//! Builds the status of a `ShardPool`. It does no I/O.

use std::collections::HashMap;

use anabranch_crds::condition::{
    Condition, ConditionStatus, ConditionType, ConditionUpdate, Reason, find, record,
};
use anabranch_crds::shard_pool::SET_NAME_LEN_MAX;
use anabranch_crds::{ShardPoolStatus, Time, labels};
use anabranch_domain::PodName;
use kube::ResourceExt as _;

use super::candidates::LostPod;
use super::limits::{lack_of_pods, scaling_limited};
use super::observe::ObservedPool;
use super::placement::{PlacedShard, ShardStage};
use super::plan::{Moves, Plan};
use crate::health::conditions::{
    amend, broken_links, list, not_ready, under_replication, with_links,
};
use crate::health::{HealthReport, ShardWithFactor};
use crate::resources::{selector_text, set_name};
use crate::rollouts::{Rollout, is_ready, start_failure};

/// Counts the ready pods themselves, because they keep running while their `StatefulSet` is recreated.
pub(super) fn ready_pods(observed: &ObservedPool) -> u32 {
    let ready = observed.pods.iter().filter(|pod| is_ready(pod));
    u32::try_from(ready.count()).unwrap_or(u32::MAX)
}

/// State of the pool's volumes compared with the requested size.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum VolumeState {
    /// These claims are still expanding. Empty if all volumes have the requested size.
    Expanding { claims: Vec<String> },
    /// The `StatefulSet` is being recreated, and its pods keep running.
    RecreatingStatefulSet,
    /// The storage driver cannot expand a volume.
    Failed { failure: String },
    /// The volumes keep their size.
    Refused {
        /// Message of the API server.
        refusal: String,
    },
}

/// What a reconcile has done with a pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    Applied {
        volumes: VolumeState,
        /// `None` if it is unknown at the moment.
        rollout: Option<Rollout>,
        /// Image of the pod template.
        image: String,
    },
    Paused,
    /// The reconcile has failed with this error.
    Failed(String),
}

/// The condition of the type `kind`, if it has one of the `reasons`.
///
/// A reason alone does not identify a condition. `Reconciling` and `Stalled` repeat the reason of their obstacle, so a search
/// by reason would take them for the obstacle after it has ended.
fn with_reason<'a>(
    conditions: &'a [Condition],
    kind: ConditionType,
    reasons: &[Reason],
) -> Option<&'a Condition> {
    find(conditions, kind).filter(|condition| reasons.contains(&condition.reason))
}

fn stored_conditions(observed: &ObservedPool) -> &[Condition] {
    let status = observed.pool.status.as_ref();
    status.map_or(&[], |status| &status.conditions)
}

/// The condition `Reconciled`. `None` leaves it as it is.
fn reconciled(observed: &ObservedPool, outcome: &Outcome) -> Option<ConditionUpdate> {
    let kind = ConditionType::Reconciled;
    let pool = observed.pool.name_any();
    let excess = set_name(&pool).len().saturating_sub(SET_NAME_LEN_MAX);
    let ended = [Reason::Paused, Reason::ReconcileFailed];
    let (reason, text) = match outcome {
        Outcome::Failed(error) => (Reason::ReconcileFailed, error.clone()),
        Outcome::Paused => (
            Reason::Paused,
            format!(
                "pods, volumes and placement do not change. To resume: kubectl annotate shardpool {pool} {}-",
                labels::RECONCILIATION_PAUSED
            ),
        ),
        Outcome::Applied { .. } if excess > 0 && observed.pods.is_empty() => (
            Reason::ReconcileFailed,
            format!(
                "Kubernetes creates no pods, because the name is too long for their labels: use at most {} characters",
                pool.len() - excess
            ),
        ),
        Outcome::Applied { rollout, .. } => match rollout {
            Some(Rollout::Blocked(text)) => (
                Reason::RolloutBlocked,
                format!("the rollout is blocked: {text}"),
            ),
            // An unknown rollout may still be blocked. A pause or a failure has ended, because the pool is applied.
            None if with_reason(stored_conditions(observed), kind, &ended).is_none() => {
                return None;
            }
            Some(Rollout::Complete | Rollout::Running(_)) | None => {
                let text = "no step of the operator fails";
                return Some(ConditionUpdate::holds(kind, Reason::AsExpected, text));
            }
        },
    };
    Some(ConditionUpdate::does_not_hold(kind, reason, text))
}

/// The condition `Progressing`. `None` leaves it as it is, so that nobody mistakes an unknown rollout for a complete
/// one.
fn progressing(observed: &ObservedPool, outcome: &Outcome, plan: &Plan) -> Option<ConditionUpdate> {
    let Outcome::Applied {
        volumes, rollout, ..
    } = outcome
    else {
        return None;
    };

    let previous = find(stored_conditions(observed), ConditionType::Progressing);
    let was_rolling_out = previous.is_some_and(|condition| condition.reason == Reason::RollingOut);
    match rollout {
        Some(Rollout::Running(text) | Rollout::Blocked(text)) => Some(ConditionUpdate::holds(
            ConditionType::Progressing,
            Reason::RollingOut,
            format!("the pods get a new template: {text}"),
        )),
        None if was_rolling_out || *volumes != VolumeState::RecreatingStatefulSet => None,
        // The replicas have no other pod to go to.
        Some(Rollout::Complete)
            if lack_of_pods(observed).is_some() && plan.moves.moving_shards == 0 =>
        {
            let mut plan = plan.clone();
            plan.moves.leaving_pods.clear();
            Some(other_progress(volumes, &plan))
        }
        Some(Rollout::Complete) | None => Some(other_progress(volumes, plan)),
    }
}

/// Returns `progress`, unless it reports moves that cannot advance. Only its leader can change the replicas of a shard,
/// so moves are blocked if none of the moving shards has a leader.
fn unless_stalled(
    progress: ConditionUpdate,
    observed: &ObservedPool,
    plan: &Plan,
    health: Option<&HealthReport>,
) -> ConditionUpdate {
    let Some(report) = health.filter(|_| progress.reason == Reason::MovingReplicas) else {
        return progress;
    };

    let moving: Vec<_> = observed
        .shards
        .iter()
        .filter(|shard| {
            let is_leaving = shard
                .replicas
                .iter()
                .any(|pod| plan.moves.leaving_pods.contains(pod));
            shard.stage == ShardStage::Serving && (is_leaving || !shard.is_stable())
        })
        .filter_map(|placed| report.shards.get(&placed.shard))
        .collect();
    let is_stalled = moving.iter().all(|shard| shard.is_unavailable());
    let Some(cause) = not_ready(&moving).filter(|_| is_stalled) else {
        return progress;
    };

    let kind = progress.kind;
    let text = format!("no replica can move, because {}", cause.message);
    match &plan.replacement.progress {
        // The condition stays true, because clients wait for the end of that change.
        Some(change) => ConditionUpdate::holds(kind, progress.reason, format!("{change}; {text}")),
        None => ConditionUpdate::does_not_hold(kind, cause.reason, text),
    }
}

/// The condition `Progressing` while no rollout is running.
fn other_progress(volumes: &VolumeState, plan: &Plan) -> ConditionUpdate {
    let kind = ConditionType::Progressing;
    let moves = &plan.moves;
    if let Some(text) = &plan.replacement.progress {
        return ConditionUpdate::holds(kind, Reason::MovingReplicas, text.clone());
    }
    match volumes {
        VolumeState::Expanding { claims } if !claims.is_empty() => ConditionUpdate::holds(
            kind,
            Reason::GrowingVolumes,
            format!("expanding {}", list(claims.iter().cloned())),
        ),
        VolumeState::RecreatingStatefulSet => ConditionUpdate::holds(
            kind,
            Reason::GrowingVolumes,
            "recreating the StatefulSet for another volume size; its pods keep running",
        ),
        _ if !moves.leaving_pods.is_empty() => {
            let pods: Vec<_> = moves.leaving_pods.iter().map(PodName::as_str).collect();
            ConditionUpdate::holds(
                kind,
                Reason::MovingReplicas,
                format!(
                    "moving {} replicas away from {}; empty pods are removed, starting with the last one",
                    moves.leaving_replicas,
                    pods.join(", ")
                ),
            )
        }
        _ if moves.moving_shards > 0 => ConditionUpdate::holds(
            kind,
            Reason::MovingReplicas,
            format!("moving replicas of {} shards", moves.moving_shards),
        ),
        _ => ConditionUpdate::does_not_hold(kind, Reason::NotDetected, "no change is in progress"),
    }
}

fn degraded(size: &str, volumes: Option<&VolumeState>, moves: &Moves) -> ConditionUpdate {
    let kind = ConditionType::Degraded;
    match volumes {
        _ if !moves.lost_pods.is_empty() => {
            let pods: Vec<_> = moves
                .lost_pods
                .iter()
                .map(|LostPod { pod, reason }| format!("{pod} ({reason})"))
                .collect();
            let replicas = match moves.lost_replicas {
                0 => "They have no replicas.".to_owned(),
                lost => format!(
                    "{lost} replicas are replaced on other pods with free capacity, as soon as a majority of the replicas of their \
                     shard answers. In a pool with three zones, they stay in their zone. If no pod has capacity, increase maxReplicas (or replicas)."
                ),
            };
            let objects: Vec<_> = moves
                .lost_pods
                .iter()
                .map(|LostPod { pod, .. }| format!("pvc/data-{pod} pod/{pod}"))
                .collect();
            ConditionUpdate::holds(
                kind,
                Reason::ReplicasMissing,
                format!(
                    "pods are considered lost: {}. {replicas} If a volume is lost, replace its pod by an empty one: \
                     kubectl delete {}",
                    pods.join(", "),
                    objects.join(" ")
                ),
            )
        }
        Some(VolumeState::Refused { refusal }) => ConditionUpdate::holds(
            kind,
            Reason::Refused,
            format!(
                "volumes cannot be expanded to {size}: {refusal}. Use a StorageClass with allowVolumeExpansion: true, or \
                 set storage.size to the current size"
            ),
        ),
        Some(VolumeState::Failed { failure }) => ConditionUpdate::holds(
            kind,
            Reason::Refused,
            format!(
                "a volume cannot be expanded to {size}: {failure}. Remove the cause, or lower storage.size"
            ),
        ),
        _ => not_degraded(),
    }
}

/// Puts the deleted claims of the `endangered` pods before any other problem in the condition `Degraded`.
fn with_deleted_claims(other: ConditionUpdate, endangered: &[PodName]) -> ConditionUpdate {
    if endangered.is_empty() {
        return other;
    }
    let claims = list(endangered.iter().map(|pod| format!("data-{pod}")));
    let mut text = format!(
        "claims with records are being deleted: {claims}. Deleting their pods destroys these volumes, so restarts and \
         evictions wait until the replicas have moved to other pods"
    );
    if other.status == ConditionStatus::True {
        text = format!("{text}; {}", other.message);
    }
    ConditionUpdate::holds(other.kind, Reason::ClaimDeleted, text)
}

fn not_degraded() -> ConditionUpdate {
    let text = "no pod is lost, and no volume has failed to expand; volumes never shrink";
    ConditionUpdate::does_not_hold(ConditionType::Degraded, Reason::NotDetected, text)
}

/// The conditions of a pool that follow from faults of its shards.
struct ShardFaults {
    /// `Ready=False`, if shards have no leader. Kubernetes notices that late or never.
    not_ready: Option<ConditionUpdate>,
    /// `Degraded=True`, if shards lack replicas or links are broken.
    degraded: Option<ConditionUpdate>,
}

/// Without a report, the faults in the status remain.
fn shard_faults(observed: &ObservedPool, health: Option<&HealthReport>) -> ShardFaults {
    let before = stored_conditions(observed);
    let Some(report) = health else {
        let kept = |kind, reasons: [Reason; 2]| {
            let stored = with_reason(before, kind, &reasons)?;
            Some(ConditionUpdate {
                kind,
                status: stored.status,
                reason: stored.reason,
                message: stored.message.clone(),
            })
        };
        return ShardFaults {
            not_ready: kept(ConditionType::Ready, [Reason::NoLeader, Reason::DiskLost]),
            degraded: kept(
                ConditionType::Degraded,
                [Reason::UnderReplicated, Reason::BrokenLink],
            ),
        };
    };

    let shards = observed
        .shards
        .iter()
        .filter_map(|placed| Some(report.shards.get(&placed.shard)?.with_factor(placed.factor)));
    faults_of(shards, report, before)
}

fn faults_of<'a>(
    shards: impl Iterator<Item = ShardWithFactor<'a>> + Clone,
    report: &HealthReport,
    before: &[Condition],
) -> ShardFaults {
    // Full disks are a condition of the streams.
    let leaderless = shards
        .clone()
        .map(|observed| observed.shard)
        .filter(|shard| shard.is_unavailable());
    // A restarted operator reports a fault only after a delay, so the stored condition stays meanwhile.
    let has_fault = shards
        .clone()
        .any(|observed| !observed.shard.health.is_fully_replicated());
    let continued = find(before, ConditionType::Degraded)
        .filter(|it| has_fault && it.reason == Reason::UnderReplicated);
    let links = broken_links(shards.clone().map(|observed| observed.shard), report);
    let lacking = |text: String| {
        ConditionUpdate::holds(ConditionType::Degraded, Reason::UnderReplicated, text)
    };
    let degraded = match (under_replication(shards), continued, links.as_deref()) {
        (Some(text), _, links) => Some(with_links(lacking(text), links)),
        (None, Some(stored), _) => Some(lacking(stored.message.clone())),
        (None, None, None) => None,
        (None, None, links) => Some(with_links(not_degraded(), links)),
    };
    ShardFaults {
        not_ready: not_ready(&leaderless.collect::<Vec<_>>()),
        degraded,
    }
}

/// The pods that must be ready for the pool to be. One that was added for the load counts only once it has run.
fn needed_pods(observed: &ObservedPool, plan: &Plan) -> u32 {
    let (pods_min, _) = observed.pool.spec.bounds();
    let factors = observed.shards.iter().map(|shard| shard.factor);
    let planned = plan.pool.candidates.iter().take(plan.pods as usize);
    let added = planned.skip(factors.fold(pods_min, u32::max) as usize);
    added.fold(plan.pods, |needed, pod| {
        needed - u32::from(plan.is_dispensable(pod))
    })
}

fn pods_are_ready(ready: u32, pods: u32) -> ConditionUpdate {
    let text = format!("{ready} of {pods} pods are ready");
    ConditionUpdate::holds(ConditionType::Ready, Reason::AsExpected, text)
}

/// Why a pod is not ready, as far as Kubernetes says. A pod that a quota or a policy denies is in no list of pods.
fn missing_pods_hint(observed: &ObservedPool) -> String {
    let unscheduled = observed.pods.iter().find_map(|pod| {
        let has_node = pod.spec.as_ref().is_some_and(|it| it.node_name.is_some());
        let reason = start_failure(pod).filter(|_| !has_node)?;
        Some(format!("pod {} has no node ({reason})", pod.name_any()))
    });
    if let Some(text) = unscheduled {
        return text;
    }
    match &observed.creation_failure {
        Some(failure) => format!("a pod is missing, and the last error was: {failure}"),
        None => format!(
            "kubectl get pods -l {}",
            selector_text(&observed.pool.name_any())
        ),
    }
}

/// The conditions of `status` with the current health of `shards`. Faults of pods and volumes take precedence, and stay.
pub(super) fn with_health(
    status: &ShardPoolStatus,
    shards: &[ShardWithFactor<'_>],
    report: &HealthReport,
    now: Time,
) -> Vec<Condition> {
    let faults = faults_of(shards.iter().copied(), report, &status.conditions);
    let reason = |kind| find(&status.conditions, kind).map(|condition| condition.reason);
    let mut conditions = status.conditions.clone();
    if let Some(Reason::AsExpected | Reason::NoLeader | Reason::DiskLost) =
        reason(ConditionType::Ready)
    {
        let ready = faults
            .not_ready
            .unwrap_or_else(|| pods_are_ready(status.ready_pods, status.pods));
        amend(&mut conditions, ready, now);
    }

    if let Some(Reason::NotDetected | Reason::UnderReplicated | Reason::BrokenLink) =
        reason(ConditionType::Degraded)
    {
        amend(
            &mut conditions,
            faults.degraded.unwrap_or_else(not_degraded),
            now,
        );
    }
    conditions
}

/// How the replicas of one shard are spread over failure domains, which are nodes or zones.
struct Spread<'a> {
    /// A domain without which the shard has no majority.
    single_point_of_failure: Option<&'a String>,
    /// Whether the domain of each replica is known.
    is_known: bool,
}

/// The spread of each replicated shard. `domain_by_pod` has the nodes or the zones of the pods.
fn spreads<'a>(
    observed: &ObservedPool,
    domain_by_pod: &'a HashMap<PodName, String>,
) -> Vec<Spread<'a>> {
    observed
        .shards
        .iter()
        .map(PlacedShard::holders)
        .filter(|pods| pods.len() > 1)
        .map(|pods| {
            let domains: Vec<&String> = pods
                .iter()
                .filter_map(|pod| domain_by_pod.get(pod))
                .collect();
            let replicas_in =
                |domain: &String| domains.iter().filter(|other| **other == domain).count();
            Spread {
                single_point_of_failure: domains
                    .iter()
                    .copied()
                    .find(|domain| replicas_in(domain) * 2 >= pods.len()),
                is_known: domains.len() == pods.len(),
            }
        })
        .collect()
}

/// Sets the condition `SharedZone`. Pods on one node share a zone, also without labels.
fn record_zones(conditions: &mut Vec<Condition>, observed: &ObservedPool, now: Time) {
    let kind = ConditionType::SharedZone;
    let node_by_pod = observed.pods.iter().filter_map(|pod| {
        let node = pod.spec.as_ref()?.node_name.clone()?;
        Some((pod.name_any().parse().ok()?, node))
    });
    let node_by_pod = node_by_pod.collect();
    let nodes = spreads(observed, &node_by_pod);
    let zones = spreads(observed, &observed.zones);
    let at_risk = |shards: &[Spread<'_>], place: &str, advice: &str| {
        let names: Vec<_> = shards
            .iter()
            .filter_map(|spread| spread.single_point_of_failure.cloned())
            .collect();
        let count = names.len();
        let all = shards.len();
        let names = list(names.into_iter());
        (count > 0).then(|| format!("{count} of {all} replicated shards lose their majority with one {place} ({names}): {advice}"))
    };

    let advice = "if another node has room, evict one of the pods on that node";
    let text = at_risk(&nodes, "node", advice).or_else(|| {
        at_risk(
            &zones,
            "zone",
            "replicas move as soon as pods in three zones have room",
        )
    });
    let update = if let Some(text) = text {
        ConditionUpdate::holds(kind, Reason::ZoneNotRedundant, text)
    } else if !zones.is_empty() && zones.iter().all(|spread| spread.is_known) {
        let text = "every replicated shard keeps a majority without any one zone";
        ConditionUpdate::does_not_hold(kind, Reason::NotDetected, text)
    } else if nodes.iter().all(|spread| spread.is_known) {
        return conditions.retain(|condition| condition.kind != kind);
    } else {
        // A pod is restarting.
        return;
    };
    record(conditions, update, observed.pool.metadata.generation, now);
}

/// The condition that says why a part of the pool's spec is not in effect yet.
pub(super) fn unapplied(status: &ShardPoolStatus, plan: &Plan) -> Option<Condition> {
    let shown = |kind, reason| with_reason(&status.conditions, kind, &[reason]);
    let refused = shown(ConditionType::Degraded, Reason::Refused);
    let blocked = shown(ConditionType::Reconciled, Reason::RolloutBlocked);
    if let Some(obstacle) = refused.or(blocked) {
        return Some(obstacle.clone());
    }
    let progress = find(&status.conditions, ConditionType::Progressing)?;
    if progress.observed_generation != status.observed_generation {
        let unknown = Condition {
            reason: Reason::RollingOut,
            message: "the pods are not compared with the new spec yet".to_owned(),
            ..progress.clone()
        };
        let paused = shown(ConditionType::Reconciled, Reason::Paused);
        return Some(paused.cloned().unwrap_or(unknown));
    }
    let follows_spec = matches!(progress.reason, Reason::RollingOut | Reason::GrowingVolumes)
        || (progress.reason == Reason::MovingReplicas && plan.replacement.progress.is_some());
    follows_spec.then(|| progress.clone())
}

/// The whole status of a pool after a reconcile.
pub(super) fn status(
    observed: &ObservedPool,
    plan: &Plan,
    outcome: &Outcome,
    health: Option<&HealthReport>,
    now: Time,
) -> ShardPoolStatus {
    let ready = ready_pods(observed);
    let generation = observed.pool.metadata.generation;
    let known = observed.pool.status.clone().unwrap_or_default();
    let previous = find(&known.conditions, ConditionType::Ready).map(|condition| condition.reason);
    // A new pool is `Creating` until its pods are ready for the first time.
    let without_pods = match previous {
        None | Some(Reason::Creating) => Reason::Creating,
        Some(_) => Reason::PodsNotReady,
    };

    let mut conditions = known.conditions;
    let mut set_condition = |update| record(&mut conditions, update, generation, now);
    let faults = shard_faults(observed, health);
    set_condition(if ready >= needed_pods(observed, plan) {
        faults
            .not_ready
            .unwrap_or_else(|| pods_are_ready(ready, plan.pods))
    } else {
        ConditionUpdate::does_not_hold(
            ConditionType::Ready,
            without_pods,
            format!(
                "{ready} of {} pods are ready: {}",
                plan.pods,
                missing_pods_hint(observed)
            ),
        )
    });
    set_condition(scaling_limited(observed, plan));
    let progressing = progressing(observed, outcome, plan)
        .map(|progress| unless_stalled(progress, observed, plan, health));
    for update in progressing.into_iter().chain(reconciled(observed, outcome)) {
        set_condition(update);
    }

    let (volumes, image) = match outcome {
        Outcome::Applied {
            volumes,
            rollout,
            image,
        } => {
            let is_complete = *rollout == Some(Rollout::Complete);
            (Some(volumes), is_complete.then(|| image.clone()))
        }
        Outcome::Paused | Outcome::Failed(_) => (None, None),
    };
    let size = &observed.pool.spec.pods.storage.size;
    let of_pods = degraded(size, volumes, &plan.moves);
    let of_pods = with_deleted_claims(of_pods, &plan.replacement.endangered);
    let of_shards = faults
        .degraded
        .filter(|_| of_pods.status != ConditionStatus::True);
    set_condition(of_shards.unwrap_or(of_pods));
    record_zones(&mut conditions, observed, now);

    ShardPoolStatus {
        // The recovery controller writes it.
        orphaned_logs: observed
            .pool
            .status
            .as_ref()
            .and_then(|status| status.orphaned_logs.clone()),
        observed_generation: generation,
        overload: known.overload,
        conditions,
        pods: plan.pods,
        ready_pods: ready,
        shards: u32::try_from(observed.shards.len()).unwrap_or(u32::MAX),
        streams: observed.streams,
        image: image.or(known.image),
        selector: Some(selector_text(&observed.pool.name_any())),
    }
}

#[cfg(test)]
#[path = "status_test.rs"]
mod tests;
