//! The pipes and Secrets among the manifests. They need the admin key of a single server, and `kubectl` in a cluster (ADR 24).

use std::collections::BTreeMap;

use anabranch_catalog::manifests::api::{AppliedObject, Kind, ObjectName, StoredObject};
use anabranch_catalog::manifests::{Documents, MANIFEST_DIRECTORY, RecordFormat};
use anabranch_catalog::pipes::{Applied, ApplyOutcome, LocalPipeCatalog, Preview, portable};
use anabranch_wire::ApiError;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{MEASURE_TIMEOUT, about, check_no_owner};
use crate::access::Access;
use crate::own_operations::pipes::list as list_pipes;
use crate::request::errors::of_pipe_catalog;
use crate::request::errors::validation;
use crate::services::Services;

/// The pipes and Secrets of a single server before a call, for a caller with the admin key.
pub(super) struct Pipes<'a> {
    pub catalog: &'a LocalPipeCatalog,
    pub before: Preview,
}

pub(super) const fn is_of_pipes(kind: Kind) -> bool {
    matches!(kind, Kind::Pipe | Kind::Secret | Kind::ConfigMap)
}

impl<'a> Pipes<'a> {
    /// `command` is that of `kubectl` for the same purpose.
    pub(super) fn open(
        services: &'a Services,
        access: &Access<'_>,
        command: &str,
    ) -> Result<Self, ApiError> {
        let catalog = services.pipes.as_deref().ok_or_else(|| {
            validation(format!(
                "in a cluster, pipes and Secrets need your own Kubernetes permissions: use `kubectl {command}`"
            ))
        })?;
        access.require_admin_key()?;
        let before = catalog
            .preview(&[], BTreeMap::new())
            .map_err(of_pipe_catalog)?;
        Ok(Self { catalog, before })
    }

    /// Opens the pipes if one of `objects` is a pipe or a Secret.
    pub(super) fn open_for(
        services: &'a Services,
        access: &Access<'_>,
        objects: &[ObjectName],
        command: &str,
    ) -> Result<Option<Self>, ApiError> {
        let Some(first) = objects.iter().find(|it| is_of_pipes(it.kind)) else {
            return Ok(None);
        };
        let opened = Self::open(services, access, command);
        opened.map(Some).map_err(|error| about(first, error))
    }

    /// The names of all objects of one kind, sorted.
    pub(super) fn names(&self, kind: Kind) -> Vec<&str> {
        let mut names: Vec<_> = if kind == Kind::Pipe {
            self.before
                .pipes
                .iter()
                .map(|it| it.name.as_str())
                .collect()
        } else {
            let keys = self.before.secrets.union(&self.before.file_secrets);
            let names = keys.filter_map(|key| match RecordFormat::config_map_name(key) {
                None if kind == Kind::Secret => Some(key.as_str()),
                name => name.filter(|_| kind == Kind::ConfigMap),
            });
            names.collect()
        };
        names.sort_unstable();
        names
    }

    pub(super) fn find(&self, object: &ObjectName) -> Option<StoredObject> {
        find(&self.before, object)
    }

    /// What applying the pipes and Secrets of `documents` would do. Removes the pipes that must stay as they are.
    pub(super) fn preview(
        &self,
        documents: &mut Documents,
    ) -> Result<Vec<AppliedObject>, ApiError> {
        let mut objects = Vec::new();
        for pipe in std::mem::take(&mut documents.pipes) {
            let name = ObjectName::new(
                Kind::Pipe,
                pipe.metadata.name.as_deref().unwrap_or_default(),
            );
            let Some(owned) = self.find(&name).filter(|it| it.owner.is_some()) else {
                documents.pipes.push(pipe);
                continue;
            };
            if owned.manifest != Some(json!(portable(&pipe))) {
                check_no_owner(owned.owner.as_deref()).map_err(|error| about(&name, error))?;
            }
            let unchanged = Applied::new("pipe", &name.name, ApplyOutcome::Unchanged);
            objects.push(self.applied(&unchanged, &self.before));
        }
        let after = self
            .catalog
            .preview(&documents.pipes, documents.secrets.clone())
            .map_err(of_pipe_catalog)?;
        objects.extend(after.applied.iter().map(|it| self.applied(it, &after)));
        Ok(objects)
    }

    fn applied(&self, applied: &Applied, after: &Preview) -> AppliedObject {
        let kind = kind_of(applied);
        let name = ObjectName::new(kind, &applied.name);
        let reset = reset_warning(&name, &self.before, after);
        AppliedObject {
            kind,
            outcome: applied.outcome,
            current: self.find(&name).and_then(|it| it.manifest),
            manifest: find(after, &name).and_then(|it| it.manifest),
            not_applied: BTreeMap::new(),
            warnings: reset.into_iter().collect(),
            runtime_api_port: applied.runtime_api_port,
            name: name.name,
        }
    }
}

/// Says which records a pipe skips or repeats, if its `spec.from` changes.
fn reset_warning(object: &ObjectName, before: &Preview, after: &Preview) -> Option<String> {
    let start = |pipes: &Preview| {
        let pipe = pipes.pipes.iter().find(|it| it.name == object.name)?;
        pipe.manifest.as_ref()?.spec.from.clone()
    };
    let from = start(after)?;
    let existed = before.pipes.iter().any(|it| it.name == object.name);
    if object.kind != Kind::Pipe || !existed || start(before).as_ref() == Some(&from) {
        return None;
    }
    let consequence = match from.as_str() {
        "Latest" => "Records that were not processed yet are skipped.",
        "TrimHorizon" => "All records of the stream are processed again.",
        _ => "Earlier records are skipped, and later ones are processed, also if they were before.",
    };
    let exception = match start(before) {
        Some(_) => "",
        None => ", unless it has started there",
    };
    Some(format!(
        "The new start (spec.from) resets the pipe to {from}{exception}. {consequence}"
    ))
}

/// Warns of each pipe whose dead letters would be left behind in its earlier `onFailure`.
pub(super) async fn warn_of_left_letters(
    services: &Services,
    access: &Access<'_>,
    objects: &mut [AppliedObject],
) {
    let on_failure =
        |manifest: &Option<Value>| manifest.as_ref()?.pointer("/spec/onFailure").cloned();
    for object in objects.iter_mut().filter(|it| it.kind == Kind::Pipe) {
        let before = on_failure(&object.current);
        if before.is_none() || before == on_failure(&object.manifest) {
            continue;
        }
        let Ok(Ok(listed)) = timeout(MEASURE_TIMEOUT, list_pipes(services, access)).await else {
            return;
        };
        let pipe = listed.pipes.iter().find(|it| it.pipe_name == object.name);
        let letters = pipe.and_then(|pipe| pipe.dead_letters.as_ref());
        // Discarded records are in the source, and stay listed.
        let count = letters.and_then(|it| it.count?.checked_sub(it.discarded));
        object.warnings.extend(count.filter(|count| *count > 0).map(|count| {
            format!("The pipe lists and replays only the dead letters in its current spec.onFailure. Dead letters in the earlier one: {count}.")
        }));
    }
}

pub(super) fn kind_of(applied: &Applied) -> Kind {
    match applied.kind.as_str() {
        "pipe" => Kind::Pipe,
        "configmap" => Kind::ConfigMap,
        _ => Kind::Secret,
    }
}

/// The result has no value of a Secret.
fn find(pipes: &Preview, object: &ObjectName) -> Option<StoredObject> {
    let name = &object.name;
    let mut stored = StoredObject {
        kind: object.kind,
        name: name.clone(),
        uid: None,
        manifest: None,
        owner: None,
        error: None,
    };
    if object.kind != Kind::Pipe {
        let key = object.key();
        let is_in_file = pipes.file_secrets.contains(&key);
        stored.owner = is_in_file.then(|| MANIFEST_DIRECTORY.to_owned());
        return (is_in_file || pipes.secrets.contains(&key)).then_some(stored);
    }
    let pipe = pipes.pipes.iter().find(|it| it.name == *name)?;
    if pipes.file_pipes.contains(name) {
        stored.owner = Some(MANIFEST_DIRECTORY.to_owned());
    } else if pipe
        .desired
        .as_ref()
        .is_ok_and(|it| it.channel_revision.is_some())
    {
        stored.owner = Some("a channel (UpdateChannel and DeleteChannel)".to_owned());
    }
    Some(StoredObject {
        uid: pipe.desired.as_ref().ok().and_then(|it| it.uid.clone()),
        manifest: pipe.manifest.as_deref().map(|it| json!(portable(it))),
        error: pipe.desired.as_ref().err().cloned(),
        ..stored
    })
}
