//! Translates the `autoscaling` section of a manifest into the [`Policy`] of the autoscaler. Pure.

use std::time::Duration;

use anabranch_autoscale::{
    self as autoscale, Policy, RatePolicy, RateUnit, ScheduledMinimum, Strategy, WriteLimits,
};
use anabranch_crds::Time;
use anabranch_crds::data_stream::{
    Autoscaling, AutoscalingStrategy, HotKeyPolicy, ScalingPolicyKind, ScalingRules, SelectPolicy,
};
use anabranch_crds::schedule::{Schedule, ScheduleState};
use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Stream, StreamMode};

use super::loads::{on_demand_policy, warm_shards};

/// What the manifest of a stream says about its autoscaling. The default is for a stream without a manifest.
#[derive(Debug, Clone, Copy, Default)]
pub struct ScalingSettings<'a> {
    pub autoscaling: Option<&'a Autoscaling>,
    pub is_paused: bool,
    /// Applies if it is higher than the warm throughput of the stream in the catalog.
    pub warm_throughput_mibps: Option<u32>,
}

impl ScalingSettings<'_> {
    /// The policy of `stream` at `now`. None for a provisioned stream without an `autoscaling` section: its owner sets
    /// the shard count.
    pub fn policy(&self, stream: &Stream, limits: &WriteLimits, now: Timestamp) -> Option<Policy> {
        let warm_mibps = stream.warm_throughput_mibps.max(self.warm_throughput_mibps);
        let warm_shards = warm_shards(warm_mibps.unwrap_or(0), limits);
        let policy = match self.autoscaling {
            Some(desired) => from_spec(desired),
            None if stream.mode == StreamMode::OnDemand => on_demand_policy(stream, warm_shards),
            None => return None,
        };
        let scheduled = self.windows(now).active.map(|window| ScheduledMinimum {
            name: window.name,
            shards: window.min_shards,
        });
        Some(Policy {
            warm_shards,
            scheduled,
            is_paused: self.is_paused,
            ..policy
        })
    }

    /// The active and the next window of the schedule.
    pub fn windows(&self, now: Timestamp) -> ScheduleState {
        match (self.autoscaling, Time::from_millis(now.as_millis())) {
            (Some(autoscaling), Ok(now)) => Schedule::of(autoscaling).at(now),
            _ => ScheduleState::default(),
        }
    }

    pub fn is_dry_run(&self) -> bool {
        self.autoscaling.is_some_and(|it| it.dry_run)
    }
}

fn from_spec(desired: &Autoscaling) -> Policy {
    let mut policy = Policy::new(desired.min_shards, desired.max_shards);
    policy.strategy = match desired.strategy {
        AutoscalingStrategy::Load => Strategy::Load,
        AutoscalingStrategy::AwsOnDemand => Strategy::AwsOnDemand,
    };
    policy.hot_key = match desired.hot_key {
        HotKeyPolicy::Isolate => autoscale::HotKeyPolicy::Isolate,
        HotKeyPolicy::Report => autoscale::HotKeyPolicy::Report,
    };
    policy.target = f64::from(desired.target_utilization_percent) / 100.0;
    if let Some(rules) = &desired.behavior.scale_up {
        policy.scale_up = scaling_rules(rules, &policy.scale_up);
    }
    if let Some(rules) = &desired.behavior.scale_down {
        policy.scale_down = scaling_rules(rules, &policy.scale_down);
    }
    policy
}

fn scaling_rules(
    rules: &ScalingRules,
    default: &autoscale::ScalingRules,
) -> autoscale::ScalingRules {
    let seconds = rules.stabilization_window_seconds;
    let policies = rules.policies.iter().map(|policy| RatePolicy {
        unit: match policy.kind {
            ScalingPolicyKind::Shards => RateUnit::Shards,
            ScalingPolicyKind::Percent => RateUnit::Percent,
        },
        value: policy.value,
        period: Duration::from_secs(policy.period_seconds.into()),
    });
    autoscale::ScalingRules {
        stabilization: seconds.map_or(default.stabilization, |seconds| {
            Duration::from_secs(seconds.into())
        }),
        policies: if rules.policies.is_empty() {
            default.policies.clone()
        } else {
            policies.collect()
        },
        select: match rules.select_policy {
            SelectPolicy::Max => autoscale::SelectPolicy::Max,
            SelectPolicy::Min => autoscale::SelectPolicy::Min,
            SelectPolicy::Disabled => autoscale::SelectPolicy::Disabled,
        },
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn desired(spec: serde_json::Value) -> Policy {
        from_spec(&serde_json::from_value(spec).expect("a valid section"))
    }

    #[test]
    fn omitted_settings_have_their_defaults() {
        let policy = desired(json!({ "minShards": 2, "maxShards": 9 }));
        assert_eq!(policy, Policy::new(2, 9));
        let windowed = desired(json!({
            "minShards": 2, "maxShards": 9,
            "behavior": { "scaleDown": { "stabilizationWindowSeconds": 60 } }
        }));
        assert_eq!(windowed.scale_down.policies, []);
        assert_eq!(windowed.scale_down.stabilization, Duration::from_mins(1));
    }

    #[test]
    fn every_setting_is_translated() {
        let policy = desired(json!({
            "minShards": 1, "maxShards": 4, "targetUtilizationPercent": 50, "strategy": "AwsOnDemand", "hotKey": "Report",
            "behavior": { "scaleUp": {
                "stabilizationWindowSeconds": 30, "selectPolicy": "Min",
                "policies": [{ "type": "Percent", "value": 100, "periodSeconds": 60 }]
            }, "scaleDown": { "selectPolicy": "Disabled" } }
        }));
        assert_eq!(policy.strategy, Strategy::AwsOnDemand);
        assert_eq!(policy.hot_key, autoscale::HotKeyPolicy::Report);
        assert!((policy.target - 0.5).abs() < f64::EPSILON);
        assert_eq!(policy.scale_up.select, autoscale::SelectPolicy::Min);
        assert_eq!(policy.scale_up.policies[0].unit, RateUnit::Percent);
        assert_eq!(policy.scale_down.select, autoscale::SelectPolicy::Disabled);
    }
}
