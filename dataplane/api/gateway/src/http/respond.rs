//! Creates HTTP responses from operation outputs and errors.

use anabranch_domain::Timestamp;
use anabranch_wire::protocol::{self, Head};
use anabranch_wire::shapes::PutRecordsOutput;
use anabranch_wire::{Action, Codec, service};
use axum::body::Body;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, DATE, HeaderName, HeaderValue};
use axum::http::{Response, StatusCode};
use futures_util::stream;
use jiff::fmt::rfc2822::DateTimePrinter;

use super::RequestId;
use crate::deliveries::Deliveries;
use crate::operations::OperationOutput;
use crate::response_budget::SMALL_RESPONSE_BYTES;

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");
const EXTENDED_ID: HeaderName = HeaderName::from_static("x-amz-id-2");
const ERROR_TYPE: HeaderName = HeaderName::from_static("x-amzn-errortype");
const CHECKSUM: HeaderName = HeaderName::from_static("x-amz-crc32");
const KEY_ORDER: HeaderName = HeaderName::from_static(PutRecordsOutput::KEY_ORDER_HEADER);
/// Required in responses of Smithy RPC v2.
const SMITHY_PROTOCOL: HeaderName = HeaderName::from_static("smithy-protocol");
/// Without it, nginx holds events back until its buffer is full.
const PROXY_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");
const EVENT_STREAM: HeaderValue = HeaderValue::from_static("application/vnd.amazon.eventstream");

/// The response of a successful operation.
pub(crate) fn success(
    deliveries: &Deliveries,
    action: Option<Action>,
    codec: Codec,
    output: OperationOutput,
) -> Response<Body> {
    let (length, body) = match output {
        OperationOutput::Records(holder, bytes) if bytes.len() > SMALL_RESPONSE_BYTES => (
            bytes.len(),
            deliveries.body(holder, stream::iter([Ok(bytes)])),
        ),
        OperationOutput::Body(bytes) | OperationOutput::Records(_, bytes) => {
            (bytes.len(), Body::from(bytes))
        }
        OperationOutput::EventStream(holder, frames) => {
            let mut response = Response::new(deliveries.body(holder, frames));
            let headers = response.headers_mut();
            headers.insert(CONTENT_TYPE, EVENT_STREAM);
            headers.insert(PROXY_BUFFERING, HeaderValue::from_static("no"));
            return response;
        }
    };
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(codec.content_type()));
    headers.insert(CONTENT_LENGTH, HeaderValue::from(length));
    if action == Some(Action::PutRecords) {
        headers.insert(KEY_ORDER, HeaderValue::from_static("kept"));
    }
    response
}

/// An error, or the response of another service.
pub(crate) fn complete(complete: protocol::Response, head: &Head<'_>) -> Response<Body> {
    let checksum = service::response_checksum(head, &complete.body);
    let length = HeaderValue::from(complete.body.len());
    let mut response = Response::new(Body::from(complete.body));
    *response.status_mut() =
        StatusCode::from_u16(complete.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.insert(CONTENT_LENGTH, length);
    if let Some(content_type) = complete.content_type {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        if content_type == "application/cbor" {
            headers.insert(SMITHY_PROTOCOL, HeaderValue::from_static("rpc-v2-cbor"));
        }
    }
    if let Some(checksum) = checksum {
        headers.insert(CHECKSUM, HeaderValue::from(checksum));
    }
    if let Some(error_type) = complete.error_type {
        headers.insert(ERROR_TYPE, HeaderValue::from_static(error_type));
    }
    response
}

/// Adds the request IDs, the date and the CORS headers.
pub(crate) fn with_common_headers(
    mut response: Response<Body>,
    id: &RequestId,
    head: &Head<'_>,
    now: Timestamp,
) -> Response<Body> {
    let headers = response.headers_mut();
    let mut insert = |name: HeaderName, value: &str| {
        // Cannot fail: the values are fixed, or copied from a request header.
        if let Ok(value) = HeaderValue::from_str(value) {
            headers.insert(name, value);
        }
    };
    insert(REQUEST_ID, id.as_str());
    // SDKs correct their signing time by the date. hyper's cached date freezes after the clock has stepped back.
    if let Some(date) = http_date(now) {
        insert(DATE, &date);
    }
    if !protocol::is_preflight(head) {
        insert(EXTENDED_ID, &id.extended());
    }
    for (name, value) in protocol::cors_headers(head) {
        if let Ok(name) = HeaderName::from_bytes(name.as_bytes()) {
            insert(name, value);
        }
    }
    response
}

fn http_date(now: Timestamp) -> Option<String> {
    let now = jiff::Timestamp::from_second(i64::try_from(now.as_secs()).ok()?).ok()?;
    DateTimePrinter::new()
        .timestamp_to_rfc9110_string(&now)
        .ok()
}
