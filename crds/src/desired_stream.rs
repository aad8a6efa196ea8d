//! The validated spec of a `DataStream`.
//!
//! Enforces the validation rules of the CRD, for manifests that no API server has validated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::data_stream::{
    Autoscaling, AutoscalingBehavior, CapacityMode, DataStream, DataStreamSpec, DeletionPolicy,
    Durability, Encryption, RecordDistribution, RecordFormat, ScalingPolicy, ShardLevelMetric,
    ShardLimits, SizeLimit, WhenFull,
};
use crate::schedule::{InvalidWindow, Schedule};
pub use crate::validation::InvalidSpec;
use crate::validation::{check_tags, invalid, is_api_name};
use crate::{labels, quantity, refusal};

/// The desired state of a stream.
#[derive(Debug, Clone, PartialEq)]
pub struct DesiredStream {
    /// Name in the Kinesis API.
    pub stream_name: String,
    /// Capacity mode.
    pub mode: CapacityMode,
    /// Number of open shards. `None`: the default for a new stream, no change for an existing one.
    pub shards: Option<u32>,
    /// How long records are kept, 24 to 8760.
    pub retention_hours: u32,
    /// Whether the manifest has `retention`. The default never shortens the retention of an existing stream.
    pub states_retention: bool,
    /// `None`: the stream may have any size.
    pub size_limit: Option<SizeLimit>,
    /// How long records that are in the bucket stay on the volumes. `None`: the setting of the installation.
    pub local_retention: Option<Duration>,
    /// Maximum size of a record, 1024 to 10240.
    pub max_record_size_kib: u32,
    /// `None`: the records are read as JSON.
    pub format: Option<RecordFormat>,
    /// Write throughput in MiB/s that the stream always has capacity for. Only with mode `OnDemand`.
    pub warm_throughput_mibps: Option<u32>,
    /// How records are assigned to shards.
    pub record_distribution: RecordDistribution,
    /// Shard-level metrics of enhanced monitoring.
    pub shard_level_metrics: BTreeSet<ShardLevelMetric>,
    /// Throughput limits of each shard.
    pub shard_limits: ShardLimits,
    /// Number of replicas of each shard.
    pub replication_factor: u32,
    /// When a put is acknowledged.
    pub durability: Durability,
    /// Settings of the autoscaler.
    pub autoscaling: Option<Autoscaling>,
    /// Whether the annotation [`labels::AUTOSCALING_PAUSED`] pauses the autoscaler.
    pub is_autoscaling_paused: bool,
    /// Name of the key that encrypts stored records.
    pub encryption_key: Option<String>,
    /// Whether the manifest has `encryption`. A parsed spec does not show `encryption: null`, so the reader of the document adds that.
    pub states_encryption: bool,
    /// Tags.
    pub tags: BTreeMap<String, String>,
    /// Resource policy as JSON.
    pub resource_policy: Option<String>,
    /// What happens to the records when the object is deleted.
    pub deletion_policy: DeletionPolicy,
}

/// Number of shards of a new stream without `spec.shards`. AWS creates on-demand streams with four.
const fn default_shards(mode: CapacityMode) -> u32 {
    match mode {
        CapacityMode::Provisioned => 1,
        CapacityMode::OnDemand => 4,
    }
}

impl DesiredStream {
    /// Validates the spec of `object`.
    pub fn of(object: &DataStream) -> Result<Self, InvalidSpec> {
        // Without `..`, so that a new field does not compile until it is validated here.
        let DataStreamSpec {
            stream_name: _,
            mode,
            shards,
            retention,
            max_size,
            when_full,
            local_retention,
            max_record_size,
            format,
            shard_limits,
            warm_throughput_mibps,
            record_distribution,
            shard_level_metrics,
            replication,
            durability,
            autoscaling,
            pool,
            pod_template,
            encryption,
            tags,
            resource_policy,
            deletion_policy,
        } = object.spec.clone();
        check_shards(object)?;
        if ![1, 3, 5].contains(&replication.factor) {
            return Err(invalid(
                "spec.replication.factor",
                refusal::REPLICATION_FACTOR,
            ));
        }
        if pool.is_some() && pod_template.is_some() {
            return Err(invalid("spec.podTemplate", refusal::POOL_OR_POD_TEMPLATE));
        }
        let size_limit = object.spec.size_limit();
        if max_size.is_some() && size_limit.is_none() {
            return Err(invalid("spec.maxSize", refusal::MAX_SIZE));
        }
        if max_size.is_none() && when_full == Some(WhenFull::DropOldest) {
            return Err(invalid("spec.whenFull", refusal::WHEN_FULL));
        }
        check_pool(pool.as_deref())?;
        check_is_on_demand_where_needed(object)?;
        check_tags(&tags)?;
        format.iter().try_for_each(RecordFormat::check)?;
        Ok(Self {
            stream_name: stream_name(object)?,
            mode,
            shards,
            retention_hours: retention_hours(retention.as_deref())?,
            states_retention: retention.is_some(),
            size_limit,
            local_retention: local_retention.map(|it| local_duration(&it)).transpose()?,
            max_record_size_kib: max_record_size_kib(&max_record_size)?,
            format,
            warm_throughput_mibps,
            record_distribution,
            shard_level_metrics,
            shard_limits,
            replication_factor: replication.factor,
            durability,
            autoscaling,
            is_autoscaling_paused: object.is_autoscaling_paused(),
            states_encryption: encryption.is_some(),
            encryption_key: encryption.map(encryption_key).transpose()?,
            tags,
            resource_policy: resource_policy.as_ref().map(policy_text).transpose()?,
            deletion_policy,
        })
    }

    /// Validates the schedule. [`Self::of`] does not, because a stream in a cluster must keep working with an invalid window.
    pub fn check_schedule(&self) -> Result<(), InvalidWindow> {
        let schedule = self.autoscaling.as_ref().map(Schedule::of);
        let first_invalid = schedule.and_then(|schedule| schedule.invalid().first().cloned());
        first_invalid.map_or(Ok(()), Err)
    }

    /// Number of shards to create the stream with.
    pub fn shards_at_creation(&self) -> u32 {
        let least = self
            .autoscaling
            .as_ref()
            .map_or(1, |autoscaling| autoscaling.min_shards);
        self.shards
            .unwrap_or_else(|| default_shards(self.mode).max(least))
    }
}

impl DataStream {
    /// Whether the annotation [`labels::AUTOSCALING_PAUSED`] pauses the autoscaler.
    pub fn is_autoscaling_paused(&self) -> bool {
        let annotations = self.metadata.annotations.as_ref();
        let paused = annotations.and_then(|it| it.get(labels::AUTOSCALING_PAUSED));
        paused.is_some_and(|value| value == "true")
    }
}

fn stream_name(object: &DataStream) -> Result<String, InvalidSpec> {
    let (path, name) = match (&object.spec.stream_name, &object.metadata.name) {
        (Some(name), _) => ("spec.streamName", name),
        (None, Some(name)) => ("metadata.name", name),
        (None, None) => return Err(invalid("metadata.name", "the object needs a name")),
    };
    if !is_api_name(name) {
        return Err(invalid(path, refusal::STREAM_NAME));
    }
    Ok(name.clone())
}

fn check_shards(object: &DataStream) -> Result<(), InvalidSpec> {
    const ALLOWED: std::ops::RangeInclusive<u32> = 1..=10_000;
    let shards = object.spec.shards;
    if shards.is_some_and(|shards| !ALLOWED.contains(&shards)) {
        return Err(invalid("spec.shards", refusal::SHARDS));
    }
    let Some(autoscaling) = &object.spec.autoscaling else {
        return Ok(());
    };
    let least = autoscaling.min_shards;
    let most = autoscaling.max_shards;
    if !ALLOWED.contains(&least) {
        return Err(invalid("spec.autoscaling.minShards", refusal::SHARDS));
    }
    if !ALLOWED.contains(&most) {
        return Err(invalid("spec.autoscaling.maxShards", refusal::SHARDS));
    }
    if least > most {
        return Err(invalid(
            "spec.autoscaling.minShards",
            refusal::AUTOSCALING_BOUNDS,
        ));
    }
    if !(10..=95).contains(&autoscaling.target_utilization_percent) {
        return Err(invalid(
            "spec.autoscaling.targetUtilizationPercent",
            refusal::TARGET_UTILIZATION,
        ));
    }
    check_behavior(&autoscaling.behavior)?;
    if shards.is_some_and(|shards| !(least..=most).contains(&shards)) {
        return Err(invalid("spec.shards", refusal::SHARDS_OUTSIDE_AUTOSCALING));
    }
    Ok(())
}

fn check_behavior(behavior: &AutoscalingBehavior) -> Result<(), InvalidSpec> {
    let path = "spec.autoscaling.behavior";
    let rules = [&behavior.scale_up, &behavior.scale_down];
    for rules in rules.into_iter().flatten() {
        if rules.stabilization_window_seconds.unwrap_or(0) > 14_400 {
            return Err(invalid(path, refusal::STABILIZATION_WINDOW));
        }
        let is_wrong = |policy: &ScalingPolicy| {
            policy.value == 0 || !(1..=1_800).contains(&policy.period_seconds)
        };
        if rules.policies.iter().any(is_wrong) {
            return Err(invalid(path, refusal::SCALING_POLICY));
        }
    }
    Ok(())
}

/// `anabranch standalone` has no pools, but validates the name, so that a cluster accepts the same manifest.
fn check_pool(pool: Option<&str>) -> Result<(), InvalidSpec> {
    let is_inner =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b".-".contains(&byte);
    let is_outer = |name: &str| !name.starts_with(['.', '-']) && !name.ends_with(['.', '-']);
    let is_name = |name: &str| {
        (1..=253).contains(&name.len()) && name.bytes().all(is_inner) && is_outer(name)
    };
    if pool.is_none_or(is_name) {
        Ok(())
    } else {
        Err(invalid("spec.pool", refusal::POOL))
    }
}

fn check_is_on_demand_where_needed(object: &DataStream) -> Result<(), InvalidSpec> {
    let spec = &object.spec;
    if spec.mode == CapacityMode::OnDemand {
        return Ok(());
    }
    if spec.warm_throughput_mibps.is_some() {
        return Err(invalid("spec.warmThroughputMiBps", refusal::ON_DEMAND_ONLY));
    }
    if spec.record_distribution == RecordDistribution::Auto {
        return Err(invalid("spec.recordDistribution", refusal::ON_DEMAND_ONLY));
    }
    Ok(())
}

fn retention_hours(text: Option<&str>) -> Result<u32, InvalidSpec> {
    quantity::duration(text.unwrap_or(DataStreamSpec::DEFAULT_RETENTION))
        .filter(|duration| duration.as_millis().is_multiple_of(3_600_000))
        .and_then(|duration| u32::try_from(duration.as_secs() / 3600).ok())
        .filter(|hours| (1..=8760).contains(hours))
        .ok_or(invalid("spec.retention", refusal::RETENTION))
}

fn local_duration(text: &str) -> Result<Duration, InvalidSpec> {
    let range = Duration::from_mins(1)..=Duration::from_hours(99_999 * 24);
    quantity::duration(text)
        .filter(|duration| range.contains(duration))
        .ok_or(invalid("spec.localRetention", refusal::LOCAL_RETENTION))
}

fn max_record_size_kib(text: &str) -> Result<u32, InvalidSpec> {
    quantity::parse(text)
        .filter(|bytes| bytes % 1024 == 0)
        .and_then(|bytes| u32::try_from(bytes / 1024).ok())
        .filter(|kib| (1024..=10_240).contains(kib))
        .ok_or(invalid("spec.maxRecordSize", refusal::MAX_RECORD_SIZE))
}

fn encryption_key(encryption: Encryption) -> Result<String, InvalidSpec> {
    if encryption.key_id.is_empty() || encryption.key_id.len() > 2048 {
        return Err(invalid("spec.encryption.keyId", refusal::ENCRYPTION_KEY));
    }
    Ok(encryption.key_id)
}

fn policy_text(policy: &serde_json::Value) -> Result<String, InvalidSpec> {
    if policy.get("Statement").is_none() {
        return Err(invalid("spec.resourcePolicy", refusal::RESOURCE_POLICY));
    }
    Ok(policy.to_string())
}

#[cfg(test)]
#[path = "desired_stream_test.rs"]
mod tests;
