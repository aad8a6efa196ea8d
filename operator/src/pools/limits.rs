//! Says why a pool lacks room, for the condition `ScalingLimited` of the pool and of its streams. It does no I/O.

use std::collections::BTreeMap;

use anabranch_crds::condition::{ConditionType, ConditionUpdate, Reason};

use super::observe::ObservedPool;
use super::placement::{PodHealth, Zones};
use super::plan::Plan;
use crate::health::conditions::list;

/// Describes the problem if the pool's maximum number of pods is below a replication factor.
pub(super) fn lack_of_pods(observed: &ObservedPool) -> Option<String> {
    let (_, pods_max) = observed.pool.spec.bounds();
    let factor = observed.shards.iter().map(|shard| shard.factor).max()?;
    (factor > pods_max).then(|| {
        format!(
            "the replication factor {factor} needs {factor} pods, but the limit is {pods_max}: increase maxReplicas (or replicas) of this ShardPool"
        )
    })
}

/// Why the pool has no more room now, and what helps.
pub(super) fn limit(observed: &ObservedPool, plan: &Plan) -> String {
    if let Some(text) = lack_of_pods(observed).or_else(|| plan.obstacle.clone()) {
        return text;
    }
    if plan.is_growing {
        return "new pods are starting".to_owned();
    }

    let staying = plan
        .pool
        .candidates
        .iter()
        .take(plan.pool.target_pods as usize);
    let away = staying.filter(|pod| matches!(pod.health, PodHealth::Unreachable | PodHealth::Lost));
    let advice = growth_advice(plan);
    match list(away.map(|candidate| candidate.pod.to_string())).as_str() {
        "" => advice,
        pods => {
            format!("bring back the unreachable pods ({pods}). If that is not enough, {advice}")
        }
    }
}

fn growth_advice(plan: &Plan) -> String {
    let advice =
        "increase maxReplicas (or replicas), shardsPerPod or storage.size of this ShardPool";
    if !Zones::of(&plan.pool).is_rule_in_force() {
        return advice.to_owned();
    }
    let mut running = BTreeMap::<&str, usize>::new();
    for pod in &plan.pool.candidates {
        if let Some(zone) = &pod.zone {
            let stays = pod.pod.ordinal() < plan.pool.target_pods;
            *running.entry(zone).or_default() += usize::from(stays && pod.health == PodHealth::Up);
        }
    }
    let zones: Vec<_> = running
        .iter()
        .map(|(zone, pods)| format!("{pods} in {zone}"))
        .collect();
    format!(
        "{advice}. A replicated shard needs room in three zones, and the running pods are {}",
        zones.join(", ")
    )
}

pub(super) fn scaling_limited(observed: &ObservedPool, plan: &Plan) -> ConditionUpdate {
    let kind = ConditionType::ScalingLimited;
    let shortage = match (plan.unassigned_shards, plan.moves.blocked_shards) {
        (0, 0) if plan.free_slots.covers(observed.wanted_slots) => None,
        (0, 0) => Some("streams wait for slots to add shards".to_owned()),
        (0, blocked) => Some(format!(
            "no pod has room for {blocked} shards that have to move"
        )),
        (unassigned, _) => Some(format!("{unassigned} shards are not assigned to pods")),
    };
    let text = match (lack_of_pods(observed), shortage, &plan.obstacle) {
        (Some(text), _, _) => text,
        (None, None, Some(obstacle)) => obstacle.clone(),
        (None, Some(_), None) if plan.is_growing => {
            return ConditionUpdate::does_not_hold(
                kind,
                Reason::NotDetected,
                limit(observed, plan),
            );
        }
        (None, Some(shortage), _) => format!("{shortage}: {}", limit(observed, plan)),
        (None, None, None) => {
            let text = "every shard is assigned to pods";
            return ConditionUpdate::does_not_hold(kind, Reason::NotDetected, text);
        }
    };
    ConditionUpdate::holds(kind, Reason::LimitReached, text)
}
