//! Keeps `apply` and `delete` from destroying records that the user has not given up.

use anabranch_catalog::manifests::api::{
    ApplyManifestsInput, ApplyManifestsOutput, DeleteOutcome, DeletedObject, Kind, ObjectName,
};
use anabranch_client::command::{Failure, print_message};
use anabranch_client::{Kinesis, Operation};
use anabranch_crds::{DataStreamSpec, quantity};
use anyhow::anyhow;
use serde_json::Value;

use super::path;
use crate::confirmation::{Confirmation, shorter_retention};
use crate::documents::title;
use crate::objects;
use crate::streams::size_limit::{self, limit_of};

/// Asks for each stream whose retention `manifests` would shorten, or whose oldest records they would drop.
pub(super) async fn confirm_retentions(
    kinesis: &Kinesis,
    manifests: &[Value],
    confirmation: &Confirmation,
) -> Result<(), Failure> {
    if !confirmation.is_needed() || manifests.is_empty() {
        return Ok(());
    }
    let input = ApplyManifestsInput {
        manifests: manifests.to_vec(),
        dry_run: true,
        ..ApplyManifestsInput::default()
    };
    let planned: ApplyManifestsOutput = kinesis
        .call(Operation::APPLY_MANIFESTS, &input)
        .await
        .map_err(objects::explain)?;
    for object in planned.objects {
        if object.kind == Kind::DataStream
            && let Some(current) = &object.current
        {
            let after = object.manifest.as_ref().and_then(limit_of);
            size_limit::confirm(&object.name, limit_of(current), after, confirmation)?;
        }
        if object.kind == Kind::DataStream
            && let Some(before) = object.current.as_ref().and_then(retention_hours)
            && let Some(after) = object.manifest.as_ref().and_then(retention_hours)
            && after < before
        {
            confirmation.require(&shorter_retention(&object.name, after))?;
        }
    }
    Ok(())
}

fn retention_hours(manifest: &Value) -> Option<u64> {
    let stated = manifest["spec"]["retention"].as_str();
    let retention = quantity::duration(stated.unwrap_or(DataStreamSpec::DEFAULT_RETENTION))?;
    Some(retention.as_secs() / 3_600)
}

/// Whether a document is a stream with `deletionPolicy: Retain`. The server knows only the policy that it was given last.
pub(super) fn is_retained(document: &Value) -> bool {
    document["kind"] == "DataStream" && document["spec"]["deletionPolicy"] == "Retain"
}

/// Fails if one of the `planned` deletions is that of a stream whose document retains it.
pub(super) fn check_retained(
    documents: &[Value],
    planned: &[DeletedObject],
) -> Result<(), Failure> {
    for document in documents.iter().filter(|it| is_retained(it)) {
        let stream = ObjectName::of(document).map_err(anyhow::Error::new)?;
        if existing(planned).any(|object| object.kind == stream.kind && object.name == stream.name)
        {
            let name = stream.name;
            return Err(anyhow!(
                "the deletionPolicy of {name} is Retain, so nothing was deleted: `anabranch streams delete {name}` deletes its records"
            )
            .into());
        }
    }
    Ok(())
}

/// Shows what the `planned` deletions lose, and asks once for them and for the `others`, which kubectl deletes.
pub(super) fn confirm_deletions(
    planned: &[DeletedObject],
    others: &[Value],
    confirmation: &Confirmation,
) -> Result<(), Failure> {
    let mut lines = Vec::new();
    for object in existing(planned) {
        lines.push(path(object.kind, &object.name));
        lines.extend(object.losses.iter().map(|loss| format!("  {loss}")));
    }
    lines.extend(others.iter().map(title));
    if !confirmation.is_needed() || lines.is_empty() {
        return Ok(());
    }
    for line in lines {
        print_message(&line);
    }
    confirmation.require("delete these objects for good?")
}

fn existing(planned: &[DeletedObject]) -> impl Iterator<Item = &DeletedObject> {
    planned
        .iter()
        .filter(|object| object.outcome == DeleteOutcome::Deleted)
}
