//! Tells the requests of other AWS services apart from those of Kinesis, which arrive at the same port.
//!
//! AWS has four ways to name an operation. The signature names the service in any case.
//!
//! | Protocol | Operation |
//! |---|---|
//! | JSON | `X-Amz-Target: DynamoDB_20120810.GetItem` |
//! | CBOR ([Smithy RPC v2](https://smithy.io/2.0/additional-specs/protocols/smithy-rpc-v2.html)) | path `/service/SERVICE/operation/OPERATION` |
//! | Query | the form fields `Action` and `Version` |
//! | REST | method and path; none of the services here uses it |

use bytes::Bytes;

use crate::codec::{Codec, media_type};
use crate::error::{ApiError, ErrorKind};
use crate::protocol::{Head, Response};
use crate::query_form;

/// The prefix of `X-Amz-Target` for Anabranch's own operations, which are signed like those of Kinesis.
pub const OWN_TARGET_PREFIX: &str = "Anabranch_20261201";
const DYNAMODB_TARGET: &str = "DynamoDB_20120810.";
const CLOUDWATCH_SERVICE: &str = "GraniteServiceVersion20100801";
const CLOUDWATCH_VERSION: &str = "2010-08-01";
const STS_VERSION: &str = "2011-06-15";

/// An AWS service that this server answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    Kinesis,
    DynamoDb,
    CloudWatch,
    Sts,
}

impl Service {
    pub const ALL: [Self; 4] = [Self::Kinesis, Self::DynamoDb, Self::CloudWatch, Self::Sts];

    /// The name in the scope of a signature.
    pub const fn signing_name(self) -> &'static str {
        match self {
            Self::Kinesis => "kinesis",
            Self::DynamoDb => "dynamodb",
            Self::CloudWatch => "monitoring",
            Self::Sts => "sts",
        }
    }
}

/// A request to another service than Kinesis, or for one of Anabranch's own operations.
#[derive(Debug, Clone, PartialEq)]
pub struct ServiceCall {
    pub service: Service,
    pub operation: String,
    pub protocol: ServiceProtocol,
}

/// How a request is encoded, and its response.
#[derive(Debug, Clone, PartialEq)]
pub enum ServiceProtocol {
    Json,
    Cbor,
    Query,
}

impl ServiceCall {
    /// Returns the call if the request belongs to DynamoDB, CloudWatch or STS, or is for an own operation. Costs next to
    /// nothing for requests of Kinesis. `body` is not compressed.
    pub fn of(head: &Head<'_>, path: &str, body: &[u8]) -> Option<Self> {
        let call = |service, operation: &str, protocol| {
            let operation = operation.to_owned();
            Some(Self {
                service,
                operation,
                protocol,
            })
        };
        if let Some(target) = head.target {
            if let Some(operation) = target.strip_prefix(DYNAMODB_TARGET) {
                return call(Service::DynamoDb, operation, ServiceProtocol::Json);
            }
            let (service, operation) = target.split_once('.')?;
            return match service {
                CLOUDWATCH_SERVICE => call(Service::CloudWatch, operation, ServiceProtocol::Json),
                OWN_TARGET_PREFIX => call(Service::Kinesis, operation, ServiceProtocol::Json),
                _ => None,
            };
        }
        if let Some(path) = path.strip_prefix("/service/") {
            let (service, operation) = path.split_once("/operation/")?;
            return if service == CLOUDWATCH_SERVICE {
                call(Service::CloudWatch, operation, ServiceProtocol::Cbor)
            } else {
                None
            };
        }
        if media_type(head.content_type?) != "application/x-www-form-urlencoded" {
            return None;
        }
        let service = match query_form::field(body, "Version")?.as_str() {
            CLOUDWATCH_VERSION => Service::CloudWatch,
            STS_VERSION => Service::Sts,
            _ => return None,
        };
        let operation = query_form::field(body, "Action")?;
        call(service, &operation, ServiceProtocol::Query)
    }

    /// The response to a successful call. `output` is a JSON document, and `xml` its form in the Query protocol.
    pub fn success(&self, output: Bytes, xml: &str) -> Response {
        let (content_type, body) = match &self.protocol {
            ServiceProtocol::Json => ("application/x-amz-json-1.0", output),
            // All outputs in CBOR are empty.
            ServiceProtocol::Cbor => ("application/cbor", Bytes::from_static(b"\xa0")),
            ServiceProtocol::Query => {
                let operation = &self.operation;
                let body = format!("<{operation}Response>{xml}</{operation}Response>");
                ("text/xml", body.into())
            }
        };
        Response {
            status: 200,
            content_type: Some(content_type),
            error_type: None,
            body,
        }
    }

    pub fn error(&self, error: &ApiError) -> Response {
        match &self.protocol {
            ServiceProtocol::Json => Response {
                content_type: Some("application/x-amz-json-1.0"),
                ..Response::error(Codec::Json, error)
            },
            ServiceProtocol::Cbor => Response {
                content_type: Some("application/cbor"),
                ..Response::error(Codec::Cbor, error)
            },
            ServiceProtocol::Query => xml_error(error),
        }
    }
}

/// The header `x-amz-crc32`, which every response of DynamoDB has. The SDK for Go logs a warning for each response without it.
pub fn response_checksum(head: &Head<'_>, body: &[u8]) -> Option<u32> {
    head.target?
        .starts_with(DYNAMODB_TARGET)
        .then(|| crc32fast::hash(body))
}

/// The response to a request that is signed for a service that this server does not answer.
pub fn unknown_service(head: &Head<'_>, service: &str) -> Response {
    let message = format!(
        "This endpoint answers Kinesis, and for its clients DynamoDB, CloudWatch and STS, but not '{service}'. Replace \
         AWS_ENDPOINT_URL with AWS_ENDPOINT_URL_KINESIS, AWS_ENDPOINT_URL_DYNAMODB, AWS_ENDPOINT_URL_CLOUDWATCH and \
         AWS_ENDPOINT_URL_STS, so that other services keep their own endpoint."
    );
    let error = ApiError::new(ErrorKind::UnknownOperationException, message);
    error_without_call(head, &error)
}

/// An error for a request whose operation is not known, in the protocol of its content type.
pub fn error_without_call(head: &Head<'_>, error: &ApiError) -> Response {
    let content_type = media_type(head.content_type.unwrap_or_default());
    if content_type.contains("json") {
        Response::error(Codec::Json, error)
    } else {
        xml_error(error)
    }
}

fn xml_error(error: &ApiError) -> Response {
    let sender = if error.status() < 500 {
        "Sender"
    } else {
        "Receiver"
    };
    let message = escape_xml(error.message.as_deref().unwrap_or_default());
    let kind = error.kind;
    let body = format!(
        "<ErrorResponse><Error><Type>{sender}</Type><Code>{kind}</Code><Message>{message}</Message></Error></ErrorResponse>"
    );
    Response {
        status: error.status(),
        content_type: Some("text/xml"),
        error_type: Some(kind.name()),
        body: body.into(),
    }
}

pub(crate) fn escape_xml(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(head: Head<'_>, path: &str, body: &str) -> Option<(Service, String)> {
        let call = ServiceCall::of(&head, path, body.as_bytes())?;
        Some((call.service, call.operation))
    }

    fn target(target: &str) -> Head<'_> {
        Head {
            target: Some(target),
            ..Head::default()
        }
    }

    #[test]
    fn each_protocol_names_its_service() {
        let form = Head {
            content_type: Some("application/x-www-form-urlencoded; charset=utf-8"),
            ..Head::default()
        };
        let found = |service, operation: &str| Some((service, operation.to_owned()));
        let json = "GraniteServiceVersion20100801.PutMetricData";
        let path = "/service/GraniteServiceVersion20100801/operation/PutMetricData";
        let identity = "Action=GetCallerIdentity&Version=2011-06-15";
        let metrics = "Action=PutMetricData&Version=2010-08-01";
        let cases = [
            (
                target("DynamoDB_20120810.Scan"),
                "/",
                "",
                found(Service::DynamoDb, "Scan"),
            ),
            (
                target(json),
                "/",
                "",
                found(Service::CloudWatch, "PutMetricData"),
            ),
            (
                Head::default(),
                path,
                "",
                found(Service::CloudWatch, "PutMetricData"),
            ),
            (
                form,
                "/",
                metrics,
                found(Service::CloudWatch, "PutMetricData"),
            ),
            (
                form,
                "/",
                identity,
                found(Service::Sts, "GetCallerIdentity"),
            ),
            (form, "/", "Action=ListTopics&Version=2010-03-31", None),
            (target("Kinesis_20131202.PutRecord"), "/", "", None),
            (target("AWSEvents.PutEvents"), "/", "", None),
            (Head::default(), "/", "", None),
        ];
        for (head, path, body, expected) in cases {
            assert_eq!(call(head, path, body), expected, "{head:?} {path} {body}");
        }
    }
}
