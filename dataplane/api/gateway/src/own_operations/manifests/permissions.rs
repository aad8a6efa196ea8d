//! The permissions of each change that a manifest can cause: those of the operation of Kinesis that makes the same change.

use anabranch_domain::catalog::{Change, CreateConfiguredStream, Resource};
use anabranch_domain::quota::RETENTION_HOURS_MIN;
use anabranch_wire::Action;

/// The action of `change`. `None` for a change that no manifest causes, so that a new one is denied until it is listed here.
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
        _ => return None,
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
    let has_tags = !creation.stream.tags.is_empty();
    let has_retention = creation.retention_hours > RETENTION_HOURS_MIN;
    let has_metrics = !creation.shard_level_metrics.is_empty();
    let has_encryption = creation.encryption.is_some();
    let has_policy = creation.resource_policy.is_some();
    let has_settings = creation.manifest_settings.is_some();
    [
        has_tags.then_some(Action::AddTagsToStream),
        has_retention.then_some(Action::IncreaseStreamRetentionPeriod),
        has_metrics.then_some(Action::EnableEnhancedMonitoring),
        has_encryption.then_some(Action::StartStreamEncryption),
        has_policy.then_some(Action::PutResourcePolicy),
        has_settings.then_some(Action::UpdateShardCount),
    ]
    .into_iter()
    .flatten()
    .collect()
}
