//! Compares a manifest with an existing stream and returns the missing changes. Pure.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use anabranch_crds::DesiredStream;
use anabranch_crds::data_stream::CapacityMode;
use anabranch_domain::catalog::{
    AddTags, Change, CreateConfiguredStream, CreateStream, DecreaseRetention, DeleteResourcePolicy,
    DisableEnhancedMonitoring, EnableEnhancedMonitoring, IncreaseRetention, ManifestValues,
    PutResourcePolicy, RemoveTags, ReshardKind, Resource, ScaleStream, SetManifestSettings,
    SetManifestValues, StartStreamEncryption, StopStreamEncryption, Stream, StreamStatus, Tags,
    UpdateMaxRecordSize, UpdateStreamMode, UpdateStreamRecordDistribution,
    UpdateStreamWarmThroughput,
};
use anabranch_domain::{KeyId, ShardUid, StreamName, StreamUid};
use anabranch_process::Entropy;
use serde_json::Value;

use super::settings::StreamSettings;
use super::spec::{distribution, metrics, mode, policy_json};

/// A field of a manifest that the catalog cannot take.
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

/// The changes that a running installation needs for a manifest. `stream` is `None` if there is none yet.
pub(crate) fn stream_changes(
    desired: &DesiredStream,
    settings: &StreamSettings,
    stream: Option<&Stream>,
    entropy: &dyn Entropy,
) -> Result<Vec<Change>, PlanError> {
    let settings = settings.encode();
    let warm_mibps = desired.warm_throughput_mibps.filter(|it| *it > 0);
    let Some(stream) = stream else {
        let mut creation = creation(desired, entropy)?;
        creation.manifest_settings = settings;
        creation.stream.warm_throughput_mibps = warm_mibps;
        return Ok(vec![creation.into()]);
    };
    let mut changes = changes(desired, stream, settings)?;
    let current_mibps = stream.warm_throughput_mibps.filter(|it| *it > 0);
    if desired.mode == CapacityMode::OnDemand && warm_mibps != current_mibps {
        let update = UpdateStreamWarmThroughput {
            stream: stream.name.clone(),
            mibps: warm_mibps.unwrap_or(0),
        };
        let has_reshard = matches!(changes.last(), Some(Change::ScaleStream(_)));
        changes.insert(changes.len() - usize::from(has_reshard), update.into());
    }
    Ok(changes)
}

/// The change that creates the stream, without what [`stream_changes`] adds.
pub(crate) fn creation(
    desired: &DesiredStream,
    entropy: &dyn Entropy,
) -> Result<CreateConfiguredStream, PlanError> {
    let stream = CreateStream {
        name: stream_name(desired)?,
        uid: StreamUid::from_bits(entropy.random_u128()),
        mode: mode(desired),
        shard_uids: (0..desired.shards_at_creation())
            .map(|_| ShardUid::from_bits(entropy.random_u128()))
            .collect(),
        tags: desired.tags.clone(),
        max_record_size_kib: Some(desired.max_record_size_kib),
        warm_throughput_mibps: None,
        record_distribution: Some(distribution(desired)),
    };
    Ok(CreateConfiguredStream {
        stream,
        retention_hours: desired.retention_hours,
        shard_level_metrics: metrics(desired),
        encryption: encryption_key(desired)?,
        resource_policy: desired.resource_policy.clone(),
        manifest_settings: None,
        manifest_values: manifest_values(desired),
    })
}

/// The changes that an existing stream needs, if it is to store `manifest_settings`. The shard count comes last, because a
/// stream accepts no other change during a reshard.
pub(crate) fn changes(
    desired: &DesiredStream,
    stream: &Stream,
    manifest_settings: Option<Value>,
) -> Result<Vec<Change>, PlanError> {
    // Without `..`, so that a new field does not compile until it has a change here and a value in `creation`.
    let DesiredStream {
        max_record_size_kib,
        tags,
        resource_policy,
        // The functions below read these from `desired`.
        mode: _,
        shards: _,
        retention_hours: _,
        states_retention: _,
        record_distribution: _,
        shard_level_metrics: _,
        encryption_key: _,
        // The callers handle these.
        stream_name: _,
        warm_throughput_mibps: _,
        states_encryption: _,
        // These are in `manifest_settings`.
        autoscaling: _,
        is_autoscaling_paused: _,
        shard_limits: _,
        durability: _,
        local_retention: _,
        size_limit: _,
        format: _,
        deletion_policy: _,
        // Only the operator reads this.
        replication_factor: _,
    } = desired;
    let mut changes = Vec::new();
    changes.extend(mode_change(desired, stream));
    changes.extend(retention_change(desired, stream));
    changes.extend(record_size_change(*max_record_size_kib, stream));
    changes.extend(distribution_change(desired, stream));
    changes.extend(monitoring_changes(desired, stream));
    let resource = Resource::Stream(stream.name.clone());
    changes.extend(tag_changes(&resource, tags, &stream.tags));
    changes.extend(encryption_change(desired, stream)?);
    let current = stream.resource_policy.as_deref();
    changes.extend(policy_change(resource, resource_policy.clone(), current));
    changes.extend(settings_change(manifest_settings, stream));
    changes.extend(shard_change(desired, stream));
    Ok(changes)
}

fn manifest_values(desired: &DesiredStream) -> ManifestValues {
    let has_fixed_shards =
        desired.autoscaling.is_none() && desired.mode == CapacityMode::Provisioned;
    ManifestValues {
        shards: desired.shards.filter(|_| has_fixed_shards),
        retention_hours: desired.states_retention.then_some(desired.retention_hours),
    }
}

/// Records the manifest as applied. Commit it after all [`changes`], or a repetition would skip those that have failed.
pub(super) fn completion(desired: &DesiredStream, stream: &Stream) -> Option<Change> {
    let values = manifest_values(desired);
    let change = || SetManifestValues {
        stream: stream.name.clone(),
        values,
    };
    (values != stream.manifest_values).then(|| change().into())
}

/// Whether the stream was resharded since a manifest with the same `shards` was applied.
pub(super) fn keeps_other_shards(desired: &DesiredStream, stream: &Stream) -> bool {
    let stated = manifest_values(desired).shards;
    stated == stream.manifest_values.shards
        && stated.is_some_and(|shards| shards != shard_count(stream))
}

/// Whether the retention was extended since a manifest with the same `retention` was applied.
pub(super) fn keeps_longer_retention(desired: &DesiredStream, stream: &Stream) -> bool {
    let stated = manifest_values(desired).retention_hours;
    stated == stream.manifest_values.retention_hours
        && stated.is_some_and(|hours| hours < stream.retention_hours)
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
    if keeps_longer_retention(desired, stream) {
        return None;
    }
    let hours = desired.retention_hours;
    let order = hours.cmp(&stream.retention_hours);
    let stream = stream.name.clone();
    match order {
        Ordering::Less => Some(DecreaseRetention { stream, hours }.into()),
        Ordering::Equal => None,
        Ordering::Greater => Some(IncreaseRetention { stream, hours }.into()),
    }
}

fn record_size_change(kib: u32, stream: &Stream) -> Option<Change> {
    let change = || UpdateMaxRecordSize {
        stream: stream.name.clone(),
        kib,
    };
    (kib != stream.max_record_size_kib).then(|| change().into())
}

fn settings_change(settings: Option<Value>, stream: &Stream) -> Option<Change> {
    let differs = StreamSettings::decode(settings.as_ref()) != StreamSettings::stored(stream);
    let change = SetManifestSettings {
        stream: stream.name.clone(),
        settings,
    };
    differs.then(|| change.into())
}

/// Only on-demand streams support `Auto`. The manifest parser refuses it for other streams.
fn distribution_change(desired: &DesiredStream, stream: &Stream) -> Option<Change> {
    let distribution = distribution(desired);
    let change = || UpdateStreamRecordDistribution {
        stream: stream.name.clone(),
        distribution,
    };
    let differs = distribution != stream.record_distribution;
    (differs && desired.mode == CapacityMode::OnDemand).then(|| change().into())
}

/// A manifest lists all shard-level metrics. Others are disabled.
fn monitoring_changes(desired: &DesiredStream, stream: &Stream) -> Vec<Change> {
    let requested = metrics(desired);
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

fn encryption_key(desired: &DesiredStream) -> Result<Option<KeyId>, PlanError> {
    let parse = |key: &String| key.parse().map_err(|_| PlanError::KeyId(key.clone()));
    desired.encryption_key.as_ref().map(parse).transpose()
}

fn encryption_change(
    desired: &DesiredStream,
    stream: &Stream,
) -> Result<Option<Change>, PlanError> {
    let Some(key) = encryption_key(desired)? else {
        let stop = || StopStreamEncryption {
            stream: stream.name.clone(),
        };
        return Ok(stream.encryption.as_ref().map(|_| stop().into()));
    };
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
    (policy_json(requested.as_deref()) != policy_json(current)).then(|| match requested {
        None => DeleteResourcePolicy { resource }.into(),
        Some(policy) => PutResourcePolicy { resource, policy }.into(),
    })
}

/// The number of open shards, once the stream is created or has reached the count of its reshard.
pub(super) fn shard_count(stream: &Stream) -> u32 {
    match stream.running_reshard().map(|it| &it.kind) {
        Some(ReshardKind::Uniform { target }) => *target,
        _ if stream.status == StreamStatus::Creating => {
            let open = stream.shards.values().filter(|it| !it.status.is_closed());
            u32::try_from(open.count()).unwrap_or(u32::MAX)
        }
        _ => stream.open_shard_count(),
    }
}

/// A stream keeps its shard count if the manifest sets none. With autoscaling or on demand, the manifest's number applies
/// only to the creation of the stream. Later only the minimum and the maximum apply, unless the autoscaler must not act.
fn shard_change(desired: &DesiredStream, stream: &Stream) -> Option<Change> {
    let open = shard_count(stream);
    let requested = match &desired.autoscaling {
        Some(bounds) if bounds.dry_run || desired.is_autoscaling_paused => None,
        Some(bounds) => Some(open.clamp(bounds.min_shards, bounds.max_shards)),
        None if desired.mode == CapacityMode::OnDemand || keeps_other_shards(desired, stream) => {
            None
        }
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
