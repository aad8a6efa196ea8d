//! Processes one request, from its headers to the response.
//!
//! The checks have the same order as on AWS: preflight, method, body, operation, signature, types and constraints
//! (`anabranch_wire`), then the operation itself (`operations`). Every response has request IDs, and every request is
//! counted once.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_access::Caller;
use anabranch_net::RequestHandler;
use anabranch_process::Overload;
use anabranch_wire::constraint::Bounds;
use anabranch_wire::protocol::{self, Head, Hosts};
use anabranch_wire::service::{self, Service, ServiceCall};
use anabranch_wire::sigv4::{self, RequestHead};
use anabranch_wire::{Action, ApiError, Codec, ErrorKind, aws_chunked, decode_within};
use axum::body::{Body, Bytes};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Request, Response, header};
use futures_util::future::BoxFuture;
use tracing::{Instrument, debug, info_span, warn};

use super::{AdminKey, RequestId, body, respond};
use crate::aws_services;
use crate::http::admission::BodyBudget;
use crate::http::authenticate::Authenticator;
use crate::http::body::BodyError;
use crate::http::overload::PutAdmission;
use crate::operations::{self, Client};
use crate::own_operations::{self, OwnOperation};
use crate::services::Services;

/// Handles the requests of all connections.
pub struct Gateway {
    pub services: Arc<Services>,
    pub authenticator: Authenticator,
    /// The public names that browsers may use.
    pub hosts: Hosts,
    /// Allows all own operations, and is the only key that changes pipes.
    pub admin_key: Option<AdminKey>,
    /// Memory budget for request bodies.
    pub bodies: BodyBudget,
    pub puts: PutAdmission,
    /// Configurable limits on the members of a request.
    pub bounds: Bounds,
    /// Timeout for receiving a body.
    pub body_time_limit: Duration,
}

/// The output of a Kinesis operation, or a complete response: an error, or the response of another service.
type HandlerResult = Result<(Codec, operations::OperationOutput), protocol::Response>;

/// The operation and the codec of a `PutRecord` or `PutRecords` request.
#[derive(Clone, Copy)]
struct PutHead {
    action: Action,
    codec: Codec,
}

/// A request with a valid signature and valid members.
struct Decoded {
    caller: Caller,
    request: anabranch_wire::Request,
}

/// What the log line and the metrics of a request need.
#[derive(Default)]
struct RequestSummary {
    action: Option<Action>,
    /// The operation of another service, such as `dynamodb:GetItem`.
    other_operation: Option<&'static str>,
    error: Option<ErrorKind>,
}

impl Gateway {
    /// The whole API as one handler. AWS ignores path and host, so there is no routing.
    pub fn service(self: Arc<Self>) -> RequestHandler {
        RequestHandler::new(move |request| {
            let gateway = Arc::clone(&self);
            Box::pin(async move { Ok(handle(gateway, request).await) })
        })
    }

    /// Executes an operation for a user who has signed in to the console. Body and output are JSON. Boxed, so that other
    /// crates do not compile all operations again.
    pub fn call<'a>(
        &'a self,
        caller: &'a Caller,
        operation: &'a str,
        body: &'a Bytes,
    ) -> BoxFuture<'a, Result<Bytes, ApiError>> {
        Box::pin(self.execute(caller, operation, body))
    }

    async fn execute(
        &self,
        caller: &Caller,
        operation: &str,
        body: &Bytes,
    ) -> Result<Bytes, ApiError> {
        if let Some(operation) = OwnOperation::from_name(operation) {
            let output = own_operations::execute(&self.services, caller, operation, body).await?;
            return Ok(output.into_output());
        }
        let unknown = || ApiError::bare(ErrorKind::UnknownOperationException);
        let action = Action::from_name(operation).ok_or_else(unknown)?;
        let request = decode_within(action, Codec::Json, body, self.bounds)?;
        let client = Client::default();
        match operations::dispatch(&self.services, caller, Codec::Json, request, client).await? {
            operations::OperationOutput::Body(body)
            | operations::OperationOutput::Records(_, body) => Ok(body),
            operations::OperationOutput::EventStream(..) => Err(unknown()),
        }
    }

    /// Keeps pages of other sites from an anonymous server. With keys, every origin may call, as on AWS.
    fn check_site(&self, parts: &Parts) -> Result<(), ApiError> {
        match self.authenticator.anonymous_caller() {
            Some(_) => self
                .hosts
                .check_open(&parts.method, &parts.uri, &parts.headers),
            None => Ok(()),
        }
    }

    async fn process(
        &self,
        parts: &Parts,
        head: &Head<'_>,
        body: Body,
        summary: &mut RequestSummary,
    ) -> HandlerResult {
        // A request with a wrong method is refused without reading its body.
        let or_other_service = |response| other_service(parts, head).unwrap_or(response);
        if head.method != "POST" {
            protocol::classify(head, &[]).map_err(or_other_service)?;
        }
        let mut client = Client::of(&parts.headers);
        let faults = self.services.faults.as_ref();
        client.meets_faults = faults.is_some_and(|it| !it.spares(&parts.headers));
        let put = put_of(head);
        let mut throttle = |PutHead { action, codec }, cause: Overload| {
            let kind = ErrorKind::ProvisionedThroughputExceededException;
            let error = self.services.overloaded(kind, cause.name());
            summary.action = Some(action);
            summary.error = Some(error.kind);
            protocol::Response::error(codec, &error)
        };
        let mut admitted_put = None;
        if let Some(put) = put {
            let length = body::content_length(&body).map_err(body_error)?;
            match self.puts.admit(length, &mut client.invocation) {
                Ok(admitted) => admitted_put = Some(admitted),
                Err(cause) => {
                    body::discard(body, self.body_time_limit).await;
                    return Err(throttle(put, cause));
                }
            }
        }
        let new_put = put.filter(|_| admitted_put.as_ref().is_some_and(|it| it.is_new));
        let length = http_body::Body::size_hint(&body).exact();
        let own_budget = put.is_none().then(|| self.bodies.of_other(length));
        let budget = own_budget.as_ref().unwrap_or(&self.bodies);
        let admitted = body::read(body, budget, self.body_time_limit)
            .await
            .map_err(|error| match (error, new_put) {
                (BodyError::Busy, Some(put)) => throttle(put, Overload::Memory),
                _ => body_error(error),
            })?;
        // A form names its operation in the body, which may be compressed.
        let encoding = text(&parts.headers, header::CONTENT_ENCODING);
        let plain = aws_services::decompress(encoding, &admitted.bytes);
        let form = plain.as_deref().unwrap_or_default();
        if let Some(call) = ServiceCall::of(head, parts.uri.path(), form) {
            let signed = &admitted.bytes;
            return Err(self.serve(parts, &call, signed, plain, summary).await);
        }
        if let (Err(error), None) = (&plain, head.target) {
            summary.error = Some(error.kind);
            return Err(service::error_without_call(head, error));
        }
        let (action, codec) =
            protocol::classify(head, &admitted.bytes).map_err(or_other_service)?;
        summary.action = Some(action);
        let mut refuse = |error: ApiError| {
            summary.error = Some(error.kind);
            protocol::Response::error(codec, &error)
        };
        let decoded = self.decode(parts, action, codec, &admitted.bytes);
        let Decoded { caller, request } = decoded.map_err(&mut refuse)?;
        if action.is_long_poll() {
            // Waiting callers would use up the budget. Their requests do not borrow from the body.
            drop((plain, admitted));
        }
        let output = operations::dispatch(&self.services, &caller, codec, request, client).await;
        Ok((codec, output.map_err(refuse)?))
    }

    /// Responds to a call of another service. The signature covers the body as it was sent.
    async fn serve(
        &self,
        parts: &Parts,
        call: &ServiceCall,
        body: &Bytes,
        decompressed: Result<Bytes, ApiError>,
        summary: &mut RequestSummary,
    ) -> protocol::Response {
        summary.other_operation = aws_services::operation_name(call);
        let is_unsigned = summary.other_operation == Some(aws_services::ASSUME_ROLE);
        let execute = async {
            if is_unsigned {
                let services = &self.services;
                let authenticator = &self.authenticator;
                return aws_services::assume_role(services, authenticator, call, &decompressed?);
            }
            let caller = self.caller_of(parts, call, body)?;
            let output = aws_services::execute(&self.services, &caller, call, decompressed?);
            Ok(output.await?.into_output())
        };
        execute.await.unwrap_or_else(|error| {
            summary.error = Some(error.kind);
            call.error(&error)
        })
    }

    /// Verifies the signature of a call. The admin key signs only own operations.
    fn caller_of(
        &self,
        parts: &Parts,
        call: &ServiceCall,
        body: &Bytes,
    ) -> Result<Caller, ApiError> {
        let now = self.services.now();
        if let (Some(key), Service::Kinesis) = (&self.admin_key, call.service)
            && key.has_signed(parts, body, now)?
        {
            return Ok(Caller::admin(self.services.snapshot().account.id));
        }
        self.authenticator
            .authenticate(call.service, parts, body, now)
    }

    /// Verifies the signature of a request, then its types and constraints.
    fn decode(
        &self,
        parts: &Parts,
        action: Action,
        codec: Codec,
        body: &Bytes,
    ) -> Result<Decoded, ApiError> {
        let document = document(parts, body)?;
        let caller = self
            .authenticator
            .authenticate(Service::Kinesis, parts, body, self.services.now())
            .map_err(|refusal| protocol::signature_refusal(codec, &document, refusal))?;
        let request = decode_within(action, codec, &document, self.bounds)?;
        Ok(Decoded { caller, request })
    }
}

/// Recognizes a put by its head alone, so that it can be throttled before its body is read.
fn put_of(head: &Head<'_>) -> Option<PutHead> {
    let is_put = |target: &str| target.ends_with(".PutRecord") || target.ends_with(".PutRecords");
    head.target.filter(|target| is_put(target))?;
    let (action, codec) = protocol::classify(head, b"{}").ok()?;
    Some(PutHead { action, codec })
}

async fn handle(gateway: Arc<Gateway>, request: Request<Body>) -> Response<Body> {
    let id = RequestId::random(&*gateway.services.entropy);
    let span = info_span!("request", id = id.as_str());
    serve(gateway, request, id).instrument(span).await
}

async fn serve(gateway: Arc<Gateway>, request: Request<Body>, id: RequestId) -> Response<Body> {
    let started = Instant::now();
    let (parts, body) = request.into_parts();
    let mut head = head(&parts);
    let mut summary = RequestSummary::default();
    let result = if let Err(denial) = gateway.check_site(&parts) {
        // Without an origin, the response gets no CORS headers.
        head.origin = None;
        summary.error = Some(denial.kind);
        Err(protocol::Response::error(Codec::Json, &denial))
    } else {
        gateway.process(&parts, &head, body, &mut summary).await
    };
    let response = match result {
        Ok((codec, output)) => respond::success(
            &gateway.services.responses.deliveries,
            summary.action,
            codec,
            output,
        ),
        Err(response) => respond::complete(response, &head),
    };
    let took = started.elapsed();
    record(&gateway, &summary, response.status().as_u16(), took);
    respond::with_common_headers(response, &id, &head, gateway.services.now())
}

fn record(gateway: &Gateway, summary: &RequestSummary, status: u16, took: Duration) {
    let outcome = match summary.error {
        Some(kind) => kind.name(),
        None if status < 400 => "ok",
        None => "refused",
    };
    let metrics = &gateway.services.metrics.requests;
    match summary.other_operation {
        Some(operation) => metrics.observe_other(operation, outcome, took),
        None => metrics.observe(summary.action, outcome, took),
    }
    let of_kinesis = summary.action.map(Action::name);
    let action = of_kinesis.or(summary.other_operation).unwrap_or("unknown");
    if status >= 500 {
        warn!(action, outcome, status, ?took, "request failed");
    } else {
        debug!(action, outcome, status, ?took, "request completed");
    }
}

/// The error for a request that is signed for a service that this server does not answer.
fn other_service(parts: &Parts, head: &Head<'_>) -> Option<protocol::Response> {
    let signed_head = RequestHead::from(parts);
    let signature = sigv4::parse(&signed_head).ok()?;
    let service = signature.unverified_service()?;
    let is_known = Service::ALL
        .iter()
        .any(|known| known.signing_name() == service);
    (!is_known).then(|| service::unknown_service(head, service))
}

/// Removes the `aws-chunked` encoding that some clients use. The signature covers the encoded body.
fn document(parts: &Parts, body: &Bytes) -> Result<Bytes, ApiError> {
    match text(&parts.headers, header::CONTENT_ENCODING) {
        Some(coding) if aws_chunked::is_aws_chunked(coding) => Ok(aws_chunked::decode(body)?),
        _ => Ok(body.clone()),
    }
}

fn head(parts: &Parts) -> Head<'_> {
    let value = |name| text(&parts.headers, name);
    Head {
        method: parts.method.as_str(),
        content_type: value(header::CONTENT_TYPE),
        target: text(&parts.headers, "x-amz-target"),
        origin: value(header::ORIGIN),
        access_control_request_headers: value(header::ACCESS_CONTROL_REQUEST_HEADERS),
        access_control_request_method: value(header::ACCESS_CONTROL_REQUEST_METHOD),
    }
}

fn text(headers: &HeaderMap, name: impl header::AsHeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

fn body_error(error: BodyError) -> protocol::Response {
    debug!(%error, "request body refused");
    match error {
        BodyError::TooLarge => protocol::Response::body_too_large(),
        BodyError::Busy | BodyError::TooSlow | BodyError::Broken => {
            let error = ApiError::bare(ErrorKind::ServiceUnavailable);
            protocol::Response::error(Codec::Json, &error)
        }
    }
}
