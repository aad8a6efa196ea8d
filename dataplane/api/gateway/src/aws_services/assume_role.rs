//! `AssumeRoleWithWebIdentity` of STS. The request has no signature: its token authenticates it.

use anabranch_wire::protocol::Response;
use anabranch_wire::service::ServiceCall;
use anabranch_wire::sts::{AssumeRoleInput, AssumeRoleOutput};
use anabranch_wire::{ApiError, ErrorKind};
use bytes::Bytes;
use tracing::debug;

use super::ASSUME_ROLE;
use crate::audit::AuditedCall;
use crate::credentials::Session;
use crate::http::{Authenticator, VerifiedToken};
use crate::services::Services;

pub(crate) fn execute(
    services: &Services,
    authenticator: &Authenticator,
    call: &ServiceCall,
    form: &[u8],
) -> Result<Response, ApiError> {
    let input = AssumeRoleInput::parse(form)?;
    let now = services.now();
    let VerifiedToken { subject, audience } = authenticator
        .verify_web_identity(&input.token, now)
        .inspect_err(|error| debug!(%error, "web identity token rejected"))?;
    let session = Session::new(&input, subject, now, &*services.entropy);
    let token = session.seal(&services.token_key, &*services.entropy)?;
    let request = serde_json::json!({"RoleArn": session.role_arn, "RoleSessionName": session.name});
    let audited = AuditedCall::begin(
        &session.subject,
        ASSUME_ROLE,
        request.to_string().as_bytes(),
    );
    // One message for both causes, so that the names of roles stay private.
    let caller = authenticator.caller_of(&session).ok_or_else(|| {
        let message = format!(
            "Not authorized to perform {ASSUME_ROLE}: the role {} does not exist, or its serviceAccounts do not include {}.",
            session.role_arn, session.subject
        );
        ApiError::new(ErrorKind::AccessDenied, message)
    });
    audited.end(caller.as_ref().err());
    let caller = caller?;
    let expires = i64::try_from(session.expires.as_secs())
        .ok()
        .and_then(|secs| jiff::Timestamp::from_second(secs).ok())
        .ok_or_else(|| ApiError::bare(ErrorKind::InternalFailure))?;
    let role = session.role_arn.rsplit('/').next().unwrap_or_default();
    let output = AssumeRoleOutput {
        access_key_id: &session.access_key_id,
        secret_access_key: &session.secret,
        session_token: &token,
        expiration: &expires.to_string(),
        subject: &session.subject,
        audience,
        assumed_role_arn: caller.user_arn().as_str(),
        assumed_role_id: &format!("{role}:{}", session.name),
    };
    Ok(call.success(Bytes::new(), &output.to_xml()))
}
