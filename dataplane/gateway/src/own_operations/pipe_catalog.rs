//! `ApplyPipes`, `DeletePipe` and `GetPipes`: the manifests of a single server's pipes.
//!
//! Invariant: only the admin key reaches them. They are no [`super::OwnOperation`], so no permission grants them, and the
//! console cannot call them.

use anabranch_catalog::pipes::api::{
    ApplyPipesInput, ApplyPipesOutput, DeletePipeInput, GetPipesOutput,
};
use anabranch_catalog::pipes::{PipeCatalog, PipeCatalogError};
use anabranch_domain::access::Caller;
use anabranch_wire::{ApiError, ErrorKind};
use bytes::Bytes;

use super::{output, parse};
use crate::audit::AuditedCall;
use crate::services::Services;

/// A request is one write of the store.
const REQUEST_BYTES_MAX: usize = 4 << 20;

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

    /// Executes a request that is signed with the admin key.
    pub(crate) async fn execute(self, services: &Services, body: &[u8]) -> Result<Bytes, ApiError> {
        let catalog = catalog(services)?;
        let audit = |request: &[u8]| AuditedCall::begin("admin-key", self.label(), request);
        let (audited, result) = match self {
            Self::Apply => {
                let input = parse_apply(body)?;
                let audited = audit(input.names().to_string().as_bytes());
                (audited, apply(catalog, input).await)
            }
            Self::Delete => {
                let input: DeletePipeInput = parse(body)?;
                let audited = audit(body);
                let deleted = catalog.delete(input.pipe_name).await.map_err(api_error);
                (audited, deleted.map(|()| Bytes::from_static(b"{}")))
            }
            Self::Get => {
                let pipes = catalog.list().await.map_err(api_error)?;
                let pipes = pipes.iter().map(Into::into).collect();
                return output(&GetPipesOutput { pipes });
            }
        };
        audited.end(result.as_ref().err());
        result
    }

    /// The error for every other caller. A pipe that is not in the catalog needs no admin key to be deleted, which the
    /// command learns here.
    pub(crate) async fn deny(self, services: &Services, caller: &Caller, body: &[u8]) -> ApiError {
        let catalog = match catalog(services) {
            Ok(catalog) => catalog,
            Err(error) => return error,
        };
        if let (Self::Delete, Ok(input)) = (self, parse::<DeletePipeInput>(body))
            && let Ok(pipes) = catalog.list().await
            && pipes.iter().all(|it| it.name != input.pipe_name)
        {
            return api_error(PipeCatalogError::NotFound(input.pipe_name));
        }
        let message = "This needs the file admin-key of the server's data directory: name it with --data-dir or --admin-key.";
        let denial = ApiError::new(ErrorKind::AccessDeniedException, message);
        AuditedCall::begin(caller.user_arn().as_str(), self.label(), b"").end(Some(&denial));
        denial
    }
}

fn catalog(services: &Services) -> Result<&dyn PipeCatalog, ApiError> {
    services.pipes.as_deref().ok_or_else(|| {
        let message = "The pipes of a cluster are Kubernetes objects: use kubectl, or --namespace.";
        ApiError::new(ErrorKind::UnknownOperationException, message)
    })
}

fn parse_apply(body: &[u8]) -> Result<ApplyPipesInput, ApiError> {
    if body.len() > REQUEST_BYTES_MAX {
        let message = format!("The manifests of a request may have {REQUEST_BYTES_MAX} bytes.");
        return Err(ApiError::new(ErrorKind::ValidationException, message));
    }
    parse(body)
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
        PipeCatalogError::NotFound(_) => ErrorKind::ResourceNotFoundException,
        PipeCatalogError::Store(_) | PipeCatalogError::Unavailable(_) => {
            ErrorKind::ServiceUnavailable
        }
    };
    ApiError::new(kind, error.to_string())
}
