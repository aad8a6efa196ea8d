//! Compares a manifest with an existing stream and returns the missing changes. Pure.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_crds::DesiredStream;
use anabranch_crds::data_stream::{CapacityMode, RecordDistribution as RequestedDistribution};
use anabranch_domain::catalog::{
    AddTags, Change, DecreaseRetention, DeleteResourcePolicy, DisableEnhancedMonitoring,
    EnableEnhancedMonitoring, IncreaseRetention, PutResourcePolicy, RecordDistribution, RemoveTags,
    Resource, ScaleStream, ShardLevelMetric, StartStreamEncryption, StopStreamEncryption, Stream,
    StreamMode, Tags, UpdateMaxRecordSize, UpdateStreamMode, UpdateStreamRecordDistribution,
};
use anabranch_domain::{KeyId, StreamName};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PlanError {
    #[error("{0:?} is not a valid stream name")]
    StreamName(String),
    #[error("{0:?} is not a valid key ID")]
    KeyId(String),
}

pub(crate) fn stream_name(desired: &DesiredStream) -> Result<StreamName, PlanError> {
    desired
        .stream_name
        .parse()
        .map_err(|_| PlanError::StreamName(desired.stream_name.clone()))
}

pub(crate) const fn mode(desired: &DesiredStream) -> StreamMode {
    match desired.mode {
        CapacityMode::Provisioned => StreamMode::Provisioned,
        CapacityMode::OnDemand => StreamMode::OnDemand,
    }
}

/// The changes that an existing stream needs. The shard count comes last, because a stream accepts no other change
/// during a reshard.
pub(crate) fn changes(desired: &DesiredStream, stream: &Stream) -> Result<Vec<Change>, PlanError> {
    let settings = [
        mode_change(desired, stream),
        retention_change(desired, stream),
        record_size_change(desired, stream),
    ];
    let mut changes: Vec<Change> = settings.into_iter().flatten().collect();
    changes.extend(distribution_change(desired, stream));
    changes.extend(monitoring_changes(desired, stream));
    let resource = Resource::Stream(stream.name.clone());
    changes.extend(tag_changes(&resource, &desired.tags, &stream.tags));
    changes.extend(encryption_change(desired, stream)?);
    let current = stream.resource_policy.as_deref();
    changes.extend(policy_change(
        resource,
        desired.resource_policy.clone(),
        current,
    ));
    changes.extend(shard_change(desired, stream));
    Ok(changes)
}

fn mode_change(desired: &DesiredStream, stream: &Stream) -> Option<Change> {
    let mode = mode(desired);
    let change = || UpdateStreamMode {
        stream: stream.name.clone(),
        mode,
        warm_throughput_mibps: None,
    };
    (mode != stream.mode).then(|| change().into())
}

fn retention_change(desired: &DesiredStream, stream: &Stream) -> Option<Change> {
    let name = stream.name.clone();
    let hours = desired.retention_hours;
    match hours.cmp(&stream.retention_hours) {
        std::cmp::Ordering::Less => Some(
            DecreaseRetention {
                stream: name,
                hours,
            }
            .into(),
        ),
        std::cmp::Ordering::Equal => None,
        std::cmp::Ordering::Greater => Some(
            IncreaseRetention {
                stream: name,
                hours,
            }
            .into(),
        ),
    }
}

fn record_size_change(desired: &DesiredStream, stream: &Stream) -> Option<Change> {
    let kib = desired.max_record_size_kib;
    let change = || UpdateMaxRecordSize {
        stream: stream.name.clone(),
        kib,
    };
    (kib != stream.max_record_size_kib).then(|| change().into())
}

/// Only on-demand streams support `Auto`. The manifest parser refuses it for other streams.
fn distribution_change(desired: &DesiredStream, stream: &Stream) -> Option<Change> {
    let distribution = match desired.record_distribution {
        RequestedDistribution::UserPartitionKey => RecordDistribution::UserPartitionKey,
        RequestedDistribution::Auto => RecordDistribution::Auto,
    };
    let change = || UpdateStreamRecordDistribution {
        stream: stream.name.clone(),
        distribution,
    };
    let differs = distribution != stream.record_distribution;
    (differs && desired.mode == CapacityMode::OnDemand).then(|| change().into())
}

/// A manifest lists all shard-level metrics. Others are disabled.
fn monitoring_changes(desired: &DesiredStream, stream: &Stream) -> Vec<Change> {
    let requested: BTreeSet<ShardLevelMetric> = desired
        .shard_level_metrics
        .iter()
        .filter_map(|metric| metric.as_str().parse().ok())
        .collect();
    let enabled = &stream.shard_level_metrics;
    let added: BTreeSet<_> = requested.difference(enabled).copied().collect();
    let removed: BTreeSet<_> = enabled.difference(&requested).copied().collect();
    let mut changes = Vec::new();
    if !added.is_empty() {
        let enable = EnableEnhancedMonitoring {
            stream: stream.name.clone(),
            metrics: added,
        };
        changes.push(enable.into());
    }
    if !removed.is_empty() {
        let disable = DisableEnhancedMonitoring {
            stream: stream.name.clone(),
            metrics: removed,
        };
        changes.push(disable.into());
    }
    changes
}

/// A manifest lists all tags. Others are removed.
pub(super) fn tag_changes(resource: &Resource, requested: &Tags, current: &Tags) -> Vec<Change> {
    let differs = |(key, value): &(&String, &String)| current.get(*key) != Some(*value);
    let added: BTreeMap<String, String> = requested
        .iter()
        .filter(differs)
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect();
    let removed: Vec<String> = current
        .keys()
        .filter(|key| !requested.contains_key(*key))
        .cloned()
        .collect();
    let mut changes = Vec::new();
    // Removing comes first, so that a stream at the tag limit can get new tags.
    if !removed.is_empty() {
        changes.push(
            RemoveTags {
                resource: resource.clone(),
                keys: removed,
            }
            .into(),
        );
    }
    if !added.is_empty() {
        changes.push(
            AddTags {
                resource: resource.clone(),
                tags: added,
            }
            .into(),
        );
    }
    changes
}

fn encryption_change(
    desired: &DesiredStream,
    stream: &Stream,
) -> Result<Option<Change>, PlanError> {
    let Some(requested) = &desired.encryption_key else {
        let stop = || StopStreamEncryption {
            stream: stream.name.clone(),
        };
        return Ok(stream.encryption.as_ref().map(|_| stop().into()));
    };
    let key: KeyId = requested
        .parse()
        .map_err(|_| PlanError::KeyId(requested.clone()))?;
    if stream.encryption.as_ref() == Some(&key) {
        return Ok(None);
    }
    Ok(Some(
        StartStreamEncryption {
            stream: stream.name.clone(),
            key,
        }
        .into(),
    ))
}

pub(super) fn policy_change(
    resource: Resource,
    requested: Option<String>,
    current: Option<&str>,
) -> Option<Change> {
    (requested.as_deref() != current).then(|| match requested {
        None => DeleteResourcePolicy { resource }.into(),
        Some(policy) => PutResourcePolicy { resource, policy }.into(),
    })
}

/// A stream keeps its shard count if the manifest sets none. With autoscaling or on demand, the manifest's number applies
/// only to the creation of the stream. Later only the minimum and the maximum apply, unless the autoscaler must not act.
fn shard_change(desired: &DesiredStream, stream: &Stream) -> Option<Change> {
    let open = stream.open_shard_count();
    let requested = match &desired.autoscaling {
        Some(bounds) if bounds.dry_run || desired.is_autoscaling_paused => None,
        Some(bounds) => Some(open.clamp(bounds.min_shards, bounds.max_shards)),
        None if desired.mode == CapacityMode::OnDemand => None,
        None => desired.shards,
    };
    let target = requested.filter(|shards| *shards != open)?;
    let reason = format!("SpecChanged: {target} shards in the manifest");
    Some(
        ScaleStream {
            stream: stream.name.clone(),
            target,
            reason,
        }
        .into(),
    )
}
