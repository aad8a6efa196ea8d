//! The formats of streams among the manifests, and the `ConfigMap`s with their schemas.

use anabranch_catalog::manifests::api::{AppliedObject, Kind, ObjectName};
use anabranch_catalog::manifests::{Documents, RecordFormat};
use anabranch_catalog::pipes::ApplyOutcome;
use anabranch_domain::catalog::{Snapshot, StreamStatus};
use anabranch_formats::api::Description;
use anabranch_wire::ApiError;

use super::{about, is_cluster};
use crate::request::errors::validation;
use crate::services::Services;

pub(super) struct StreamFormat {
    pub stream: String,
    spec: RecordFormat,
}

impl StreamFormat {
    pub(super) fn names(&self, object: &ObjectName) -> bool {
        matches!(object.kind, Kind::ConfigMap | Kind::Secret)
            && self.spec.object_keys().contains(&object.key())
    }
}

/// The formats of the streams in `snapshot`, without those that the call replaces or deletes.
pub(super) fn stored(
    services: &Services,
    snapshot: &Snapshot,
    is_replaced: impl Fn(&str) -> bool,
) -> Vec<StreamFormat> {
    let streams = snapshot.streams.values();
    let formats = streams
        .filter(|it| it.status != StreamStatus::Deleting)
        .filter_map(|it| {
            let spec = services.status.format(it)?;
            Some(StreamFormat {
                stream: it.name.to_string(),
                spec,
            })
        });
    formats.filter(|it| !is_replaced(&it.stream)).collect()
}

/// The formats of all streams after `documents` are applied.
pub(super) fn wanted(
    services: &Services,
    snapshot: &Snapshot,
    documents: &Documents,
) -> Vec<StreamFormat> {
    let is_replaced = |stream: &str| {
        documents
            .names
            .contains(&ObjectName::new(Kind::DataStream, stream))
    };
    let mut formats = stored(services, snapshot, is_replaced);
    formats.extend(documents.resources.iter().filter_map(|document| {
        let spec = document.format()?.clone();
        Some(StreamFormat {
            stream: document.stream.clone(),
            spec,
        })
    }));
    formats
}

/// Takes the `ConfigMap`s that no stream names out of `documents`. A file with a whole installation has others, and they need no
/// admin key.
pub(super) fn take_unused(
    documents: &mut Documents,
    formats: &[StreamFormat],
) -> Vec<AppliedObject> {
    let is_unused = |name: &mut ObjectName| {
        name.kind == Kind::ConfigMap && !formats.iter().any(|it| it.names(name))
    };
    let unused = documents.names.extract_if(.., is_unused).map(|name| {
        documents.secrets.remove(&name.key());
        AppliedObject {
            kind: name.kind,
            name: name.name,
            outcome: ApplyOutcome::Unused,
            current: None,
            manifest: None,
            not_applied: [].into(),
            warnings: Vec::new(),
            runtime_api_port: None,
        }
    });
    unused.collect()
}

/// Compiles each format whose stream or `ConfigMap` is among `documents`. In a cluster, the call can change neither.
pub(super) async fn check(
    services: &Services,
    documents: &Documents,
    formats: &[StreamFormat],
) -> Result<(), ApiError> {
    let Some(served) = services.formats.as_ref().filter(|_| !is_cluster(services)) else {
        return Ok(());
    };
    for StreamFormat { stream, spec } in formats {
        let stream = ObjectName::new(Kind::DataStream, stream);
        let name = spec.schemas.as_deref().unwrap_or_default();
        let invalid = |text: String| about(&stream, validation(text));
        let files = match documents.secrets.get(&RecordFormat::config_map_key(name)) {
            Some(files) => Some(files.clone()),
            None if documents.names.contains(&stream) => served
                .files(spec)
                .await
                .map_err(|error| invalid(error.to_string()))?,
            None => continue,
        };
        let files = files
            .ok_or_else(|| invalid(format!("no ConfigMap {name}: apply it with the stream")))?;
        let compiled = served.compile(Description {
            spec: spec.clone(),
            files,
        });
        compiled.map_err(|error| invalid(error.to_string()))?;
    }
    Ok(())
}
