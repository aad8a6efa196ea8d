//! The permissions of each change that a manifest can cause: those of the operation of Kinesis that makes the same change.

use anabranch_catalog::manifests::StreamSettings;
use anabranch_domain::catalog::{Change, CreateConfiguredStream, Resource, Stream};
use anabranch_domain::quota::RETENTION_HOURS_MIN;
use anabranch_wire::Action;

/// The action of `change`. `None` for a change that no plan of a manifest has, which is then denied.
pub(super) fn action(change: &Change) -> Option<Action> {
    let is_stream = |resource: &Resource| matches!(resource, Resource::Stream(_));
    Some(match change {
        Change::AddTags(add) if is_stream(&add.resource) => Action::AddTagsToStream,
        Change::AddTags(_) => Action::TagResource,
        Change::CreateConfiguredStream(_) => Action::CreateStream,
        Change::CreateQueue(_) => Action::CreateQueue,
        Change::DecreaseRetention(_) => Action::DecreaseStreamRetentionPeriod,
        Change::DeleteQueue(_) => Action::DeleteQueue,
        Change::DeleteResourcePolicy(_) => Action::DeleteResourcePolicy,
        Change::DeleteStream(_) => Action::DeleteStream,
        Change::DeregisterConsumer(_) => Action::DeregisterStreamConsumer,
        Change::DisableEnhancedMonitoring(_) => Action::DisableEnhancedMonitoring,
        Change::EnableEnhancedMonitoring(_) => Action::EnableEnhancedMonitoring,
        Change::IncreaseRetention(_) => Action::IncreaseStreamRetentionPeriod,
        Change::PutResourcePolicy(_) => Action::PutResourcePolicy,
        Change::RegisterConsumer(_) => Action::RegisterStreamConsumer,
        Change::RemoveTags(remove) if is_stream(&remove.resource) => Action::RemoveTagsFromStream,
        Change::RemoveTags(_) => Action::UntagResource,
        // The settings that are not about autoscaling are privileged fields.
        Change::ScaleStream(_) | Change::SetManifestSettings(_) => Action::UpdateShardCount,
        Change::StartStreamEncryption(_) => Action::StartStreamEncryption,
        Change::StopStreamEncryption(_) => Action::StopStreamEncryption,
        Change::UpdateMaxRecordSize(_) => Action::UpdateMaxRecordSize,
        Change::UpdateQueue(_) => Action::UpdateQueue,
        Change::UpdateStreamMode(_) => Action::UpdateStreamMode,
        Change::UpdateStreamRecordDistribution(_) => Action::UpdateStreamRecordDistributionStrategy,
        Change::UpdateStreamWarmThroughput(_) => Action::UpdateStreamWarmThroughput,
        Change::BeginOperations(_)
        | Change::ConsumerBecameActive(_)
        | Change::ConsumerDeleted(_)
        | Change::CreateStream(_)
        | Change::FinishOperations(_)
        | Change::MergeShards(_)
        | Change::PurgeStream(_)
        | Change::ReplaceShards(_)
        | Change::SetManifestValues(_)
        | Change::SetShardBoundaries(_)
        | Change::ShardExpired(_)
        | Change::SplitShard(_)
        | Change::StreamBecameActive(_)
        | Change::StreamDeleted(_)
        | Change::UpdateAccountSettings(_)
        | Change::UpdateShardCount(_) => return None,
    })
}

/// The further actions that a creation needs for the settings of its object.
pub(super) fn further_actions(change: &Change) -> Vec<Action> {
    match change {
        Change::CreateConfiguredStream(creation) => of_settings(creation),
        Change::CreateQueue(creation) if !creation.tags.is_empty() => vec![Action::TagResource],
        Change::RegisterConsumer(creation) if !creation.tags.is_empty() => {
            vec![Action::TagResource]
        }
        _ => Vec::new(),
    }
}

fn of_settings(creation: &CreateConfiguredStream) -> Vec<Action> {
    let CreateConfiguredStream {
        stream,
        retention_hours,
        shard_level_metrics,
        encryption,
        resource_policy,
        manifest_settings,
        manifest_values: _,
    } = creation;
    [
        (!stream.tags.is_empty()).then_some(Action::AddTagsToStream),
        (*retention_hours > RETENTION_HOURS_MIN).then_some(Action::IncreaseStreamRetentionPeriod),
        (*retention_hours < RETENTION_HOURS_MIN).then_some(Action::DecreaseStreamRetentionPeriod),
        (!shard_level_metrics.is_empty()).then_some(Action::EnableEnhancedMonitoring),
        encryption.as_ref().map(|_| Action::StartStreamEncryption),
        resource_policy.as_ref().map(|_| Action::PutResourcePolicy),
        manifest_settings.as_ref().map(|_| Action::UpdateShardCount),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// A maximum size changes how many records the stream keeps, so it needs the same permissions as the retention.
pub(super) fn of_size(change: &Change, current: Option<&Stream>) -> Option<Action> {
    let Change::SetManifestSettings(new) = change else {
        return None;
    };
    let before = current.and_then(StreamSettings::size_limit_of);
    let after = StreamSettings::decode(new.settings.as_ref()).size_limit;
    let is_tighter = after.is_some_and(|after| {
        after.drops_more_than(before) || before.is_none_or(|before| after.bytes < before.bytes)
    });
    (after != before).then_some(if is_tighter {
        Action::DecreaseStreamRetentionPeriod
    } else {
        Action::IncreaseStreamRetentionPeriod
    })
}
