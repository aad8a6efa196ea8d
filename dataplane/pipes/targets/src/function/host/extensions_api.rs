//! The Extensions API: agents beside a function register, and ask for events about its calls and its end.
//!
//! Source: <https://docs.aws.amazon.com/lambda/latest/dg/runtimes-extensions-api.html>

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode};
use axum::routing::{get, post, put};
use serde::Deserialize;
use serde_json::json;
use tokio::time::sleep;
use tracing::warn;

use super::extensions::EventType;
use super::{FunctionHost, accepted, error_response, json_response, random_uuid, time_after};

const IDENTIFIER: &str = "lambda-extension-identifier";
/// How long extensions may work after the event `SHUTDOWN`, as in AWS Lambda.
const SHUTDOWN_TIME: Duration = Duration::from_secs(2);

pub(super) fn routes() -> Router<Arc<FunctionHost>> {
    // The sidecar does not see the function's output. Agents know these responses from AWS's own emulator.
    let unsupported = |kind: &'static str| {
        put(move || async move {
            let message = "The function writes its log to the output of its container";
            error_response(StatusCode::ACCEPTED, kind, message)
        })
    };
    let telemetry = unsupported("Telemetry.NotSupported");
    Router::new()
        .route("/2020-01-01/extension/register", post(register))
        .route("/2020-01-01/extension/event/next", get(next))
        .route("/2020-01-01/extension/init/error", post(fail))
        .route("/2020-01-01/extension/exit/error", post(fail))
        .route("/2020-08-15/logs", unsupported("Logs.NotSupported"))
        .route("/2022-07-01/telemetry", telemetry)
}

#[derive(Default, Deserialize)]
struct Registration {
    events: Option<Vec<EventType>>,
}

fn header<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    let value = headers.get(name).and_then(|value| value.to_str().ok());
    value.unwrap_or_default()
}

fn forbidden(kind: &str, message: &str) -> Response<Body> {
    error_response(StatusCode::FORBIDDEN, kind, message)
}

fn unknown() -> Response<Body> {
    let message = "No extension is registered with this Lambda-Extension-Identifier";
    forbidden("Extension.UnknownExtensionIdentifier", message)
}

fn with_header(mut response: Response<Body>, name: &'static str, uuid: &str) -> Response<Body> {
    let value = HeaderValue::from_str(uuid).expect("digits and dashes");
    response.headers_mut().insert(name, value);
    response
}

async fn register(
    State(host): State<Arc<FunctionHost>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let name = header(&headers, "lambda-extension-name");
    if name.is_empty() {
        let message = "Set the header Lambda-Extension-Name";
        return forbidden("Extension.InvalidExtensionName", message);
    }
    let registration = match &body[..] {
        [] => Ok(Registration::default()),
        body => serde_json::from_slice(body),
    };
    let Ok(Registration { events }) = registration else {
        let message = "events is a list of INVOKE and SHUTDOWN";
        return forbidden("Extension.InvalidEventType", message);
    };
    let id = random_uuid();
    let types = events.unwrap_or_default();
    if !host.update(|state, now| state.extensions.register(&id, name, types, now)) {
        let message = "A function has at most 10 extensions";
        return forbidden("Extension.TooManyExtensions", message);
    }
    let settings = &host.settings;
    let mut function =
        json!({ "functionName": settings.name, "functionVersion": "$LATEST", "handler": "" });
    let mut features = header(&headers, "lambda-extension-accept-feature").split(',');
    if features.any(|feature| feature.trim() == "accountId") {
        function["accountId"] = json!(settings.account_id);
    }
    let response = json_response(StatusCode::OK, function.to_string());
    with_header(response, IDENTIFIER, &id)
}

/// Notices an extension that disconnects while it waits.
struct Asking<'a> {
    host: &'a FunctionHost,
    id: &'a str,
}

impl Drop for Asking<'_> {
    fn drop(&mut self) {
        let Self { host, id } = self;
        host.update(|state, _| state.extensions.stop_asking(id));
    }
}

async fn next(State(host): State<Arc<FunctionHost>>, headers: HeaderMap) -> Response<Body> {
    let id = header(&headers, IDENTIFIER);
    let _asking = Asking { host: &host, id };
    // The first request can free a call, so it is a change also without an event.
    let event = match host.update(|state, _| state.extensions.next(id).transpose()) {
        Some(event) => event,
        None => {
            host.update_when(|state, _| state.extensions.next(id).transpose())
                .await
        }
    };
    let Ok(event) = event else {
        return unknown();
    };
    let response = json_response(StatusCode::OK, event.to_string());
    let response = with_header(response, IDENTIFIER, id);
    let name = "lambda-extension-event-identifier";
    with_header(response, name, &random_uuid())
}

/// The extension ends. The function goes on without it.
async fn fail(
    State(host): State<Arc<FunctionHost>>,
    headers: HeaderMap,
    _body: Bytes,
) -> Response<Body> {
    let id = header(&headers, IDENTIFIER);
    let Ok(name) = host.update(|state, _| state.extensions.remove(id)) else {
        return unknown();
    };
    let kind = header(&headers, "lambda-extension-function-error-type");
    // The body is left out, because an extension can see records and quote them.
    warn!(name, kind, "extension failed");
    accepted()
}

/// Tells the extensions that the function ends, and gives them their time.
pub(super) async fn shut_down(host: &FunctionHost, reason: &str) {
    let deadline = u64::try_from(time_after(SHUTDOWN_TIME).as_millis()).unwrap_or(u64::MAX);
    let event =
        json!({ "eventType": "SHUTDOWN", "shutdownReason": reason, "deadlineMs": deadline });
    let is_heard = host.update(|state, now| {
        let extensions = &mut state.extensions;
        extensions.announce(EventType::Shutdown, &event, now + SHUTDOWN_TIME)
    });
    if is_heard {
        // Extensions do not say when they have finished: they exit.
        sleep(SHUTDOWN_TIME).await;
    }
}
