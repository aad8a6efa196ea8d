//! What the autoscaler saw and decided for a stream, for users.

use anabranch_autoscale::is_autoscaler_reason;
use anabranch_crds::schedule::ScheduleState;
use anabranch_domain::Timestamp;
use anabranch_domain::catalog::Stream;

use super::{ScalingAction, ScalingDecision, ScalingTarget};

/// The start of `last_decision` if the decision was not carried out.
pub const DRY_RUN: &str = "dry run, not carried out";

#[derive(Debug, Clone, Default, PartialEq)]
pub struct ScalingReport {
    pub is_paused: bool,
    pub is_dry_run: bool,
    pub min_shards: u32,
    pub max_shards: u32,
    /// The number of shards that the load requires, before any limit.
    pub recommended_shards: u32,
    /// The write load, as the number of shards that it would fill.
    pub load: f64,
    /// The share of the write load that is throttled.
    pub throttled_share: f64,
    /// Why the autoscaler makes no change, if the reason is not the load.
    pub waiting: Option<String>,
    /// What keeps the autoscaler from adding shards.
    pub limited: Option<String>,
    /// One sentence for each partition key that fills a shard.
    pub hot_keys: Vec<String>,
    /// The last decision, with the measurements behind it.
    pub last_decision: Option<String>,
    pub last_decision_at: Option<Timestamp>,
    pub next_merge_at: Option<Timestamp>,
    pub windows: ScheduleState,
    /// The windows of the schedule that are ignored, and why.
    pub invalid_windows: Option<String>,
}

impl ScalingReport {
    /// `before` is the previous report, which has the last decision if there is no new one.
    pub(super) fn of(
        target: &ScalingTarget<'_>,
        decision: &ScalingDecision,
        windows: ScheduleState,
        before: Option<&Self>,
        now: Timestamp,
    ) -> Self {
        let plan = &decision.plan;
        let new_decision = match &decision.action {
            ScalingAction::None if before.is_none() => last_reshard(target.stream),
            ScalingAction::None => None,
            ScalingAction::Reshard(change) => Some(Decision {
                text: change.reason.clone(),
                at: now,
            }),
            ScalingAction::DryRun(change) => Some(Decision {
                text: format!("{DRY_RUN}: {}", change.reason),
                at: now,
            }),
        };
        let decided_at = new_decision.as_ref().map(|it| it.at);
        let text = new_decision.map(|it| it.text);

        Self {
            is_paused: target.policy.is_paused,
            is_dry_run: target.is_dry_run,
            min_shards: target.policy.min_shards,
            max_shards: target.policy.max_shards,
            recommended_shards: plan.desired_shards,
            load: plan.load,
            throttled_share: plan.refused_share,
            waiting: plan.hold.as_ref().map(ToString::to_string),
            limited: plan.limited_by.as_ref().map(ToString::to_string),
            hot_keys: plan.hot_keys.iter().map(ToString::to_string).collect(),
            last_decision: text.or_else(|| before?.last_decision.clone()),
            last_decision_at: decided_at.or_else(|| before?.last_decision_at),
            next_merge_at: plan.next_merge_at,
            windows,
            invalid_windows: None,
        }
    }
}

/// A decision of the autoscaler, as users see it.
struct Decision {
    text: String,
    at: Timestamp,
}

/// The autoscaler's newest reshard, which was the last decision of an earlier process.
fn last_reshard(stream: &Stream) -> Option<Decision> {
    let newest = stream
        .reshards
        .values()
        .filter(|reshard| is_autoscaler_reason(&reshard.reason))
        .max_by_key(|reshard| reshard.id.number())?;
    Some(Decision {
        text: newest.reason.clone(),
        at: newest.created,
    })
}
