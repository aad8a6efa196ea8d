//! The pipes of a single server as the manifests of a backup, which are those of a cluster too. Pure.

use std::sync::Arc;

use anabranch_crds::Secrets;
use anabranch_crds::desired_pipe::uid_scope;
use anabranch_crds::manifest::parse_pipe;
use serde_json::{Value, json};

use super::PipeObject;
use super::objects::{Objects, SCOPE};
use super::portable;
use super::stored::StoredPipe;

/// Annotation in a backup: when `from` became `Latest`, in milliseconds since 1970.
const LATEST_AT: &str = "anabranch.dev/latest-at";

/// `None` if this release cannot read the pipe.
pub(super) fn manifest_of(object: &PipeObject) -> Option<Value> {
    let mut manifest = json!(object.manifest.as_deref()?);
    if let Ok(desired) = &object.desired {
        let metadata = &mut manifest["metadata"];
        if let Some(uid) = &desired.uid {
            metadata["uid"] = json!(uid);
        }
        if let Some(time) = desired.latest_at {
            metadata["annotations"][LATEST_AT] = json!(time.to_string());
        }
    }
    Some(manifest)
}

/// Adds the pipes among `manifests`. A pipe of another scope gets a new UID, and so keeps its position.
pub(super) fn restore(
    objects: &mut Objects,
    manifests: &[Value],
    secrets: Secrets,
    random: &dyn Fn() -> u128,
) -> Result<(), String> {
    for manifest in manifests
        .iter()
        .filter(|manifest| manifest["kind"] == "Pipe")
    {
        let name = manifest["metadata"]["name"].as_str().unwrap_or_default();
        let pipe = parse_pipe(manifest).map_err(|error| format!("pipe {name}: {error}"))?;
        let uid = pipe
            .metadata
            .uid
            .clone()
            .filter(|uid| uid_scope(uid) == SCOPE);
        let mut restored = portable(&pipe);
        let annotations = &mut restored.metadata.annotations;
        let latest_at = annotations.as_mut().and_then(|it| it.remove(LATEST_AT));
        annotations.take_if(|it| it.is_empty());
        let stored = StoredPipe {
            uid: uid.unwrap_or_else(|| format!("{SCOPE}/{:032x}", random())),
            generation: 1,
            latest_at: latest_at.and_then(|time| time.parse().ok()),
            manifest: Ok(restored),
        };
        objects.pipes.insert(name.to_owned(), Arc::new(Ok(stored)));
    }
    for (name, entries) in secrets {
        objects.secrets.insert(name, Ok(entries));
    }
    Ok(())
}
