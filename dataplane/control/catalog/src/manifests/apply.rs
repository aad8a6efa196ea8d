//! Creates the missing streams of the manifests, and applies the planned changes to existing ones.

use std::sync::Arc;
use std::time::Duration;

use anabranch_access::{InvalidPolicy, ResourcePolicy};
use anabranch_crds::DesiredStream;
use anabranch_crds::data_stream::DeletionPolicy;
use anabranch_domain::catalog::{Change, Snapshot, Stream, StreamStatus, Tags, check_tag};
use anabranch_domain::{KeyId, StreamName};
use anabranch_process::Entropy;
use anabranch_shard_api::KeyFile;
use tracing::{info, warn};

use super::settings::StreamSettings;
use super::{consequences, plan};
use crate::manifests::plan::PlanError;
use crate::{Catalog, CatalogError};

/// The time for a stream to become active. This usually takes milliseconds, and seconds for a large reshard on a slow
/// disk.
const ACTIVE_TIMEOUT: Duration = Duration::from_mins(1);
/// Rounds of plan and apply for one stream. A reshard, or a concurrent change by a client, needs a further round.
const ROUNDS_MAX: usize = 16;

/// Why a manifest could not be applied.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    /// The manifest has an invalid field.
    #[error("invalid manifest of stream {stream}: {reason}")]
    Invalid { stream: String, reason: String },
    #[error("apply the manifest of stream {stream}")]
    Catalog {
        stream: String,
        source: CatalogError,
    },
    /// The stream did not become active in time, or other clients keep changing it.
    #[error("timed out while applying the manifest of stream {stream}")]
    Timeout { stream: String },
    /// The manifest has an invalid field, or changes an immutable one.
    #[error("invalid manifest of queue {queue}: {reason}")]
    InvalidQueue { queue: String, reason: String },
    #[error("apply the manifest of queue {queue}")]
    Queue { queue: String, source: CatalogError },
}

/// What is needed to apply manifests.
pub struct Applier<'a> {
    pub catalog: &'a dyn Catalog,
    /// Keys for encryption at rest.
    pub keys: &'a KeyFile,
    /// Generates the UIDs of new streams and shards.
    pub entropy: &'a dyn Entropy,
}

/// Validates all manifests, and then applies one after the other.
pub async fn apply(
    applier: &Applier<'_>,
    desired_streams: &[DesiredStream],
) -> Result<(), ApplyError> {
    for desired in desired_streams {
        check_stream(desired, applier.keys).map_err(|reason| ApplyError::Invalid {
            stream: desired.stream_name.clone(),
            reason,
        })?;
    }
    for desired in desired_streams {
        apply_stream(applier, desired).await?;
    }
    Ok(())
}

/// Validates the fields that the catalog does not validate, or whose errors from the catalog would not name the field.
pub(super) fn check_stream(desired: &DesiredStream, keys: &KeyFile) -> Result<(), String> {
    check_tags_and_policy(&desired.tags, desired.resource_policy.as_deref())?;
    let Some(key) = &desired.encryption_key else {
        return Ok(());
    };
    if let Some(reason) = keys.refusal() {
        return Err(format!(
            "spec.encryption: records cannot be encrypted: {reason}"
        ));
    }
    let is_known = key
        .parse::<KeyId>()
        .is_ok_and(|key| keys.encryption_key(&key).is_some());
    if is_known {
        Ok(())
    } else {
        Err(format!(
            "spec.encryption.keyId: {key} is not in the key file"
        ))
    }
}

/// Validates `spec.tags` and `spec.resourcePolicy` of any kind.
pub(super) fn check_tags_and_policy(tags: &Tags, policy: Option<&str>) -> Result<(), String> {
    for (key, value) in tags {
        check_tag(key, value).map_err(|error| {
            format!(
                "spec.tags: {key:?}: {value:?}: {error}: use letters, digits, spaces and _ . : / = + - % @"
            )
        })?;
    }
    if let Some(policy) = policy {
        ResourcePolicy::parse(policy)
            .map_err(|error: InvalidPolicy| format!("spec.resourcePolicy: {error}"))?;
    }
    Ok(())
}

async fn apply_stream(applier: &Applier<'_>, desired: &DesiredStream) -> Result<(), ApplyError> {
    let invalid = |error: PlanError| ApplyError::Invalid {
        stream: desired.stream_name.clone(),
        reason: error.to_string(),
    };
    let name = plan::stream_name(desired).map_err(invalid)?;
    for _ in 0..ROUNDS_MAX {
        let snapshot = wait_changeable(applier, &name).await?;
        let Some(stream) = snapshot.stream(name.as_str()) else {
            info!(stream = %name, shards = desired.shards_at_creation(), "creating the stream of a manifest");
            let creation = plan::creation(desired, applier.entropy).map_err(invalid)?;
            commit(applier, &name, creation.into()).await?;
            continue;
        };

        let mut kept = consequences::kept_values(desired, stream);
        let mut changes = Vec::new();
        // The other settings of a file are not stored, so that they end with its removal.
        let stored = StreamSettings {
            is_retained: desired.deletion_policy == DeletionPolicy::Retain,
            ..StreamSettings::default()
        };
        for change in plan::changes(desired, stream, stored.encode()).map_err(invalid)? {
            // A rejection would keep the server from starting, so only the change is left out.
            match consequences::omission(desired, &change) {
                Some(advice) => kept.push(advice.to_owned()),
                None => changes.push(change),
            }
        }
        if changes.is_empty() {
            for reason in kept {
                warn!(stream = %name, reason, "keeping a setting that differs from the manifest");
            }
            if let Some(completion) = plan::completion(desired, stream) {
                commit(applier, &name, completion).await?;
            }
            return Ok(());
        }

        for change in changes {
            info!(stream = %name, change = ?change, "applying a change of the manifest");
            if let Some(loss) = consequences::loss(&change, stream) {
                warn!(stream = %name, loss, "the manifest weakens the protection of records");
            }
            commit(applier, &name, change).await?;
        }
    }
    Err(ApplyError::Timeout {
        stream: name.to_string(),
    })
}

async fn commit(
    applier: &Applier<'_>,
    stream: &StreamName,
    change: Change,
) -> Result<(), ApplyError> {
    let committed = applier.catalog.commit(change).await;
    committed.map(drop).map_err(|source| ApplyError::Catalog {
        stream: stream.to_string(),
        source,
    })
}

/// Waits until the stream can be changed: it is active or does not exist.
async fn wait_changeable(
    applier: &Applier<'_>,
    name: &StreamName,
) -> Result<Arc<Snapshot>, ApplyError> {
    let is_changeable = |stream: Option<&Arc<Stream>>| {
        stream.is_none_or(|stream| stream.status == StreamStatus::Active)
    };
    let mut versions = applier.catalog.subscribe();
    let snapshot = async {
        loop {
            let snapshot = applier.catalog.snapshot();
            if is_changeable(snapshot.stream(name.as_str())) {
                return Some(snapshot);
            }
            versions.changed().await.ok()?;
        }
    };
    let timed_out = || ApplyError::Timeout {
        stream: name.to_string(),
    };
    tokio::time::timeout(ACTIVE_TIMEOUT, snapshot)
        .await
        .ok()
        .flatten()
        .ok_or_else(timed_out)
}
