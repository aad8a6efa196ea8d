//! Executes operations for the pages.

use std::sync::Arc;

use anabranch_access::Caller;
use anabranch_gateway::{AuditedCall, Gateway, is_read_only};
use anabranch_wire::{Action, ApiError, Codec, ErrorKind};
use axum::extract::{Path, Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use flate2::Compression;

use crate::decoded::with_decoded_records;
use crate::pages::{accepts_gzip, zip};
use crate::trial;

/// The status of 10,000 streams has 2.4 MB, and compressed a tenth of it.
const ZIPPED_BYTES_MIN: usize = 16 << 10;

/// Browsers send this header only from pages of this server, so that other sites cannot call the API for a user.
const OWN_HEADER: &str = "x-console";

/// A call with a valid signature in this header has the permissions of a single server's admin key (ADR 24).
const ADMIN_HEADER: &str = "x-console-admin";

/// Executes one operation for the user of the session.
pub(crate) async fn call(
    State(state): State<Arc<crate::State>>,
    Path(operation): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let user = match state.caller(&headers).await {
        Ok(Some(user)) => user,
        Ok(None) => return StatusCode::UNAUTHORIZED.into_response(),
        Err(error) => return refused(&error),
    };
    if state.console.is_read_only && !is_read_only(&operation) {
        let message = "The console is read-only on this server (--console read-only).";
        let denial = ApiError::new(ErrorKind::AccessDeniedException, message);
        return deny(&user, &operation, &denial);
    }
    let gateway = &state.console.gateway;
    let caller = match headers.get(ADMIN_HEADER) {
        None => user,
        Some(signature) if is_signed_by_admin(gateway, signature, &operation, &body) => {
            Caller::admin(gateway.services.snapshot().account.id)
        }
        Some(_) => {
            let message = "This is not the admin key of the server, or the clocks of the browser and the server differ.";
            let denial = ApiError::new(ErrorKind::AccessDeniedException, message);
            return deny(&user, &operation, &denial);
        }
    };
    let result = if operation == trial::OPERATION {
        trial::call(state.console.trials.as_deref(), &caller, &body).await
    } else {
        gateway.call(&caller, &operation, &body).await
    };
    match result {
        Ok(output) if operation == Action::ReceiveDeadLetterQueueRecords.name() => {
            succeeded(&headers, with_decoded_records(&output).unwrap_or(output))
        }
        Ok(output) => succeeded(&headers, output),
        Err(error) => refused(&error),
    }
}

fn is_signed_by_admin(
    gateway: &Gateway,
    signature: &HeaderValue,
    operation: &str,
    body: &[u8],
) -> bool {
    match (&gateway.admin_key, signature.to_str(), str::from_utf8(body)) {
        (Some(key), Ok(signature), Ok(body)) => {
            key.has_signed_in_console(signature, operation, body, gateway.services.now())
        }
        _ => false,
    }
}

/// Writes the audit line of a call that does not reach the gateway.
fn deny(user: &Caller, operation: &str, denial: &ApiError) -> Response {
    let permission = match Action::from_name(operation) {
        Some(action) => action.permission().to_owned(),
        None => format!(
            "anabranch:{}",
            &operation[..operation.floor_char_boundary(64)]
        ),
    };
    // Without the request, which can be a record or a Secret.
    AuditedCall::begin(user.user_arn().as_str(), &permission, b"").end(Some(denial));
    refused(denial)
}

pub(crate) fn succeeded(request: &HeaderMap, output: Bytes) -> Response {
    let headers = [(header::CONTENT_TYPE, "application/json")];
    if output.len() >= ZIPPED_BYTES_MIN
        && accepts_gzip(request)
        && let Ok(zipped) = zip(&output, Compression::fast())
    {
        let encoding = [(header::CONTENT_ENCODING, "gzip")];
        return (headers, encoding, zipped).into_response();
    }
    (headers, output).into_response()
}

/// Denies requests of other sites.
pub(crate) async fn guard(
    State(state): State<Arc<crate::State>>,
    request: Request,
    next: Next,
) -> Response {
    let gateway = &state.console.gateway;
    let headers = request.headers();
    let is_anonymous = gateway.authenticator.anonymous_caller().is_some();
    if let Err(denial) = gateway.hosts.check(request.uri(), headers, is_anonymous) {
        return refused(&denial);
    }
    if !matches!(*request.method(), Method::GET | Method::HEAD) && !headers.contains_key(OWN_HEADER)
    {
        let message = format!("The header {OWN_HEADER} is missing.");
        return refused(&ApiError::new(ErrorKind::AccessDeniedException, message));
    }
    next.run(request).await
}

pub(crate) fn refused(error: &ApiError) -> Response {
    let status = StatusCode::from_u16(error.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = [(header::CONTENT_TYPE, "application/json")];
    (status, headers, error.encode(Codec::Json)).into_response()
}
