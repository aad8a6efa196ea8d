//! Reads what the operator's autoscaler reports in the status of a `DataStream`. It does no I/O.

use anabranch_catalog::autoscaler::ScalingReport;
use anabranch_crds::DataStream;
use anabranch_crds::condition::{ConditionStatus, ConditionType, find};
use anabranch_crds::schedule::ScheduleState;
use anabranch_domain::quota::{ON_DEMAND_SHARD_COUNT_DEFAULT, ON_DEMAND_SHARD_COUNT_MAX};

use crate::fields::time;

/// `None` if autoscaling is off, or has not reported yet.
pub(crate) fn report(object: &DataStream) -> Option<ScalingReport> {
    let status = object.status.as_ref()?;
    let observed = status.autoscaling.as_ref()?;
    let spec = object.spec.autoscaling.as_ref();
    let message = |kind: ConditionType, expected: ConditionStatus| {
        let condition =
            find(&status.conditions, kind).filter(|condition| condition.status == expected)?;
        Some(condition.message.clone())
    };
    let holding = |kind| message(kind, ConditionStatus::True);
    let throttled = observed.throttled.as_deref().unwrap_or_default();
    let percent: f64 = throttled.trim_end_matches('%').parse().unwrap_or(0.0);
    Some(ScalingReport {
        is_paused: object.is_autoscaling_paused(),
        is_dry_run: spec.is_some_and(|spec| spec.dry_run),
        min_shards: spec.map_or(ON_DEMAND_SHARD_COUNT_DEFAULT, |spec| spec.min_shards),
        max_shards: spec.map_or(ON_DEMAND_SHARD_COUNT_MAX, |spec| spec.max_shards),
        recommended_shards: observed.recommended_shards,
        load: (observed.load.as_deref())
            .and_then(|load| load.parse().ok())
            .unwrap_or(0.0),
        throttled_share: percent / 100.0,
        waiting: observed.holding.clone(),
        limited: holding(ConditionType::ScalingLimited),
        hot_keys: holding(ConditionType::HotKey).into_iter().collect(),
        last_decision: observed.last_decision.clone(),
        last_decision_at: observed.last_decision_at.map(time),
        next_merge_at: observed.next_merge_at.map(time),
        windows: ScheduleState {
            active: observed.active_window.clone(),
            next: observed.next_window.clone(),
        },
        invalid_windows: message(ConditionType::ScheduleValid, ConditionStatus::False),
    })
}
