//! Executes operations for the pages.

use std::sync::Arc;

use anabranch_gateway::{AuditedCall, is_read_only};
use anabranch_wire::{Action, ApiError, Codec, ErrorKind};
use axum::extract::{Path, Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use flate2::Compression;

use crate::pages::{accepts_gzip, zip};

/// The status of 10,000 streams has 2.4 MB, and compressed a tenth of it.
const ZIPPED_BYTES_MIN: usize = 16 << 10;

/// Browsers send this header only from pages of this server, so that other sites cannot call the API for a user.
const OWN_HEADER: &str = "x-console";

/// Executes one operation for the user of the session.
pub(crate) async fn call(
    State(state): State<Arc<crate::State>>,
    Path(operation): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let caller = match state.caller(&headers).await {
        Ok(Some(caller)) => caller,
        Ok(None) => return StatusCode::UNAUTHORIZED.into_response(),
        Err(error) => return refused(&error),
    };
    if state.console.is_read_only && !is_read_only(&operation) {
        let message = "The console is read-only on this server (--console read-only).";
        let denial = ApiError::new(ErrorKind::AccessDeniedException, message);
        let permission = match Action::from_name(&operation) {
            Some(action) => action.permission().to_owned(),
            None => format!(
                "anabranch:{}",
                &operation[..operation.floor_char_boundary(64)]
            ),
        };
        // Without the request, which can be a record.
        AuditedCall::begin(caller.user_arn().as_str(), &permission, b"").end(Some(&denial));
        return refused(&denial);
    }
    match state.console.gateway.call(&caller, &operation, &body).await {
        Ok(output) => succeeded(&headers, output),
        Err(error) => refused(&error),
    }
}

fn succeeded(request: &HeaderMap, output: Bytes) -> Response {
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
    let console = &state.console;
    let headers = request.headers();
    let is_anonymous = console.gateway.authenticator.anonymous_caller().is_some();
    if let Err(denial) = console.hosts.check(request.uri(), headers, is_anonymous) {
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
