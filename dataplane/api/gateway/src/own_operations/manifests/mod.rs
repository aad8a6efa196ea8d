//! `ApplyManifests`, `GetManifests` and `DeleteManifests`: manifests of all kinds, on a single server and in a cluster (ADR 36).
//!
//! ```text
//! documents ─► changes ─► permissions ─► trial on a copy of the snapshot ─► commit, unless it is a dry run
//! ```
//!
//! **Invariants:**
//! * Nothing is committed before every document of the call has passed the trial.
//! * A change needs the permission of the operation of Kinesis that makes the same change. What no such operation does needs the
//!   admin key of a single server, and is left to `kubectl` in a cluster.

mod apply;
mod delete;
mod formats;
mod found;
mod get;
mod permissions;
mod pipes;
mod plan;

use std::time::Duration;

use anabranch_catalog::manifests::api::{
    ApplyManifestsInput, DeleteManifestsInput, GetManifestsInput, ObjectName,
};
use anabranch_wire::{ApiError, ErrorKind};
use bytes::Bytes;
use serde_json::json;

use super::{output, parse};
use crate::access::{Access, Audit, Declaration};
use crate::request::errors::validation;
use crate::services::Services;

/// The objects of a request, and of a page.
const OBJECTS_MAX: usize = 500;
/// How long a dry run waits for the backlog of a queue, and for the lists of pipes and applications.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) enum ManifestRequest {
    Apply(ApplyManifestsInput),
    Delete(DeleteManifestsInput),
    Get(GetManifestsInput),
}

impl ManifestRequest {
    pub(super) fn parse_apply(body: &[u8]) -> Result<Self, ApiError> {
        let input: ApplyManifestsInput = parse(body)?;
        check_count(input.manifests.len())?;
        Ok(Self::Apply(input))
    }

    pub(super) fn parse_delete(body: &[u8]) -> Result<Self, ApiError> {
        let input: DeleteManifestsInput = parse(body)?;
        check_count(input.objects.len())?;
        Ok(Self::Delete(input))
    }

    /// The permissions depend on what differs, so the operation asks for each change. The line of the call has only names.
    pub(super) fn declare<'a>(&self, access: &Access<'_>, name: &'static str) -> Declaration<'a> {
        let audit = match self {
            Self::Apply(input) if !input.dry_run => {
                let names = input.manifests.iter().flat_map(ObjectName::of);
                audit_of(names)
            }
            Self::Delete(input) if !input.dry_run => audit_of(input.objects.iter().cloned()),
            Self::Apply(_) | Self::Delete(_) | Self::Get(_) => Audit::Never,
        };
        if access.require_admin_key().is_ok() {
            Declaration::for_admin_key(name, audit)
        } else {
            Declaration::for_every_caller(name, audit)
        }
    }

    pub(super) async fn run(
        self,
        services: &Services,
        access: &Access<'_>,
    ) -> Result<Bytes, ApiError> {
        // An outdated snapshot would show missing objects and wrong owners.
        if !services.catalog.is_current() {
            let message = "The stream catalog is temporarily unavailable. Retry the request.";
            return Err(ApiError::new(ErrorKind::ServiceUnavailable, message));
        }
        match self {
            Self::Apply(input) => output(&apply::apply(services, access, input).await?),
            Self::Delete(input) => output(&delete::delete(services, access, input).await?),
            Self::Get(input) => output(&get::get(services, access, &input)?),
        }
    }
}

fn check_count(objects: usize) -> Result<(), ApiError> {
    if objects > OBJECTS_MAX {
        return Err(validation(format!(
            "A request may have {OBJECTS_MAX} objects, and this one has {objects}: split it."
        )));
    }
    Ok(())
}

fn audit_of(objects: impl Iterator<Item = ObjectName>) -> Audit {
    let names: Vec<_> = objects.map(|it| it.to_string()).collect();
    Audit::Always(json!(names).to_string().into_bytes())
}

/// Puts the name of the object before the message.
fn about(object: &ObjectName, error: ApiError) -> ApiError {
    let message = error.message.unwrap_or_else(|| "it failed".to_owned());
    ApiError::new(error.kind, format!("{object}: {message}"))
}

/// Fails for an object that has an owner, who would undo the change.
fn check_no_owner(owner: Option<&str>) -> Result<(), ApiError> {
    owner.map_or(Ok(()), |name| {
        Err(validation(format!("it belongs to {name}: change it there")))
    })
}

/// Only a single server has its pipes in the gateway.
fn is_cluster(services: &Services) -> bool {
    services.pipes.is_none()
}
