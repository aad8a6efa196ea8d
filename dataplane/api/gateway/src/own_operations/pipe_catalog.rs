//! `ApplyPipes`, `DeletePipe` and `GetPipes`: the manifests of a single server's pipes.
//!
//! Invariant: only the admin key reaches them. They are no [`super::OwnOperation`], so no permission grants them, and the
//! console cannot call them.

use anabranch_access::Caller;
use anabranch_catalog::pipes::api::{
    ApplyPipesInput, ApplyPipesOutput, DeletePipeInput, GetPipesOutput,
};
use anabranch_catalog::pipes::{PipeCatalog, PipeCatalogError};
use anabranch_wire::{ApiError, ErrorKind, own_limits};
use bytes::Bytes;

use super::{OwnOperation, output, parse};
use crate::access::{Access, Audit, Authorized, Declaration};
use crate::services::Services;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CatalogOperation {
    Apply,
    Delete,
    Get,
}

impl CatalogOperation {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        match name {
            "ApplyPipes" => Some(Self::Apply),
            "DeletePipe" => Some(Self::Delete),
            "GetPipes" => Some(Self::Get),
            _ => None,
        }
    }

    /// The name in metrics and in the audit log.
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Apply => "anabranch:ApplyPipes",
            Self::Delete => "anabranch:DeletePipe",
            Self::Get => "anabranch:GetPipes",
        }
    }

    pub(crate) async fn execute(
        self,
        services: &Services,
        caller: &Caller,
        body: &[u8],
    ) -> Result<Authorized<Bytes>, ApiError> {
        let catalog = catalog(services)?;
        match self {
            Self::Apply if caller.has_admin_key() => own_limits::check_size(body)?,
            _ => own_limits::check(body)?,
        }
        let access = Access::new(services, caller);
        if self != Self::Get {
            services.pipe_orders.note();
        }
        let admit = |audit| access.admit(&Declaration::for_admin_key(self.label(), audit));
        match self {
            Self::Apply => {
                // The manifests of another caller are not read, and the line has no value of a Secret.
                let input = caller
                    .has_admin_key()
                    .then(|| parse::<ApplyPipesInput>(body))
                    .transpose()?
                    .unwrap_or_default();
                let admitted = admit(Audit::Always(input.names().to_string().into()))?;
                admitted.finish(apply(catalog, input).await)
            }
            Self::Delete => {
                let input: DeletePipeInput = parse(body)?;
                if !caller.has_admin_key() {
                    check_in_catalog(catalog, &access, &input.pipe_name).await?;
                }
                let admitted = admit(Audit::Always(body.to_vec()))?;
                let deleted = catalog.delete(input.pipe_name).await.map_err(api_error);
                admitted.finish(deleted.map(|()| Bytes::from_static(b"{}")))
            }
            Self::Get => {
                // The manifests have no secrets, so only an attempt without the key is worth a line.
                let audit = if caller.has_admin_key() {
                    Audit::Never
                } else {
                    Audit::Always(Vec::new())
                };
                let admitted = admit(audit)?;
                admitted.finish(get(catalog).await)
            }
        }
    }
}

/// A pipe that is not in the catalog is deleted with `WritePipeState` and without the admin key. The command learns that
/// here, if it has that permission.
async fn check_in_catalog(
    catalog: &dyn PipeCatalog,
    access: &Access<'_>,
    pipe: &str,
) -> Result<(), ApiError> {
    if access.may(
        OwnOperation::WritePipeState.permission(),
        &access.all_streams(),
    ) && let Ok(pipes) = catalog.list().await
        && pipes.iter().all(|it| it.name != pipe)
    {
        return Err(api_error(PipeCatalogError::NotFound(pipe.to_owned())));
    }
    Ok(())
}

async fn get(catalog: &dyn PipeCatalog) -> Result<Bytes, ApiError> {
    let pipes = catalog
        .list()
        .await
        .map_err(api_error)?
        .iter()
        .map(Into::into)
        .collect();
    output(&GetPipesOutput { pipes })
}

fn catalog(services: &Services) -> Result<&dyn PipeCatalog, ApiError> {
    services.pipes.as_deref().ok_or_else(|| {
        let message = "The pipes of a cluster are Kubernetes objects: use kubectl, or --namespace.";
        ApiError::new(ErrorKind::UnknownOperationException, message)
    })
}

async fn apply(catalog: &dyn PipeCatalog, input: ApplyPipesInput) -> Result<Bytes, ApiError> {
    let pipes = input.parsed_pipes().map_err(api_error)?;
    let applied = catalog.apply(pipes, input.secrets).await;
    output(&ApplyPipesOutput {
        applied: applied.map_err(api_error)?,
    })
}

#[allow(clippy::needless_pass_by_value, reason = "for `map_err`")]
pub(super) fn api_error(error: PipeCatalogError) -> ApiError {
    let kind = match error {
        PipeCatalogError::Rejected(_) => ErrorKind::ValidationException,
        PipeCatalogError::Denied(_) => ErrorKind::LimitExceededException,
        PipeCatalogError::NotFound(_) => ErrorKind::ResourceNotFoundException,
        PipeCatalogError::Store(_) | PipeCatalogError::Unavailable(_) => {
            ErrorKind::ServiceUnavailable
        }
    };
    ApiError::new(kind, error.to_string())
}
