//! Translates the `autoscaling` section of a manifest into the [`Policy`] of the domain. Pure.

use std::time::Duration;

use anabranch_crds::data_stream::{
    Autoscaling, AutoscalingStrategy, HotKeyPolicy, ScalingPolicyKind, ScalingRules, SelectPolicy,
};
use anabranch_domain::autoscale::{self, Policy, RatePolicy, RateUnit, Strategy, WriteLimits};
use anabranch_domain::catalog::{Stream, StreamMode};

use super::loads::{on_demand_policy, warm_shards};

/// The policy of `stream`. None for a provisioned stream without an `autoscaling` section: its owner sets the shard
/// count.
pub fn policy(
    desired: Option<&Autoscaling>,
    stream: &Stream,
    limits: &WriteLimits,
) -> Option<Policy> {
    match desired {
        Some(desired) => Some(Policy {
            warm_shards: warm_shards(stream, limits),
            ..from_spec(desired)
        }),
        None => (stream.mode == StreamMode::OnDemand).then(|| on_demand_policy(stream, limits)),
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
