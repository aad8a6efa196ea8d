//! The Runtime API: AWS's runtime clients ask for an event, and return the response.
//!
//! Source: <https://docs.aws.amazon.com/lambda/latest/dg/runtimes-api.html>

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, Path, State};
use axum::http::{HeaderMap, Response, StatusCode};
use axum::routing::{get, post};
use serde_json::json;
use tracing::warn;

use super::calls::{Connection, Outcome};
use super::extensions::EventType;
use super::{FunctionHost, accepted, error_response, time_after};
use crate::function::error_text;

/// The largest response of a function, as in AWS Lambda.
const RESPONSE_BYTES_MAX: usize = 6 << 20;

pub(super) fn routes() -> Router<Arc<FunctionHost>> {
    let invocation = "/2018-06-01/runtime/invocation";
    Router::new()
        .route(&format!("{invocation}/next"), get(next))
        .route(&format!("{invocation}/{{id}}/response"), post(respond))
        .route(&format!("{invocation}/{{id}}/error"), post(fail))
        .route("/2018-06-01/runtime/init/error", post(fail_to_start))
}

/// Waits for the next event.
async fn next(
    State(host): State<Arc<FunctionHost>>,
    ConnectInfo(connection): ConnectInfo<Connection>,
    headers: HeaderMap,
) -> Response<Body> {
    host.update(|state, now| state.calls.runtime_asks(&connection, now));
    let lasting = (!is_single_request(&headers)).then_some(&connection);
    let taking = host.update_when(|state, now| {
        if state.extensions.held_until().is_some() {
            return None;
        }
        let call = state.calls.take(lasting, now)?;
        let timeout = state.calls.timeout;
        let deadline = u64::try_from(time_after(timeout).as_millis()).unwrap_or(u64::MAX);
        let trace = trace_id();
        let event = json!({
            "eventType": "INVOKE",
            "deadlineMs": deadline,
            "requestId": call.id,
            "invokedFunctionArn": call.function_arn,
            "tracing": { "type": "X-Amzn-Trace-Id", "value": trace },
        });
        let extensions = &mut state.extensions;
        extensions.announce(EventType::Invoke, &event, now + timeout);
        Some((call, deadline, trace))
    });
    let Some((call, deadline, trace)) = host.closed.run_until_cancelled(taking).await else {
        // Otherwise the process would keep waiting, and miss a new pipe at this port.
        return error_response(StatusCode::GONE, "PipeStopped", "the pipe has stopped");
    };
    Response::builder()
        .header("content-type", "application/json")
        .header("lambda-runtime-aws-request-id", call.id)
        .header("lambda-runtime-deadline-ms", deadline)
        .header("lambda-runtime-invoked-function-arn", call.function_arn)
        .header("lambda-runtime-trace-id", trace)
        .body(Body::from(call.event))
        .expect("the Invoke API has checked the ARN")
}

/// Whether the client closes its connection after the response, as the shell script of a custom runtime does.
fn is_single_request(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let is_command = |agent: &str| agent.starts_with("curl/") || agent.starts_with("Wget");
    text("connection").is_some_and(|value| value.eq_ignore_ascii_case("close"))
        || text("user-agent").is_some_and(is_command)
}

/// The header of AWS X-Ray for a call that is not traced.
fn trace_id() -> String {
    let seconds = time_after(Duration::ZERO).as_secs();
    let root = rand::random::<u128>() >> 32;
    let parent = rand::random::<u64>();
    format!("Root=1-{seconds:08x}-{root:024x};Parent={parent:016x};Sampled=0")
}

async fn respond(
    State(host): State<Arc<FunctionHost>>,
    Path(id): Path<String>,
    body: Body,
) -> Response<Body> {
    if let Ok(body) = to_bytes(body, RESPONSE_BYTES_MAX).await {
        return finish(&host, &id, Outcome::Response(body));
    }
    let kind = "Function.ResponseSizeTooLarge";
    let message = format!("the response has more than {RESPONSE_BYTES_MAX} bytes");
    finish(&host, &id, Outcome::error(kind, &message));
    error_response(StatusCode::PAYLOAD_TOO_LARGE, kind, &message)
}

async fn fail(
    State(host): State<Arc<FunctionHost>>,
    Path(id): Path<String>,
    body: Body,
) -> Response<Body> {
    let error = to_bytes(body, RESPONSE_BYTES_MAX).await.unwrap_or_default();
    finish(&host, &id, Outcome::Error(error))
}

fn finish(host: &FunctionHost, id: &str, outcome: Outcome) -> Response<Body> {
    if host.update(|state, now| state.calls.finish(id, outcome, now)) {
        return accepted();
    }
    let status = StatusCode::BAD_REQUEST;
    error_response(status, "InvalidRequestID", "The call has ended")
}

/// The function cannot start, for example because its handler is missing.
async fn fail_to_start(State(host): State<Arc<FunctionHost>>, body: Body) -> Response<Body> {
    let error = to_bytes(body, RESPONSE_BYTES_MAX).await.unwrap_or_default();
    let function = &host.settings.name;
    let error = error_text(&error);
    warn!(function, error, "the function cannot start");
    host.update(|state, _| state.calls.start_error = Some(error));
    accepted()
}
