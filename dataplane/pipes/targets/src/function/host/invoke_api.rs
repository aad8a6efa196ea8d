//! The Invoke API, with which pipes send an event and wait for the response, and the probes of Kubernetes.
//!
//! Source: <https://docs.aws.amazon.com/lambda/latest/api/API_Invoke.html>

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode};
use axum::routing::{get, post};
use serde_json::json;

use super::calls::{Call, Outcome};
use super::extensions_api::shut_down;
use super::{FunctionHost, FunctionSettings, Runtimes, json_response, random_uuid};

/// The response header that marks an error of the function.
pub(crate) const FUNCTION_ERROR: &str = "x-amz-function-error";
/// The request header with the milliseconds for which a call may wait for others. Then the response is 429.
pub(crate) const QUEUE_WAIT: &str = "anabranch-queue-wait";
/// The response header that names the pod.
pub(crate) const INSTANCE: &str = "anabranch-instance";
/// A record of 10 MiB in Base64, with the state of a window. Events of several records have at most 6 MiB.
const REQUEST_BYTES_MAX: usize = 16 << 20;

pub(super) fn routes() -> Router<Arc<FunctionHost>> {
    Router::new()
        .route("/2015-03-31/functions/{name}/invocations", post(invoke))
        .route("/healthz", get(health))
        .route("/readyz", get(readiness))
        .route("/drain", get(drain))
}

/// Calls the function and waits for its response.
async fn invoke(
    State(host): State<Arc<FunctionHost>>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Response<Body> {
    let event = match to_bytes(body, REQUEST_BYTES_MAX).await {
        Ok(event) => event,
        Err(error) => return not_called(StatusCode::PAYLOAD_TOO_LARGE, &error.to_string()),
    };
    let wait_max = headers
        .get(QUEUE_WAIT)
        .and_then(|value| value.to_str().ok())
        .and_then(|millis| millis.parse::<u32>().ok());
    let call = Call {
        id: random_uuid(),
        function_arn: function_arn(name, &host.settings),
        event,
        wait_max: wait_max.map(|millis| Duration::from_millis(millis.into())),
    };
    let outcome = host.update(|state, now| state.calls.submit(call, now));
    let mut response = match outcome.await {
        Ok(Outcome::Response(body)) => json_response(StatusCode::OK, body),
        Ok(Outcome::Error(body)) => {
            let mut response = json_response(StatusCode::OK, body);
            let unhandled = HeaderValue::from_static("Unhandled");
            response.headers_mut().insert(FUNCTION_ERROR, unhandled);
            response
        }
        Ok(Outcome::Busy) => not_called(StatusCode::TOO_MANY_REQUESTS, "the function is busy"),
        Ok(Outcome::Unavailable(reason)) => not_called(StatusCode::SERVICE_UNAVAILABLE, &reason),
        Err(_) => not_called(StatusCode::SERVICE_UNAVAILABLE, "the function stops"),
    };
    if host.settings.runtimes == Runtimes::One {
        let instance = HeaderValue::from_str(&host.instance).expect("digits and dashes");
        response.headers_mut().insert(INSTANCE, instance);
    }
    response
}

/// A caller names the function by its name or by its ARN.
fn function_arn(named: String, settings: &FunctionSettings) -> String {
    if named.starts_with("arn:") && named.bytes().all(|byte| byte.is_ascii_graphic()) {
        return named;
    }
    let region = &settings.region;
    let account = &settings.account_id;
    let arn = format!(
        "arn:aws:lambda:{region}:{account}:function:{}",
        settings.name
    );
    arn.chars().filter(char::is_ascii_graphic).collect()
}

/// Closes the connection, because a Service gives only a new one to another pod.
fn not_called(status: StatusCode, reason: &str) -> Response<Body> {
    let kind = if status.is_client_error() {
        "User"
    } else {
        "Service"
    };
    let error = json!({ "Type": kind, "Message": reason });
    let mut response = json_response(status, error.to_string());
    let close = HeaderValue::from_static("close");
    response.headers_mut().insert("connection", close);
    response
}

fn probe_status(is_ok: bool) -> StatusCode {
    if is_ok {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    }
}

/// Fails while the runtime hangs in a call that has timed out. Kubernetes then restarts it.
async fn health(State(host): State<Arc<FunctionHost>>) -> StatusCode {
    probe_status(host.update(|state, now| state.calls.probe(now)))
}

/// Fails until the function has started for the first time.
async fn readiness(State(host): State<Arc<FunctionHost>>) -> StatusCode {
    probe_status(host.state.lock().calls.has_started())
}

/// Takes no more calls, and responds when the running one has ended. Kubernetes calls it before it stops the function.
async fn drain(State(host): State<Arc<FunctionHost>>) -> StatusCode {
    let is_restart = host.update(|state, now| state.calls.drain(now));
    host.update_when(|state, _| state.calls.is_idle().then_some(()))
        .await;
    shut_down(&host, if is_restart { "timeout" } else { "spindown" }).await;
    StatusCode::OK
}
