//! Defines the catalog changes that only an applied manifest makes, and that the Kinesis API does not offer.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{CatalogEdit, CreateStream};
use crate::catalog::{ChangeError, ManifestValues, ShardLevelMetric, Stream};
use crate::{KeyId, StreamName, Timestamp};

/// Creates a stream with the settings that the Kinesis API can only change later. So no record is stored without its
/// encryption, and nobody has to wait for the pods of the stream. The caller has validated the settings.
#[derive(Clone, Debug)]
pub struct CreateConfiguredStream {
    pub stream: CreateStream,
    pub retention_hours: u32,
    pub shard_level_metrics: BTreeSet<ShardLevelMetric>,
    pub encryption: Option<KeyId>,
    pub resource_policy: Option<String>,
    /// See [`Stream::manifest_settings`].
    pub manifest_settings: Option<Value>,
    pub manifest_values: ManifestValues,
}

impl CreateConfiguredStream {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let created = self.stream.create(edit, now)?;
        edit.put_stream(Stream {
            retention_hours: self.retention_hours,
            shard_level_metrics: self.shard_level_metrics.clone(),
            encryption: self.encryption.clone(),
            resource_policy: self.resource_policy.clone(),
            manifest_settings: self.manifest_settings.clone(),
            manifest_values: self.manifest_values,
            ..created
        });
        Ok(())
    }
}

/// Replaces [`Stream::manifest_settings`].
#[derive(Clone, Debug)]
pub struct SetManifestSettings {
    pub stream: StreamName,
    pub settings: Option<Value>,
}

impl SetManifestSettings {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        let stream = Stream {
            manifest_settings: self.settings.clone(),
            ..Stream::clone(edit.serving_stream(&self.stream)?)
        };
        edit.put_stream(stream);
        Ok(())
    }
}

/// Replaces [`Stream::manifest_values`], after all other changes of a manifest.
#[derive(Clone, Debug)]
pub struct SetManifestValues {
    pub stream: StreamName,
    pub values: ManifestValues,
}

impl SetManifestValues {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        let stream = Stream {
            manifest_values: self.values,
            ..Stream::clone(edit.stream(&self.stream)?)
        };
        edit.put_stream(stream);
        Ok(())
    }
}
