//! Builds the autoscaling conditions and `status.autoscaling` of a stream. It does no I/O.

use anabranch_autoscale::{Limit, Plan};
use anabranch_catalog::autoscaler::{DRY_RUN, ScalingAction, ScalingDecision};
use anabranch_crds::Time;
use anabranch_crds::condition::{ConditionType, ConditionUpdate, Reason};
use anabranch_crds::data_stream::AutoscalingStatus;
use anabranch_crds::schedule::ScheduleState;
use anabranch_domain::{PodName, Timestamp};

use super::status_cache::StreamReport;

/// The relative change of the load that updates the status. Each update is a write to the Kubernetes API.
const LOAD_CHANGE_MIN: f64 = 0.1;

/// The state of the sources of one stream's load.
#[derive(Debug, Default)]
pub(super) struct Sources {
    pub has_prometheus: bool,
    pub prometheus_failure: Option<String>,
    /// One of the pods that were asked and did not respond.
    pub silent_pod: Option<PodName>,
}

/// `before` is the previous `status.autoscaling`, and `memory` the persisted history.
pub(super) fn report(
    decision: &ScalingDecision,
    sources: &Sources,
    windows: ScheduleState,
    memory: Option<String>,
    before: Option<&AutoscalingStatus>,
    now: Timestamp,
) -> StreamReport {
    StreamReport {
        conditions: vec![
            scaling_limited(decision),
            metrics(&decision.plan, sources),
            hot_key(decision),
        ],
        status: Some(AutoscalingStatus {
            active_window: windows.active,
            next_window: windows.next,
            ..status(decision, memory, before, now)
        }),
    }
}

fn status(
    decision: &ScalingDecision,
    memory: Option<String>,
    before: Option<&AutoscalingStatus>,
    now: Timestamp,
) -> AutoscalingStatus {
    let plan = &decision.plan;
    let is_repeated = before.is_some_and(|before| {
        before.recommended_shards == plan.desired_shards
            && before
                .last_decision
                .as_deref()
                .is_some_and(|text| text.starts_with(DRY_RUN))
    });

    let mut status = before.cloned().unwrap_or_default();
    status.current_shards = plan.open_shards;
    status.recommended_shards = plan.desired_shards;
    status.memory = memory;
    status.holding = plan.hold.as_ref().map(ToString::to_string);
    // Rounded down to the minute, because the exact time changes in each round.
    let minute = |at: Timestamp| Timestamp::from_secs(at.as_secs() / 60 * 60);
    status.next_merge_at = plan.next_merge_at.and_then(|at| time(minute(at)));

    let reported = status.load.as_deref().and_then(|text| text.parse().ok());
    let is_near =
        |reported: f64| (reported - plan.load).abs() <= LOAD_CHANGE_MIN * plan.load.max(1.0);
    if !reported.is_some_and(is_near) {
        status.load = Some(format!("{:.1}", plan.load));
    }
    status.throttled = Some(format!("{:.0}%", plan.refused_share * 100.0));

    let last_decision = match &decision.action {
        ScalingAction::Reshard(change) => Some(change.reason.clone()),
        // A dry run repeats its decision in each round, with other numbers. The status keeps the first.
        ScalingAction::DryRun(change) if !is_repeated => {
            Some(format!("{DRY_RUN}: {}", change.reason))
        }
        ScalingAction::DryRun(_) | ScalingAction::None => None,
    };
    if last_decision.is_some() {
        status.last_decision = last_decision;
        status.last_decision_at = time(now);
    }
    status
}

fn time(at: Timestamp) -> Option<Time> {
    Time::from_millis(at.as_millis()).ok()
}

fn scaling_limited(decision: &ScalingDecision) -> ConditionUpdate {
    let kind = ConditionType::ScalingLimited;
    match decision.plan.limited_by {
        Some(limit @ Limit::Consumer) => {
            ConditionUpdate::holds(kind, Reason::LimitReached, limit.to_string())
        }
        Some(limit) => ConditionUpdate::holds(
            kind,
            Reason::LimitReached,
            format!(
                "the load requires {} shards: {limit}",
                decision.plan.desired_shards
            ),
        ),
        None => ConditionUpdate::does_not_hold(kind, Reason::NotDetected, "no limit is reached"),
    }
}

fn metrics(plan: &Plan, sources: &Sources) -> ConditionUpdate {
    let kind = ConditionType::MetricsAvailable;
    // Without a silent pod, only a new shard is unmeasured, and only until the next round.
    let unknown = sources.silent_pod.as_ref().filter(|_| plan.unmeasured > 0).map(|pod| {
        let unknown = plan.unmeasured;
        let open = plan.open_shards;
        format!("the load of {unknown} of {open} open shards is unknown, so no shards are merged: pod {pod} does not respond")
    });
    let fallback = sources
        .prometheus_failure
        .as_ref()
        .map(|failure| format!("asking the shard pods, because {failure}"));
    let problems: Vec<_> = unknown.into_iter().chain(fallback).collect();
    if !problems.is_empty() {
        return ConditionUpdate::does_not_hold(
            kind,
            Reason::MetricsUnavailable,
            problems.join("; "),
        );
    }

    let message = if sources.has_prometheus {
        "Prometheus and the shard pods provide the load"
    } else {
        "the shard pods provide the load, because no Prometheus is configured"
    };
    ConditionUpdate::holds(kind, Reason::AsExpected, message)
}

fn hot_key(decision: &ScalingDecision) -> ConditionUpdate {
    let kind = ConditionType::HotKey;
    let hot: Vec<_> = decision
        .plan
        .hot_keys
        .iter()
        .map(ToString::to_string)
        .collect();
    if hot.is_empty() {
        ConditionUpdate::does_not_hold(
            kind,
            Reason::NotDetected,
            "no partition key exceeds a shard",
        )
    } else {
        ConditionUpdate::holds(kind, Reason::SingleHotKey, hot.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use anabranch_crds::condition::ConditionStatus;
    use anabranch_domain::catalog::SetShardBoundaries;

    use super::*;

    fn decision(
        desired_shards: u32,
        action: fn(SetShardBoundaries) -> ScalingAction,
    ) -> ScalingDecision {
        let change = SetShardBoundaries {
            stream: "clicks".parse().expect("valid"),
            added: Vec::new(),
            removed: Vec::new(),
            decided_on: None,
            reason: format!("{desired_shards} shards"),
        };
        ScalingDecision {
            plan: Plan {
                open_shards: 1,
                desired_shards,
                load: 1.0,
                ..Plan::default()
            },
            action: action(change),
            has_observed_change: false,
        }
    }

    #[test]
    fn metrics_are_unavailable_if_prometheus_fails_or_a_silent_pod_hides_a_load() {
        let silent = || Some("p-1".parse().expect("a name"));
        for (unmeasured, failure, silent_pod, problem) in [
            (0, None, None, None),
            (1, None, None, None),
            (0, None, silent(), None),
            (1, None, silent(), Some("pod p-1 does not respond")),
            (0, Some("it is down"), None, Some("because it is down")),
        ] {
            let plan = Plan {
                unmeasured,
                ..Plan::default()
            };
            let sources = Sources {
                has_prometheus: failure.is_some(),
                prometheus_failure: failure.map(str::to_owned),
                silent_pod,
            };
            let condition = metrics(&plan, &sources);
            let is_available = condition.status == ConditionStatus::True;
            assert_eq!(is_available, problem.is_none(), "{condition:?}");
            let ending = problem.unwrap_or("no Prometheus is configured");
            assert!(condition.message.ends_with(ending), "{condition:?}");
        }
    }

    #[test]
    fn the_status_has_the_last_decision_and_the_first_of_equal_dry_runs() {
        let mut reported = AutoscalingStatus::default();
        for (second, desired_shards, action, last_decision, since) in [
            (1, 2, ScalingAction::Reshard as fn(_) -> _, "2 shards", 1),
            (
                2,
                3,
                ScalingAction::DryRun,
                "dry run, not carried out: 3 shards",
                2,
            ),
            (
                3,
                3,
                ScalingAction::DryRun,
                "dry run, not carried out: 3 shards",
                2,
            ),
            (
                4,
                4,
                ScalingAction::DryRun,
                "dry run, not carried out: 4 shards",
                4,
            ),
            (5, 4, ScalingAction::Reshard, "4 shards", 5),
        ] {
            let decision = decision(desired_shards, action);
            reported = status(
                &decision,
                None,
                Some(&reported),
                Timestamp::from_secs(second),
            );
            assert_eq!(reported.last_decision.as_deref(), Some(last_decision));
            assert_eq!(reported.last_decision_at, time(Timestamp::from_secs(since)));
        }
    }
}
