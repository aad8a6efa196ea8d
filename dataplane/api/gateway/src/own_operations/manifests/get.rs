//! `GetManifests`: the manifests of one kind, with their owners.

use anabranch_catalog::manifests::api::{
    GetManifestsInput, GetManifestsOutput, Kind, ObjectName, StoredObject,
};
use anabranch_wire::{ApiError, ErrorKind};

use super::OBJECTS_MAX;
use super::found::{Found, describing, missing_target};
use super::pipes::{Pipes, is_of_pipes};
use crate::access::Access;
use crate::own_operations::OwnOperation;
use crate::services::Services;

pub(super) fn get(
    services: &Services,
    access: &Access<'_>,
    input: &GetManifestsInput,
) -> Result<GetManifestsOutput, ApiError> {
    let kind = input.kind;
    if let (Kind::Pipe, Some(name)) = (kind, &input.name)
        && is_known_to_be_missing(services, access, name)
    {
        return Err(missing(&ObjectName::new(kind, name)));
    }
    let pipes = is_of_pipes(kind)
        .then(|| Pipes::open(services, access, "get"))
        .transpose()?;
    if let Some(name) = &input.name {
        let object = ObjectName::new(kind, name);
        let found = match &pipes {
            Some(pipes) => pipes.find(&object),
            None => one(services, access, &object)?,
        };
        return Ok(page([found.ok_or_else(|| missing(&object))?].into_iter()));
    }

    // The token is the last name of the page before, which the caller has seen.
    let after = input.next_token.as_deref().unwrap_or_default();
    if let Some(pipes) = pipes {
        let names = pipes.names(kind).into_iter();
        let later = names.filter(|name| *name > after);
        return Ok(page(
            later.filter_map(|name| pipes.find(&ObjectName::new(kind, name))),
        ));
    }
    let streams = access.snapshot().streams.values();
    let mut all: Vec<_> = streams
        .filter(|stream| !stream.name.is_internal())
        .flat_map(|stream| Found::parts(stream, kind))
        .filter(|found| found.name().name.as_str() > after)
        .collect();
    all.sort_by_cached_key(|found| found.name());
    let visible = all
        .into_iter()
        .filter(|found| access.may(describing(kind).permission(), &found.target(access)));
    Ok(page(visible.map(|found| stored(services, access, found))))
}

fn missing(object: &ObjectName) -> ApiError {
    let message = format!("{object} does not exist.");
    ApiError::new(ErrorKind::ResourceNotFoundException, message)
}

/// A pipe without a manifest on the server has only its position, and `WritePipeState` deletes that without the admin key.
fn is_known_to_be_missing(services: &Services, access: &Access<'_>, pipe: &str) -> bool {
    let permission = OwnOperation::WritePipeState.permission();
    access.may(permission, &access.all_streams())
        && services.pipes.as_ref().is_some_and(|catalog| {
            let pipes = catalog.current().pipes;
            pipes.iter().all(|it| it.name != pipe)
        })
}

fn one(
    services: &Services,
    access: &Access<'_>,
    object: &ObjectName,
) -> Result<Option<StoredObject>, ApiError> {
    let Some(found) = Found::named(access.snapshot(), object) else {
        let action = describing(object.kind).permission();
        access.require(action, &missing_target(access, object))?;
        return Ok(None);
    };
    found.require_reading(access)?;
    Ok(Some(stored(services, access, found)))
}

fn stored(services: &Services, access: &Access<'_>, found: Found<'_>) -> StoredObject {
    let object = found.name();
    let denial = found.require_reading(access).err();
    StoredObject {
        uid: found.uid(),
        owner: services.status.origin(&object).owner,
        manifest: denial.is_none().then(|| found.manifest(services)),
        error: denial.and_then(|it| it.message),
        kind: object.kind,
        name: object.name,
    }
}

fn page(mut all: impl Iterator<Item = StoredObject>) -> GetManifestsOutput {
    let objects: Vec<_> = all.by_ref().take(OBJECTS_MAX).collect();
    let last = all.next().and(objects.last());
    GetManifestsOutput {
        next_token: last.map(|it| it.name.clone()),
        objects,
    }
}
