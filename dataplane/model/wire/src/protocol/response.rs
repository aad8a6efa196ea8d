//! A complete response of the protocol layer: status, content type and body.

use bytes::Bytes;

use crate::codec::Codec;
use crate::error::{ApiError, ErrorKind};

/// The response without the headers that all responses have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    /// AWS sends none with its XML errors and with empty bodies of this layer.
    pub content_type: Option<&'static str>,
    /// `x-amzn-errortype`; `None` where AWS responds without a codec.
    pub error_type: Option<&'static str>,
    /// Sent with its exact `content-length`.
    pub body: Bytes,
}

impl Response {
    /// An error in the request's codec.
    pub fn error(codec: Codec, error: &ApiError) -> Response {
        Response {
            status: error.status(),
            content_type: Some(codec.content_type()),
            error_type: Some(error.kind.name()),
            body: error.encode(codec),
        }
    }

    /// The body exceeds the server's limit. AWS sends the status only.
    pub const fn body_too_large() -> Response {
        Response::without_codec(413, "")
    }

    pub(super) const fn preflight() -> Response {
        Response::without_codec(200, "")
    }

    pub(super) const fn unknown_operation_xml() -> Response {
        Response::without_codec(404, "<UnknownOperationException/>\n")
    }

    pub(super) const fn no_operation_to_authorize() -> Response {
        Response::without_codec(
            403,
            "<AccessDeniedException>\n  <Message>Unable to determine service/operation name to be authorized</Message>\n</AccessDeniedException>\n",
        )
    }

    pub(super) fn older_protocol(status: u16, kind: ErrorKind) -> Response {
        let body = format!(
            r#"{{"Output":{{"__type":"com.amazon.coral.service#{kind}"}},"Version":"1.0"}}"#
        );
        Response {
            status,
            content_type: Some("application/json"),
            error_type: Some(kind.name()),
            body: Bytes::from(body),
        }
    }

    const fn without_codec(status: u16, body: &'static str) -> Response {
        Response {
            status,
            content_type: None,
            error_type: None,
            body: Bytes::from_static(body.as_bytes()),
        }
    }
}
