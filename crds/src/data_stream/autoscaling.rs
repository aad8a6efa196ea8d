//! Settings of the autoscaler.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ScheduleWindow;
use crate::refusal;

/// Limits and behavior of automatic splits and merges.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.minShards <= self.maxShards").message(refusal::AUTOSCALING_BOUNDS),
    validation = Rule::new("!has(self.schedule) || self.schedule.all(window, window.minShards <= self.maxShards)")
        .message(refusal::WINDOW_ABOVE_MAXIMUM)
)]
pub struct Autoscaling {
    /// Minimum number of open shards.
    #[x_kube(validation = Rule::new("self >= 1 && self <= 10000").message(refusal::SHARDS))]
    pub min_shards: u32,
    /// Maximum number of open shards.
    #[x_kube(validation = Rule::new("self >= 1 && self <= 10000").message(refusal::SHARDS))]
    pub max_shards: u32,
    /// Target write load of a shard, in percent of its write limits.
    #[serde(default = "Autoscaling::default_target_utilization_percent")]
    #[x_kube(validation = Rule::new("self >= 10 && self <= 95").message(refusal::TARGET_UTILIZATION))]
    pub target_utilization_percent: u32,
    /// How the autoscaler decides. `Load`: by the load of each shard, within seconds. `AwsOnDemand`: like the on-demand mode of
    /// Kinesis, which splits shards above half of their limits into equal halves and keeps capacity for twice the peak of the
    /// last 30 days.
    #[serde(default)]
    pub strategy: AutoscalingStrategy,
    /// What to do about a partition key that fills a shard. `Isolate`: give it a shard of its own, and report it if that is not
    /// enough. `Report`: only report it in the condition `HotKey`.
    #[serde(default)]
    pub hot_key: HotKeyPolicy,
    /// How fast shards may be split and merged.
    #[serde(default)]
    pub behavior: AutoscalingBehavior,
    /// Report decisions in the status without carrying them out.
    #[serde(default)]
    pub dry_run: bool,
    /// Time windows that raise `minShards`. If windows overlap, the greatest minimum applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub schedule: Vec<ScheduleWindow>,
}

impl Autoscaling {
    fn default_target_utilization_percent() -> u32 {
        65
    }
}

/// How the autoscaler decides.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub enum AutoscalingStrategy {
    /// By the load of each shard, which is split where the load is halved.
    #[default]
    Load,
    /// Like the on-demand mode of Kinesis.
    AwsOnDemand,
}

/// What to do about a partition key that fills a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub enum HotKeyPolicy {
    /// Give it a shard of its own.
    #[default]
    Isolate,
    /// Report it.
    Report,
}

/// Rate limits for splits and for merges, in the format of the `HorizontalPodAutoscaler`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AutoscalingBehavior {
    /// Rate limits for splits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scale_up: Option<ScalingRules>,
    /// Rate limits for merges.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scale_down: Option<ScalingRules>,
}

/// Rate limits for one direction.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScalingRules {
    /// How long a change must be necessary before it is made, in seconds. Defaults to 0 for splits and 14400 for merges.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self <= 14400").message(refusal::STABILIZATION_WINDOW))]
    pub stabilization_window_seconds: Option<u32>,
    /// Which of several policies applies. `Max`: the one that allows the largest change. `Min`: the one that allows the
    /// smallest change. `Disabled`: no change in this direction.
    #[serde(default)]
    pub select_policy: SelectPolicy,
    /// Limits on the change within a period. Defaults to no limit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub policies: Vec<ScalingPolicy>,
}

/// A limit on the change within a period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScalingPolicy {
    /// Unit of `value`. `Shards`: a number of shards. `Percent`: a percentage of the shards at the start of the period.
    #[serde(rename = "type")]
    pub kind: ScalingPolicyKind,
    /// Maximum change within the period.
    #[x_kube(validation = Rule::new("self >= 1").message(refusal::SCALING_POLICY))]
    pub value: u32,
    /// Length of the period in seconds.
    #[x_kube(validation = Rule::new("self >= 1 && self <= 1800").message(refusal::SCALING_POLICY))]
    pub period_seconds: u32,
}

/// The unit of a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ScalingPolicyKind {
    /// A number of shards.
    Shards,
    /// A percentage of the shards at the start of the period.
    Percent,
}

/// Which of several policies applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub enum SelectPolicy {
    /// The one that allows the largest change.
    #[default]
    Max,
    /// The one that allows the smallest change.
    Min,
    /// No change in this direction.
    Disabled,
}
