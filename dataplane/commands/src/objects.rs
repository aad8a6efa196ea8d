//! The calls with which the commands read and write the manifests of a server's objects.

use anabranch_catalog::manifests::api::{
    AppliedObject, ApplyManifestsInput, ApplyManifestsOutput, GetManifestsInput,
    GetManifestsOutput, Kind, StoredObject,
};
use anabranch_client::command::{Failure, Outcome, print_message};
use anabranch_client::{CallError, Kinesis, Operation};
use anabranch_wire::ErrorKind;
use anyhow::anyhow;
use serde_json::Value;

use crate::documents::print_manifest;

/// Explains an error of an operation for manifests or queues, where the usual hints do not fit.
pub(crate) fn explain(error: CallError) -> Failure {
    match error.kind() {
        Some(ErrorKind::UnknownOperationException) => {
            anyhow!("this command needs an operation of Anabranch that the endpoint lacks: {error}")
                .into()
        }
        // The message says what is in use or needed. The usual hints speak of a stream and of the credentials file.
        Some(ErrorKind::ResourceInUseException | ErrorKind::AccessDeniedException) => {
            anyhow!("{error}").into()
        }
        _ => error.into(),
    }
}

/// Calls `ApplyManifests`, and prints its warnings.
pub(crate) async fn apply(
    kinesis: &Kinesis,
    input: &ApplyManifestsInput,
) -> Result<Vec<AppliedObject>, Failure> {
    let output: ApplyManifestsOutput = kinesis
        .call(Operation::APPLY_MANIFESTS, input)
        .await
        .inspect_err(|error| {
            if error.is_outcome_unknown() && !input.dry_run {
                print_message(
                    "warning: some manifests may have been applied. It is safe to apply them again",
                );
            }
        })
        .map_err(explain)?;
    for object in &output.objects {
        for warning in &object.warnings {
            print_message(&format!(
                "warning: {} {}: {warning}",
                object.kind, object.name
            ));
        }
    }
    Ok(output.objects)
}

pub(crate) async fn manifest_of(
    kinesis: &Kinesis,
    kind: Kind,
    name: &str,
) -> Result<Value, Failure> {
    let objects = list(kinesis, kind, Some(name)).await.map_err(explain)?;
    let manifest = objects.into_iter().find_map(|object| object.manifest);
    manifest.ok_or_else(|| anyhow!("the server cannot read the manifest of {kind} {name}").into())
}

/// Who would undo a change of the object. An endpoint that does not tell, such as AWS, names no owner.
pub(crate) async fn owner_of(
    kinesis: &Kinesis,
    kind: Kind,
    name: &str,
) -> Result<Option<String>, CallError> {
    let listed = match list(kinesis, kind, Some(name)).await {
        // The list names the owner also to a caller who may not read the whole manifest.
        Err(error) if error.is(ErrorKind::AccessDeniedException) => list(kinesis, kind, None).await,
        listed => listed,
    };
    match listed {
        Ok(objects) => {
            let found = objects.into_iter().find(|object| object.name == name);
            Ok(found.and_then(|object| object.owner))
        }
        Err(error) if is_final_refusal(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether the endpoint lacks the operation or the object, or rejects the caller. An emulator may answer 501, "Not Implemented".
fn is_final_refusal(error: &CallError) -> bool {
    matches!(error, CallError::Refused { status, .. } if *status == 501 || !error.is_transient())
}

pub(crate) async fn check_unowned(
    kinesis: &Kinesis,
    kind: Kind,
    name: &str,
) -> Result<(), Failure> {
    match owner_of(kinesis, kind, name).await? {
        Some(owner) => Err(owned(&format!("{kind} {name}"), &owner)),
        None => Ok(()),
    }
}

/// The refusal to change an object that has an owner.
pub(crate) fn owned(title: &str, owner: &str) -> Failure {
    anyhow!("{title} is managed by {owner}: change it there").into()
}

/// Calls `GetManifests` for every page. Without a name, it returns all objects of the kind that the caller may see.
pub(crate) async fn list(
    kinesis: &Kinesis,
    kind: Kind,
    name: Option<&str>,
) -> Result<Vec<StoredObject>, CallError> {
    let mut objects = Vec::new();
    let mut input = GetManifestsInput {
        kind,
        name: name.map(str::to_owned),
        next_token: None,
    };
    loop {
        let page: GetManifestsOutput = kinesis.call(Operation::GET_MANIFESTS, &input).await?;
        objects.extend(page.objects);
        if page.next_token.is_none() {
            return Ok(objects);
        }
        input.next_token = page.next_token;
    }
}

/// Prints the manifest of one object, or of all objects of the kind.
pub(crate) async fn print(
    kinesis: &Kinesis,
    kind: Kind,
    name: Option<&str>,
) -> Result<Outcome, Failure> {
    let mut outcome = Outcome::Done;
    for object in list(kinesis, kind, name).await.map_err(explain)? {
        if let Some(error) = &object.error {
            print_message(&format!("{}: {error}", object.name));
            outcome = Outcome::Partly;
        }
        if let Some(manifest) = &object.manifest {
            print_manifest(manifest, object.owner.as_deref())?;
        }
    }
    Ok(outcome)
}
