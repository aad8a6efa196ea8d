//! The settings of a stream that flags change. All except autoscaling use operations of the Kinesis API.

use std::cmp::Ordering;
use std::time::Duration;

use anabranch_catalog::manifests::api::{ApplyManifestsInput, Kind};
use anabranch_client::command::{Failure, OutputArgs, parse_duration};
use anabranch_client::{CallError, Kinesis};
use anabranch_wire::Action;
use anabranch_wire::shapes::{
    IncreaseStreamRetentionPeriodInput, StreamDescriptionSummary, StreamModeDetails,
    UpdateMaxRecordSizeInput, UpdateStreamModeInput,
};
use clap::{Args, value_parser};
use serde_json::{Value, json};

use crate::objects;

pub(super) const ON_DEMAND: &str = "ON_DEMAND";
pub(super) const PROVISIONED: &str = "PROVISIONED";

/// Parses a retention period into hours.
pub(super) fn parse_retention(text: &str) -> Result<i32, String> {
    let period = parse_duration(text).map_err(|error| error.to_string())?;
    let hours = period.as_secs() / 3_600;
    i32::try_from(hours)
        .ok()
        .filter(|count| (24..=8_760).contains(count) && Duration::from_hours(hours) == period)
        .ok_or_else(|| {
            "use whole hours from 24h to 365d, such as 48h or 7d. A manifest may set less"
                .to_owned()
        })
}

#[derive(Debug, Args)]
pub(super) struct AutoscalingArgs {
    /// Autoscaling: the least number of open shards. Not for AWS [default: 1, or the current setting]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(i32).range(1..=10_000))]
    pub min_shards: Option<i32>,
    /// Autoscaling: split and merge shards with the load, up to this number. Not for AWS
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(i32).range(1..=10_000))]
    pub max_shards: Option<i32>,
}

impl AutoscalingArgs {
    pub(super) const fn is_set(&self) -> bool {
        self.min_shards.is_some() || self.max_shards.is_some()
    }

    /// The field `autoscaling` of a manifest with these bounds. The other settings in `current` stay.
    pub(super) fn merged_into(&self, current: &Value) -> Result<Value, Failure> {
        let bound =
            |flag: Option<i32>, field: &str| flag.map(i64::from).or(current[field].as_i64());
        let min = bound(self.min_shards, "minShards").unwrap_or(1);
        let max = bound(self.max_shards, "maxShards")
            .ok_or_else(|| Failure::usage("to turn autoscaling on, add --max-shards"))?;
        if min > max {
            return Err(Failure::usage(format!(
                "the minimum of {min} shards is above the maximum of {max}: change --min-shards or --max-shards"
            )));
        }
        let mut merged = current.as_object().cloned().unwrap_or_default();
        merged.insert("minShards".to_owned(), json!(min));
        merged.insert("maxShards".to_owned(), json!(max));
        Ok(Value::Object(merged))
    }
}

/// Sets the bounds of the autoscaler. Without any bound, removes its settings.
pub(super) async fn set_autoscaling(
    kinesis: &Kinesis,
    name: &str,
    bounds: &AutoscalingArgs,
    output: &OutputArgs,
) -> Result<(), Failure> {
    let mut manifest = objects::manifest_of(kinesis, Kind::DataStream, name).await?;
    let mut spec = manifest["spec"].as_object().cloned().unwrap_or_default();
    // Without this field the stream keeps its shards, also if the autoscaler has changed them meanwhile.
    spec.remove("shards");
    let current = spec.remove("autoscaling").unwrap_or_default();
    let effect = if bounds.is_set() {
        let merged = bounds.merged_into(&current)?;
        let range = format!("{} to {}", merged["minShards"], merged["maxShards"]);
        spec.insert("autoscaling".to_owned(), merged);
        format!("autoscaling of {name}: {range} shards")
    } else {
        format!("{name} has no autoscaling settings")
    };
    if let Some(fields) = manifest.as_object_mut() {
        fields.insert("spec".to_owned(), Value::Object(spec));
    }
    let input = ApplyManifestsInput {
        manifests: vec![manifest],
        ..ApplyManifestsInput::default()
    };
    objects::apply(kinesis, &input).await?;
    output.print_status(&effect);
    Ok(())
}

pub(super) async fn set_retention(
    kinesis: &Kinesis,
    stream: &StreamDescriptionSummary,
    hours: i32,
) -> Result<(), CallError> {
    let action = match hours.cmp(&stream.retention_period_hours) {
        Ordering::Equal => return Ok(()),
        Ordering::Greater => Action::IncreaseStreamRetentionPeriod,
        Ordering::Less => Action::DecreaseStreamRetentionPeriod,
    };
    // Both operations have the same members.
    let input = IncreaseStreamRetentionPeriodInput {
        stream_name: Some(stream.stream_name.clone()),
        retention_period_hours: hours,
        ..IncreaseStreamRetentionPeriodInput::default()
    };
    kinesis.call_without_output(action, &input).await
}

pub(super) async fn set_mode(
    kinesis: &Kinesis,
    stream: &StreamDescriptionSummary,
    mode: &str,
) -> Result<(), CallError> {
    let current = stream.stream_mode_details.as_ref();
    if current.is_some_and(|details| details.stream_mode == mode) {
        return Ok(());
    }
    let input = UpdateStreamModeInput {
        stream_arn: stream.stream_arn.clone(),
        stream_mode_details: StreamModeDetails {
            stream_mode: mode.to_owned(),
        },
        ..UpdateStreamModeInput::default()
    };
    kinesis
        .call_without_output(Action::UpdateStreamMode, &input)
        .await
}

pub(super) async fn set_max_record_size(
    kinesis: &Kinesis,
    stream: &StreamDescriptionSummary,
    kib: i32,
) -> Result<(), CallError> {
    let input = UpdateMaxRecordSizeInput {
        stream_arn: Some(stream.stream_arn.clone()),
        max_record_size_in_kib: kib,
        ..UpdateMaxRecordSizeInput::default()
    };
    kinesis
        .call_without_output(Action::UpdateMaxRecordSize, &input)
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_is_whole_hours_within_the_limits() {
        assert_eq!(parse_retention("7d"), Ok(168));
        assert_eq!(parse_retention("24h"), Ok(24));
        for wrong in ["23h", "366d", "1470m", "48", "long"] {
            assert!(parse_retention(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_bound_keeps_the_other_settings_of_the_autoscaler() {
        let bounds = AutoscalingArgs {
            min_shards: Some(2),
            max_shards: None,
        };
        let merged = bounds.merged_into(&json!({ "minShards": 1, "maxShards": 8, "dryRun": true }));
        let expected = json!({ "minShards": 2, "maxShards": 8, "dryRun": true });
        assert_eq!(merged.ok(), Some(expected));
        assert!(bounds.merged_into(&Value::Null).is_err());
        assert!(bounds.merged_into(&json!({ "maxShards": 1 })).is_err());
    }
}
