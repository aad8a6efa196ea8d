//! Authorization of every operation: those of Kinesis, of the other AWS services, and Anabranch's own.
//!
//! ```text
//! request ─► Declaration { actions, targets, audit } ─► Access::admit ─► Admitted::finish(result) ─► Authorized<output>
//!                                                          └─► anabranch_access::decide
//! ```
//!
//! **Invariants:**
//! * A dispatcher returns [`Authorized`] output, which only an admitted operation yields. So an operation without a
//!   declaration does not compile.
//! * An operation that lists or looks up something asks [`Access`] about each item, so the same function decides.
//! * For a stream or table that does not exist, its name alone decides, so that an error does not reveal which ones exist.

mod declaration;
pub(crate) mod kinesis;
mod target;

use std::sync::Arc;

use anabranch_access::{Caller, Owner, Policies, RelatedPolicy, Resource, ResourcePolicy, decide};
use anabranch_domain::StreamName;
use anabranch_domain::catalog::Snapshot;
use anabranch_wire::{Action, ApiError, ErrorKind};
use tracing::error;

use self::declaration::Need;
pub(crate) use self::declaration::{Audit, Declaration};
pub(crate) use self::target::Target;
use crate::audit::AuditedCall;
use crate::request::errors;
use crate::services::Services;

/// The user in the audit lines of the operations that need the admin key.
const ADMIN_KEY_USER: &str = "admin-key";

/// What one caller may do, by one version of the catalog.
pub(crate) struct Access<'a> {
    services: &'a Services,
    caller: &'a Caller,
    snapshot: Arc<Snapshot>,
}

/// A call whose caller has the declared permissions.
#[must_use]
pub(crate) struct Admitted {
    audited: Option<Box<AuditedCall>>,
}

/// The output of an admitted call.
pub(crate) struct Authorized<T>(T);

impl<'a> Access<'a> {
    pub(crate) fn new(services: &'a Services, caller: &'a Caller) -> Self {
        Self {
            services,
            caller,
            snapshot: services.snapshot(),
        }
    }

    pub(crate) fn caller(&self) -> &'a Caller {
        self.caller
    }

    /// Checks the permissions of a call, and begins its audit line.
    pub(crate) fn admit(&self, declaration: &Declaration<'_>) -> Result<Admitted, ApiError> {
        let checked = declaration.needs.iter().try_for_each(|it| self.meet(it));
        let audited = self.audit(declaration, checked.as_ref().err());
        if let Err(error) = checked {
            if let Some(audited) = audited {
                audited.end(Some(&error));
            }
            return Err(error);
        }
        let audited = audited.map(Box::new);
        Ok(Admitted { audited })
    }

    /// Fails unless the caller may perform `action` on `target`.
    pub(crate) fn require(&self, action: &str, target: &Target<'_>) -> Result<(), ApiError> {
        let decided = decide(self.caller, action, &target.resource, &policies(target)?);
        decided.map_err(|denial| denied(denial.to_string()))
    }

    /// Fails unless the caller has the admin key of a single server.
    pub(crate) fn require_admin_key(&self) -> Result<(), ApiError> {
        self.meet(&Need::AdminKey)
    }

    /// The version of the catalog whose policies decide.
    pub(crate) fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    pub(crate) fn may(&self, action: &str, target: &Target<'_>) -> bool {
        self.require(action, target).is_ok()
    }

    /// Whether the caller may perform `action` on the stream with this name, which need not exist. For filters: what
    /// names no stream of a user belongs to no stream.
    pub(crate) fn may_on_stream(&self, action: Action, stream: &str) -> bool {
        match stream.parse::<StreamName>() {
            Ok(name) if !name.is_internal() => {
                self.may(action.permission(), &self.stream_named(stream))
            }
            _ => self.is_unlimited(),
        }
    }

    /// Whether the caller is of this account and has no `allow` list. Only such a caller sees what belongs to no stream.
    pub(crate) fn is_unlimited(&self) -> bool {
        self.caller.is_unlimited_in(self.snapshot.account.id)
    }

    fn meet(&self, need: &Need<'_>) -> Result<(), ApiError> {
        match need {
            Need::Permission { action, target } => {
                self.require(action, target)?;
                match &target.resource {
                    // The operation must not find a queue that has appeared since, because its stream was not checked.
                    Resource::Queue(queue) if queue.owner == Owner::Unknown => {
                        Err(errors::queue_not_found(&queue.name))
                    }
                    _ => Ok(()),
                }
            }
            Need::AdminKey if self.caller.has_admin_key() => Ok(()),
            Need::AdminKey => Err(denied(
                "This needs the file admin-key of the server's data directory: name it with --data-dir or --admin-key.",
            )),
        }
    }

    fn audit(
        &self,
        declaration: &Declaration<'_>,
        denial: Option<&ApiError>,
    ) -> Option<AuditedCall> {
        let request = match &declaration.audit {
            Audit::Never => return None,
            Audit::Always(request) | Audit::Routine(request) => request,
        };
        let user = match declaration.needs.first() {
            Some(Need::AdminKey) if denial.is_none() => ADMIN_KEY_USER,
            _ => self.caller.user_arn().as_str(),
        };
        let audited =
            AuditedCall::begin(user, declaration.operation, request).on(&declaration.resources());
        Some(match declaration.audit {
            Audit::Routine(_) => audited.among(&self.services.routine_changes),
            Audit::Always(_) | Audit::Never => audited,
        })
    }
}

impl Admitted {
    /// Ends the audit line with the outcome of the operation.
    pub(crate) fn finish<T>(self, result: Result<T, ApiError>) -> Result<Authorized<T>, ApiError> {
        if let Some(audited) = self.audited {
            audited.end(result.as_ref().err());
        }
        result.map(Authorized)
    }

    /// The same for an operation whose failure is a complete response.
    pub(crate) fn fail_with<T>(self, response: T) -> Authorized<T> {
        if let Some(audited) = self.audited {
            audited.fail();
        }
        Authorized(response)
    }
}

impl<T> Authorized<T> {
    pub(crate) fn map<U>(self, convert: impl FnOnce(T) -> U) -> Authorized<U> {
        Authorized(convert(self.0))
    }

    pub(crate) fn into_output(self) -> T {
        self.0
    }
}

fn policies(target: &Target<'_>) -> Result<Policies, ApiError> {
    let mut related = Vec::new();
    for other in &target.related {
        related.extend(parse_policy(other)?.map(|policy| RelatedPolicy {
            resource: other.resource.clone(),
            policy,
        }));
    }
    Ok(Policies {
        own: parse_policy(target)?,
        related,
    })
}

fn parse_policy(target: &Target<'_>) -> Result<Option<ResourcePolicy>, ApiError> {
    let parsed = target.policy.map(ResourcePolicy::parse).transpose();
    parsed.map_err(|damaged| {
        // `PutResourcePolicy` accepts only valid policies. Ignoring a corrupt one could grant access that it denies.
        error!(arn = %target.resource, %damaged, "stored resource policy cannot be read");
        ApiError::bare(ErrorKind::InternalFailure)
    })
}

pub(crate) fn denied(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorKind::AccessDeniedException, message)
}
