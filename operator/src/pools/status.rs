//! Builds the status of a `ShardPool`. Pure.

use anabranch_crds::condition::{
    ConditionStatus, ConditionType, ConditionUpdate, Reason, find, record,
};
use anabranch_crds::shard_pool::SET_NAME_LEN_MAX;
use anabranch_crds::{ShardPoolStatus, Time, labels};
use anabranch_domain::PodName;
use anabranch_domain::health::Writes;
use kube::ResourceExt as _;

use super::observe::ObservedPool;
use super::plan::{Moves, Plan};
use crate::health::HealthReport;
use crate::health::conditions::{not_ready, under_replication};
use crate::resources::{selector_text, set_name};
use crate::rollouts::Rollout;

pub(super) fn ready_pods(observed: &ObservedPool) -> u32 {
    let status = observed.set.as_ref().and_then(|set| set.status.as_ref());
    let ready = status.and_then(|status| status.ready_replicas).unwrap_or(0);
    u32::try_from(ready).unwrap_or(0)
}

/// State of the pool's volumes compared with the requested size.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum VolumeState {
    /// These claims are still expanding. Empty if all volumes have the requested size.
    Expanding { claims: Vec<String> },
    /// The `StatefulSet` is being recreated, and its pods keep running.
    RecreatingStatefulSet,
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
    /// With the error.
    Failed(String),
}

/// `None` leaves the condition as it is.
fn reconciled(observed: &ObservedPool, outcome: &Outcome) -> Option<ConditionUpdate> {
    let kind = ConditionType::Reconciled;
    let pool = observed.pool.name_any();
    let excess = set_name(&pool).len().saturating_sub(SET_NAME_LEN_MAX);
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
        Outcome::Applied { rollout, .. } => match rollout.as_ref()? {
            Rollout::Blocked(text) => (
                Reason::RolloutBlocked,
                format!("the rollout is blocked: {text}"),
            ),
            Rollout::Complete | Rollout::Running(_) => {
                let text = "no step of the operator fails";
                return Some(ConditionUpdate::holds(kind, Reason::AsExpected, text));
            }
        },
    };
    Some(ConditionUpdate::does_not_hold(kind, reason, text))
}

/// `None` leaves the condition as it is, so that nobody takes an unknown rollout for a complete one.
fn progressing(
    observed: &ObservedPool,
    outcome: &Outcome,
    moves: &Moves,
) -> Option<ConditionUpdate> {
    let Outcome::Applied {
        volumes, rollout, ..
    } = outcome
    else {
        return None;
    };
    let status = observed.pool.status.as_ref();
    let previous = status.and_then(|it| find(&it.conditions, ConditionType::Progressing));
    let was_rolling_out = previous.is_some_and(|it| it.reason == Reason::RollingOut);
    match rollout {
        Some(Rollout::Running(text) | Rollout::Blocked(text)) => Some(ConditionUpdate::holds(
            ConditionType::Progressing,
            Reason::RollingOut,
            format!("the pods get a new template: {text}"),
        )),
        None if was_rolling_out || *volumes != VolumeState::RecreatingStatefulSet => None,
        Some(Rollout::Complete) | None => Some(other_progress(volumes, moves)),
    }
}

fn other_progress(volumes: &VolumeState, moves: &Moves) -> ConditionUpdate {
    let kind = ConditionType::Progressing;
    match volumes {
        VolumeState::Expanding { claims } if !claims.is_empty() => ConditionUpdate::holds(
            kind,
            Reason::GrowingVolumes,
            format!("expanding {}", claims.join(", ")),
        ),
        VolumeState::RecreatingStatefulSet => ConditionUpdate::holds(
            kind,
            Reason::GrowingVolumes,
            "recreating the StatefulSet for another volume size; its pods keep running",
        ),
        _ if !moves.leaving_pods.is_empty() => {
            let pods = moves.leaving_pods.iter().map(PodName::as_str);
            let pods: Vec<_> = pods.collect();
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
            let pods = moves.lost_pods.iter();
            let pods: Vec<_> = pods.map(|(pod, why)| format!("{pod} ({why})")).collect();
            let replicas = match moves.lost_replicas {
                0 => "They have no replicas.".to_owned(),
                lost => format!(
                    "{lost} replicas are replaced on other pods with free capacity, as soon as a majority of the replicas of their \
                     shard answers. If no pod has capacity, increase maxReplicas (or replicas)."
                ),
            };
            let objects = moves
                .lost_pods
                .iter()
                .map(|(pod, _)| format!("pvc/data-{pod} pod/{pod}"));
            let objects: Vec<_> = objects.collect();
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
        _ => ConditionUpdate::does_not_hold(
            kind,
            Reason::NotDetected,
            "the pods and volumes match the spec",
        ),
    }
}

/// `Ready` if shards lack a leader, which Kubernetes notices late or never, and `Degraded` if they lack replicas. Without a
/// report, the faults in the status remain.
fn shard_faults(
    observed: &ObservedPool,
    health: Option<&HealthReport>,
) -> (Option<ConditionUpdate>, Option<ConditionUpdate>) {
    let Some(report) = health else {
        let kept = |reason| {
            let conditions = &observed.pool.status.as_ref()?.conditions;
            let it = conditions.iter().find(|it| it.reason == reason)?;
            let (kind, status, message) = (it.kind, it.status, it.message.clone());
            Some(ConditionUpdate {
                kind,
                status,
                reason,
                message,
            })
        };
        return (kept(Reason::NoLeader), kept(Reason::UnderReplicated));
    };
    let shards = observed.shards.iter();
    let shards = shards.filter_map(|it| Some((report.shards.get(&it.shard)?, it.factor)));
    // Lost records and full disks are conditions of the streams.
    let leaderless = shards.clone().map(|(shard, _)| shard);
    let leaderless =
        leaderless.filter(|it| matches!(it.lasting_writes, Writes::NoLeader | Writes::NoMajority));
    let degraded = under_replication(shards)
        .map(|text| ConditionUpdate::holds(ConditionType::Degraded, Reason::UnderReplicated, text));
    (not_ready(&leaderless.collect::<Vec<_>>()), degraded)
}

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
    let previous = find(&known.conditions, ConditionType::Ready).map(|it| it.reason);
    // A new pool is `Creating` until its pods are ready for the first time.
    let without_pods = match previous {
        None | Some(Reason::Creating) => Reason::Creating,
        Some(_) => Reason::PodsNotReady,
    };
    let mut conditions = known.conditions;
    let mut set_condition = |update| record(&mut conditions, update, generation, now);
    let (without_leader, under_replicated) = shard_faults(observed, health);
    set_condition(if ready >= plan.pods {
        without_leader.unwrap_or_else(|| {
            let text = format!("{ready} of {} pods are ready", plan.pods);
            ConditionUpdate::holds(ConditionType::Ready, Reason::AsExpected, text)
        })
    } else {
        ConditionUpdate::does_not_hold(
            ConditionType::Ready,
            without_pods,
            format!(
                "{ready} of {} pods are ready: kubectl get pods -l {}",
                plan.pods,
                selector_text(&observed.pool.name_any())
            ),
        )
    });
    set_condition(if plan.unassigned_shards == 0 {
        ConditionUpdate::does_not_hold(
            ConditionType::ScalingLimited,
            Reason::NotDetected,
            "every shard is assigned to pods",
        )
    } else {
        ConditionUpdate::holds(
            ConditionType::ScalingLimited,
            Reason::LimitReached,
            format!(
                "{} shards are not assigned to pods: increase maxReplicas (or replicas) or shardsPerPod of this ShardPool",
                plan.unassigned_shards
            ),
        )
    });
    let progressing = progressing(observed, outcome, &plan.moves);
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
    let of_shards = under_replicated.filter(|_| of_pods.status != ConditionStatus::True);
    set_condition(of_shards.unwrap_or(of_pods));
    ShardPoolStatus {
        // The recovery controller writes it.
        orphaned_logs: observed
            .pool
            .status
            .as_ref()
            .and_then(|it| it.orphaned_logs.clone()),
        observed_generation: generation,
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
