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
    /// The share of the write load that is refused.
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
        let (text, at) = match &decision.action {
            ScalingAction::None if before.is_none() => last_reshard(target.stream).unzip(),
            ScalingAction::None => (None, None),
            ScalingAction::Reshard(change) => (Some(change.reason.clone()), Some(now)),
            ScalingAction::DryRun(change) => {
                (Some(format!("{DRY_RUN}: {}", change.reason)), Some(now))
            }
        };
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
            last_decision_at: at.or_else(|| before?.last_decision_at),
            next_merge_at: plan.next_merge_at,
            windows,
            invalid_windows: None,
        }
    }
}

/// The reason and the time of the autoscaler's newest reshard: the last decision of an earlier process.
fn last_reshard(stream: &Stream) -> Option<(String, Timestamp)> {
    let reshards = stream.reshards.values();
    let own = reshards.filter(|it| is_autoscaler_reason(&it.reason));
    let newest = own.max_by_key(|it| it.id.number())?;
    Some((newest.reason.clone(), newest.created))
}
