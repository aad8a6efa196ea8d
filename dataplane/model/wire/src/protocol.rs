//! The protocol layer in front of the operations: checks method, content type and target, with AWS's responses to bad
//! ones.
//!
//! AWS checks in this order. A client sees the order when a request has two faults:
//!
//! ```text
//! preflight → method → empty body → content type → body is a document → operation → signature → types → constraints
//! ```
//!
//! Parsing a document is expensive and nearly always succeeds, so a body is normally parsed once, when the operation is
//! decoded. Only a request that a later check refuses is parsed here first, because AWS would report a malformed body
//! before that refusal.

mod cors;
mod origin;
mod response;

pub use cors::{cors_headers, is_preflight};
pub use origin::Hosts;
pub use response::Response;

use crate::action::Action;
use crate::codec::{Codec, media_type};
use crate::decode::is_well_formed;
use crate::error::{ApiError, ErrorKind};

/// The parts of a request's head that select the operation.
#[derive(Debug, Clone, Copy, Default)]
pub struct Head<'a> {
    /// In capitals.
    pub method: &'a str,
    /// `Content-Type`.
    pub content_type: Option<&'a str>,
    /// `X-Amz-Target`.
    pub target: Option<&'a str>,
    /// `Origin`.
    pub origin: Option<&'a str>,
    /// `Access-Control-Request-Headers`.
    pub access_control_request_headers: Option<&'a str>,
    /// `Access-Control-Request-Method`.
    pub access_control_request_method: Option<&'a str>,
}

/// Returns the operation and the codec of a request, or the response that refuses it.
///
/// `Ok` does not mean that the body is a document: [`decode`](crate::decode) checks that. If the signature check fails
/// in between, [`signature_refusal`] selects the error.
pub fn classify(head: &Head<'_>, body: &[u8]) -> Result<(Action, Codec), Response> {
    if is_preflight(head) {
        return Err(Response::preflight());
    }
    if head.method != "POST" {
        return Err(Response::no_operation_to_authorize());
    }
    let content_type = media_type(head.content_type.unwrap_or_default());
    let codec = Codec::from_content_type(content_type);
    let action = head.target.and_then(Action::from_target);
    if body.is_empty() {
        return Err(empty_body(action, codec));
    }
    match (codec, action) {
        (Some(codec), Some(action)) => Ok((action, codec)),
        (Some(codec), None) => Err(unknown_operation(codec, body)),
        (None, _) if content_type == "application/json" => Err(plain_json(body)),
        (None, _) if names_an_operation(head.target) => Err(Response::unknown_operation_xml()),
        (None, _) => Err(Response::no_operation_to_authorize()),
    }
}

/// The error for a request whose signature was refused. AWS reports a malformed body before a bad signature.
pub fn signature_refusal(codec: Codec, body: &[u8], refusal: ApiError) -> ApiError {
    if is_well_formed(codec, body) {
        refusal
    } else {
        ApiError::bare(ErrorKind::SerializationException)
    }
}

/// AWS sends errors for empty bodies in CBOR, unless the request is JSON 1.1.
fn empty_body(action: Option<Action>, codec: Option<Codec>) -> Response {
    let kind = match action {
        Some(_) => ErrorKind::SerializationException,
        None => ErrorKind::UnknownOperationException,
    };
    Response::error(codec.unwrap_or(Codec::Cbor), &ApiError::bare(kind))
}

fn unknown_operation(codec: Codec, body: &[u8]) -> Response {
    let unknown = ApiError::bare(ErrorKind::UnknownOperationException);
    Response::error(codec, &signature_refusal(codec, body, unknown))
}

/// `application/json` belongs to an older protocol, which this server does not offer.
fn plain_json(body: &[u8]) -> Response {
    if is_well_formed(Codec::Json, body) {
        Response::older_protocol(404, ErrorKind::UnknownOperationException)
    } else {
        Response::older_protocol(400, ErrorKind::SerializationException)
    }
}

/// Whether the target has text on both sides of its first dot.
fn names_an_operation(target: Option<&str>) -> bool {
    let mut parts = target.unwrap_or_default().split('.');
    let mut is_given = || parts.next().is_some_and(|part| !part.is_empty());
    is_given() && is_given()
}
