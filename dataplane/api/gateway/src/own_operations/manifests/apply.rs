//! `ApplyManifests`: creates and changes objects, so that they match their manifests.

use anabranch_catalog::manifests::api::{
    AppliedObject, ApplyManifestsInput, ApplyManifestsOutput, Kind, ObjectName,
};
use anabranch_catalog::manifests::{Document, Documents};
use anabranch_catalog::pipes::ApplyOutcome;
use anabranch_domain::Timestamp;
use anabranch_wire::{Action, ApiError};

use super::found::Found;
use super::pipes::{Pipes, kind_of, warn_of_left_letters};
use super::plan::{Plan, Subject, interrupted};
use super::{about, check_no_owner, formats, is_cluster};
use crate::access::{Access, Target, denied};
use crate::request::errors::of_pipe_catalog;
use crate::request::errors::{in_use, validation};
use crate::services::Services;
use crate::unknown_actions::policy_warnings;

pub(super) async fn apply(
    services: &Services,
    access: &Access<'_>,
    input: ApplyManifestsInput,
) -> Result<ApplyManifestsOutput, ApiError> {
    let mut documents =
        Documents::parse(&input.manifests, &*services.status).map_err(validation)?;
    let formats = formats::wanted(services, access.snapshot(), &documents);
    let unused = formats::take_unused(&mut documents, &formats);
    let pipes = Pipes::open_for(services, access, &documents.names, "apply")?;
    let mut plan = Plan::new(services, access);
    let mut objects = Vec::new();
    for document in &documents.resources {
        if input.create_only
            && let Some(found) = Found::named(access.snapshot(), &document.name)
        {
            found.require_reading(access)?;
            return Err(already_exists(&document.name));
        }
        let planned = plan_document(services, access, &mut plan, document).await;
        objects.push(planned.map_err(|error| about(&document.name, error))?);
    }
    let has_changed = |it: &&AppliedObject| it.outcome != ApplyOutcome::Unchanged;
    let changed_resources = objects.iter().filter(has_changed).count();
    formats::check(services, &documents, &formats).await?;
    if let Some(pipes) = &pipes {
        objects.extend(pipes.preview(&mut documents)?);
        warn_of_left_letters(services, access, &mut objects).await;
    }
    // The preview has not seen the formats that this call sets.
    for object in objects
        .iter_mut()
        .filter(|it| it.outcome == ApplyOutcome::Unused)
    {
        let name = ObjectName::new(object.kind, &object.name);
        if formats.iter().any(|format| format.names(&name)) {
            object.outcome = ApplyOutcome::Created;
        }
    }
    if input.create_only {
        check_all_are_new(&objects)?;
    }

    if !input.dry_run {
        plan.commit_all_but_decreases().await?;
        if let Some(pipes) = pipes {
            let applying = pipes.catalog.apply(documents.pipes, documents.secrets);
            let applied = applying
                .await
                .map_err(|error| interrupted(of_pipe_catalog(error), changed_resources))?;
            // Another call may have come between the trial and the change.
            for done in applied {
                let is_same = |object: &&mut AppliedObject| {
                    object.kind == kind_of(&done) && object.name == done.name
                };
                if let Some(object) = objects.iter_mut().find(is_same) {
                    object.outcome = done.outcome;
                    object.runtime_api_port = done.runtime_api_port;
                }
            }
        }
        plan.commit().await?;
    }
    if !input.dry_run && objects.iter().any(|it| it.outcome == ApplyOutcome::Changed) {
        services.pipe_orders.note();
    }
    let names = documents.names;
    objects.sort_by_cached_key(|object| {
        let is_named = |name: &ObjectName| name.kind == object.kind && name.name == object.name;
        names.iter().position(is_named)
    });
    objects.extend(unused);
    Ok(ApplyManifestsOutput { objects })
}

fn check_all_are_new(objects: &[AppliedObject]) -> Result<(), ApiError> {
    let exists = |object: &&AppliedObject| {
        matches!(
            object.outcome,
            ApplyOutcome::Changed | ApplyOutcome::Unchanged
        )
    };
    objects.iter().find(exists).map_or(Ok(()), |object| {
        Err(already_exists(&ObjectName::new(object.kind, &object.name)))
    })
}

fn already_exists(object: &ObjectName) -> ApiError {
    in_use(format!("{object} already exists"))
}

async fn plan_document<'a>(
    services: &Services,
    access: &'a Access<'a>,
    plan: &mut Plan<'a>,
    document: &Document,
) -> Result<AppliedObject, ApiError> {
    let name = &document.name;
    let found = Found::named(access.snapshot(), name);
    // The response and the errors say what the object and its stream are like.
    if let Some(found) = found {
        found.require_reading(access)?;
    } else {
        let stream = access.stream_named(&document.stream);
        access.require(Action::DescribeStreamSummary.permission(), &stream)?;
    }

    let origin = services.status.origin(name);
    let privileged = document.privileged_field(&plan.snapshot, &origin);
    if let Some(field) = privileged {
        check_no_owner(origin.owner.as_deref())?;
        require_privilege(services, access, field)?;
    }
    document.check(&services.keys).map_err(validation)?;
    let changes = document
        .changes(&*services.entropy, &plan.snapshot, &origin, plan.now)
        .map_err(validation)?;
    let mut outcome = ApplyOutcome::Unchanged;
    let mut warnings = document.warnings(&changes, &plan.snapshot, &origin);
    let not_applied = document.not_applied(&plan.snapshot);
    if !changes.is_empty() {
        check_no_owner(origin.owner.as_deref())?;
        document.check_omissions(&changes).map_err(validation)?;
        outcome = found.map_or(ApplyOutcome::Created, |_| ApplyOutcome::Changed);
    }

    let subject = Subject {
        name: name.clone(),
        stream: document.stream.clone(),
        target: found.map_or_else(
            || new_target(access, document, plan.now),
            |it| it.target(access),
        ),
    };
    for change in changes {
        plan.add(subject.clone(), change).await?;
    }
    // A caller who may only read must not decide what the next manifest changes.
    let is_writer = outcome != ApplyOutcome::Unchanged
        || access.may(Action::UpdateShardCount.permission(), &subject.target);
    if is_writer
        && origin.owner.is_none()
        && let Some(completion) = document.completion(&plan.snapshot)
    {
        plan.completions.insert(subject.stream, completion);
    }
    let manifest = Found::named(&plan.snapshot, name).map(|it| it.manifest(services));
    if let Some(policy) = manifest
        .as_ref()
        .and_then(|it| it.pointer("/spec/resourcePolicy"))
    {
        warnings.extend(policy_warnings(&policy.to_string()));
    }
    Ok(AppliedObject {
        kind: name.kind,
        name: name.name.clone(),
        outcome,
        current: found.map(|it| it.manifest(services)),
        manifest,
        not_applied,
        warnings,
        runtime_api_port: None,
    })
}

/// A gateway of a cluster acts with its own `ServiceAccount`, which it must not lend to a caller.
fn require_privilege(
    services: &Services,
    access: &Access<'_>,
    field: &str,
) -> Result<(), ApiError> {
    if is_cluster(services) {
        return Err(validation(format!(
            "in a cluster, spec.{field} needs your own Kubernetes permissions: use `kubectl apply`"
        )));
    }
    access.require_admin_key().map_err(|error| {
        let advice = error.message.unwrap_or_default();
        denied(format!("the manifest changes spec.{field}. {advice}"))
    })
}

/// The target for the object of `document`, if it is created at `now`.
fn new_target<'a>(access: &'a Access<'_>, document: &Document, now: Timestamp) -> Target<'a> {
    let stream = access.stream_named(&document.stream);
    if document.name.kind == Kind::Queue {
        return access.new_queue(stream);
    }
    if let Some((stream_name, consumer)) = document.name.name.split_once('/')
        && let Ok(stream_name) = stream_name.parse()
        && let Ok(consumer) = consumer.parse()
    {
        return access.consumer_named(&stream_name, &consumer, now.as_secs());
    }
    stream
}
