//! Derives the settings of a mirror's target from its source, and finds those in which an existing target does not fit. Pure.

use anabranch_pipe_api::pipe_state::TargetDifference;
use anabranch_wire::shapes::StreamDescriptionSummary;
use serde_json::{Value, json};

/// The largest record of a server that tells no size.
const DEFAULT_RECORD_KIB: i32 = 1_024;
/// The key ID for a source that is encrypted, and names no key.
const DEFAULT_KEY: &str = "alias/aws/kinesis";

/// The settings of a stream, within the limits of a `DataStream`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    shards: i32,
    is_on_demand: bool,
    ignores_keys: bool,
    retention_hours: i32,
    record_kib: i32,
    warm_mibps: Option<i32>,
    encryption_key: Option<String>,
}

impl Settings {
    pub(crate) fn of(summary: &StreamDescriptionSummary) -> Self {
        let mode = summary.stream_mode_details.as_ref();
        let is_on_demand = mode.is_some_and(|mode| mode.stream_mode == "ON_DEMAND");
        let distribution = summary.record_distribution_strategy.as_deref();
        let record_kib = summary.max_record_size_in_kib.unwrap_or(DEFAULT_RECORD_KIB);
        let warm_mibps = summary
            .warm_throughput
            .as_ref()
            .and_then(|it| it.target_mibps);
        let is_encrypted = summary.encryption_type.as_deref() == Some("KMS");
        let key = summary.key_id.as_deref().unwrap_or(DEFAULT_KEY);
        Self {
            shards: summary.open_shard_count.clamp(1, 10_000),
            is_on_demand,
            ignores_keys: is_on_demand && distribution == Some("AUTO"),
            retention_hours: match summary.retention_period_hours {
                ..1 => 24,
                hours => hours.min(8_760),
            },
            record_kib: record_kib.clamp(DEFAULT_RECORD_KIB, 10_240),
            warm_mibps: warm_mibps.filter(|mibps| is_on_demand && *mibps > 0),
            encryption_key: is_encrypted.then(|| key.to_owned()),
        }
    }

    /// The `spec` of a `DataStream` with these settings.
    pub(crate) fn spec(&self) -> Value {
        let mut spec = json!({
            "mode": self.mode(),
            "shards": self.shards,
            "retention": self.retention(),
            "maxRecordSize": self.record_size(),
            "recordDistribution": self.distribution(),
        });
        if let Some(mibps) = self.warm_mibps {
            spec["warmThroughputMiBps"] = json!(mibps);
        }
        if let Some(key) = &self.encryption_key {
            spec["encryption"] = json!({ "keyId": key });
        }
        spec
    }

    fn mode(&self) -> String {
        let mode = if self.is_on_demand {
            "OnDemand"
        } else {
            "Provisioned"
        };
        mode.to_owned()
    }

    fn distribution(&self) -> String {
        let distribution = if self.ignores_keys {
            "Auto"
        } else {
            "UserPartitionKey"
        };
        distribution.to_owned()
    }

    fn retention(&self) -> String {
        format!("{}h", self.retention_hours)
    }

    fn record_size(&self) -> String {
        if self.record_kib % 1_024 == 0 {
            return format!("{}Mi", self.record_kib / 1_024);
        }
        format!("{}Ki", self.record_kib)
    }

    fn encryption(&self) -> String {
        self.encryption_key.as_deref().unwrap_or("none").to_owned()
    }
}

/// A way in which a target can fall short of its source.
struct Rule {
    field: &'static str,
    value: fn(&Settings) -> String,
    /// The arguments are the source and the target.
    applies: fn(&Settings, &Settings) -> bool,
    is_severe: bool,
    consequence: &'static str,
}

const RULES: [Rule; 7] = [
    Rule {
        field: "maxRecordSize",
        value: Settings::record_size,
        applies: |source, target| target.record_kib < source.record_kib,
        is_severe: true,
        consequence: "the target rejects a larger record, which can block its shard",
    },
    Rule {
        field: "recordDistribution",
        value: Settings::distribution,
        applies: |source, target| target.ignores_keys && !source.ignores_keys,
        is_severe: true,
        consequence: "the copies of a partition key lose their order",
    },
    Rule {
        field: "recordDistribution",
        value: Settings::distribution,
        applies: |source, target| source.ignores_keys && !target.ignores_keys,
        is_severe: false,
        consequence: "the copies are spread less evenly, and producers here need a partition key",
    },
    Rule {
        field: "retention",
        value: Settings::retention,
        applies: |source, target| target.retention_hours < source.retention_hours,
        is_severe: false,
        consequence: "the copies are kept for a shorter time until the mirror has raised it",
    },
    Rule {
        field: "mode",
        value: Settings::mode,
        applies: |source, target| source.is_on_demand && !target.is_on_demand,
        is_severe: false,
        consequence: "the target grows with the traffic only if it has autoscaling",
    },
    Rule {
        field: "shards",
        value: |settings| settings.shards.to_string(),
        applies: |source, target| target.shards < source.shards && !target.is_on_demand,
        is_severe: false,
        consequence: "the mirror can fall behind",
    },
    Rule {
        field: "encryption",
        value: Settings::encryption,
        applies: |source, target| {
            source.encryption_key.is_some() && target.encryption_key.is_none()
        },
        is_severe: false,
        consequence: "the copies are stored unencrypted until the mirror has encrypted the target",
    },
];

/// The severe differences come first. A target that offers more than its source has none.
pub(crate) fn differences(
    source: &StreamDescriptionSummary,
    target: &StreamDescriptionSummary,
) -> Vec<TargetDifference> {
    let name = &target.stream_name;
    let source = Settings::of(source);
    let target = Settings::of(target);
    let broken = RULES.iter().filter(|rule| (rule.applies)(&source, &target));
    let describe = |rule: &Rule| {
        let there = (rule.value)(&source);
        let here = (rule.value)(&target);
        TargetDifference {
            field: rule.field.to_owned(),
            is_severe: rule.is_severe,
            message: format!(
                "{} is {here} in the target {name} and {there} at the source, so {}",
                rule.field, rule.consequence
            ),
            source: there,
            target: here,
        }
    };
    broken.map(describe).collect()
}

#[cfg(test)]
mod tests {
    use anabranch_wire::shapes::StreamModeDetails;

    use super::*;

    fn plain() -> StreamDescriptionSummary {
        StreamDescriptionSummary {
            open_shard_count: 2,
            retention_period_hours: 24,
            ..StreamDescriptionSummary::default()
        }
    }

    fn large() -> StreamDescriptionSummary {
        StreamDescriptionSummary {
            open_shard_count: 8,
            retention_period_hours: 168,
            max_record_size_in_kib: Some(1_500),
            stream_mode_details: Some(StreamModeDetails {
                stream_mode: "ON_DEMAND".to_owned(),
            }),
            record_distribution_strategy: Some("AUTO".to_owned()),
            encryption_type: Some("KMS".to_owned()),
            ..StreamDescriptionSummary::default()
        }
    }

    fn found(source: &StreamDescriptionSummary, target: &StreamDescriptionSummary) -> Vec<String> {
        let line = |it: TargetDifference| {
            format!("{} {} {} {}", it.field, it.source, it.target, it.is_severe)
        };
        differences(source, target).into_iter().map(line).collect()
    }

    #[test]
    fn a_smaller_target_differs_in_each_setting() {
        let expected = [
            "maxRecordSize 1500Ki 1Mi true",
            "recordDistribution Auto UserPartitionKey false",
            "retention 168h 24h false",
            "mode OnDemand Provisioned false",
            "shards 8 2 false",
            "encryption alias/aws/kinesis none false",
        ];
        assert_eq!(found(&large(), &plain()), expected);
    }

    #[test]
    fn a_larger_target_fits_unless_it_ignores_partition_keys() {
        assert_eq!(found(&large(), &large()), [""; 0]);
        let expected = ["recordDistribution UserPartitionKey Auto true"];
        assert_eq!(found(&plain(), &large()), expected);
    }
}
