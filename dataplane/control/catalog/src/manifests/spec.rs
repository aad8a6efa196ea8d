//! Converts between the settings of a stream in the catalog and in a `DataStream`, for single servers and for clusters. Pure.

use std::collections::BTreeSet;

use anabranch_crds::data_stream::{
    self, CapacityMode, DeletionPolicy, Encryption, Replication, WhenFull,
};
use anabranch_crds::{DataStreamSpec, DesiredStream};
use anabranch_domain::catalog::{RecordDistribution, ShardLevelMetric, Stream, StreamMode};
use serde_json::Value;

use super::settings::{StreamSettings, duration, size};

/// The spec with the settings of `stream`. It names every field, so that a new one does not compile until it has a source.
pub fn of_stream(stream: &Stream) -> DataStreamSpec {
    let settings = StreamSettings::stored(stream);
    let metrics = stream.shard_level_metrics.iter();
    DataStreamSpec {
        mode: match stream.mode {
            StreamMode::Provisioned => CapacityMode::Provisioned,
            StreamMode::OnDemand => CapacityMode::OnDemand,
        },
        retention: Some(format!("{}h", stream.retention_hours)),
        max_record_size: format!("{}Ki", stream.max_record_size_kib),
        format: settings.format,
        warm_throughput_mibps: stream.warm_throughput_mibps,
        record_distribution: match stream.record_distribution {
            RecordDistribution::UserPartitionKey => {
                data_stream::RecordDistribution::UserPartitionKey
            }
            RecordDistribution::Auto => data_stream::RecordDistribution::Auto,
        },
        shard_level_metrics: metrics
            .filter_map(|metric| serde_json::from_value(metric.as_ref().into()).ok())
            .collect(),
        encryption: stream.encryption.as_ref().map(|key| Encryption {
            key_id: key.as_str().to_owned(),
        }),
        tags: stream.tags.clone(),
        resource_policy: policy_json(stream.resource_policy.as_deref()),
        max_size: settings.size_limit.map(|limit| size(limit.bytes)),
        when_full: (settings.size_limit)
            .map(|limit| limit.when_full)
            .filter(|it| *it != WhenFull::default()),
        local_retention: settings.local_retention_secs.map(duration),
        shard_limits: settings.shard_limits,
        durability: settings.durability,
        autoscaling: settings.autoscaling,
        // The caller knows whether its object states these two.
        stream_name: None,
        shards: None,
        // These are the `PLACEMENT_FIELDS`, which the catalog does not have.
        replication: Replication::default(),
        pool: None,
        pod_template: None,
        deletion_policy: DeletionPolicy::default(),
    }
}

/// A spec has a resource policy as an object, and the catalog has it as text.
pub fn policy_json(policy: Option<&str>) -> Option<Value> {
    serde_json::from_str(policy?).ok()
}

pub const fn mode(desired: &DesiredStream) -> StreamMode {
    match desired.mode {
        CapacityMode::Provisioned => StreamMode::Provisioned,
        CapacityMode::OnDemand => StreamMode::OnDemand,
    }
}

pub const fn distribution(desired: &DesiredStream) -> RecordDistribution {
    match desired.record_distribution {
        data_stream::RecordDistribution::UserPartitionKey => RecordDistribution::UserPartitionKey,
        data_stream::RecordDistribution::Auto => RecordDistribution::Auto,
    }
}

pub fn metrics(desired: &DesiredStream) -> BTreeSet<ShardLevelMetric> {
    let metrics = desired.shard_level_metrics.iter();
    metrics.filter_map(|it| it.as_ref().parse().ok()).collect()
}
