//! Serves the APIs of AWS Lambda for one function. [`calls`] and [`extensions`] decide, and the other modules speak HTTP.

mod calls;
mod extensions;
mod extensions_api;
mod invoke_api;
mod runtime_api;

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anabranch_wire::protocol::Hosts;
use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::extract::connect_info::Connected;
use axum::http::{Response, StatusCode};
use axum::middleware::{self, Next};
use axum::serve::IncomingStream;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::time::timeout_at;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument as _, info_span};

use self::calls::{Calls, Connection, NextCall};
use self::extensions::Extensions;
pub use calls::Runtimes;
pub(crate) use invoke_api::{FUNCTION_ERROR, INSTANCE, QUEUE_WAIT};

#[derive(Clone, Debug)]
pub struct FunctionSettings {
    pub name: String,
    /// How long one call may take, until [`FunctionHost::set_timeout`].
    pub timeout: Duration,
    pub runtimes: Runtimes,
    /// For extensions, and for calls that do not name the function by its ARN.
    pub account_id: String,
    pub region: String,
}

/// Passes the events of pipes to the processes of one function.
#[derive(Debug)]
pub struct FunctionHost {
    settings: FunctionSettings,
    /// Tells this pod from the others behind the Service.
    instance: String,
    state: Mutex<HostState>,
    changed: Notify,
    /// Cancelled when [`Self::serve`] is dropped.
    closed: CancellationToken,
}

#[derive(Debug)]
struct HostState {
    calls: Calls,
    extensions: Extensions,
}

impl Connected<IncomingStream<'_, TcpListener>> for Connection {
    fn connect_info(stream: IncomingStream<'_, TcpListener>) -> Self {
        // Otherwise the body of a response can wait for the acknowledgement of its head.
        let _ = stream.io().set_nodelay(true);
        Self::default()
    }
}

impl FunctionHost {
    pub fn new(settings: FunctionSettings) -> Arc<Self> {
        let state = HostState {
            calls: Calls::new(settings.runtimes, settings.timeout, Instant::now()),
            extensions: Extensions::default(),
        };
        Arc::new(Self {
            settings,
            instance: random_uuid(),
            state: Mutex::new(state),
            changed: Notify::new(),
            closed: CancellationToken::new(),
        })
    }

    /// Serves the function's own processes, and the Invoke API as well if no other listener does. Never returns without an
    /// error.
    pub fn serve(
        self: Arc<Self>,
        runtime: TcpListener,
        invoke: Option<TcpListener>,
    ) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(async move {
            let _closes = self.closed.clone().drop_guard();
            let serve = |listener: TcpListener, routes: Router<Arc<Self>>| {
                let routes = routes
                    .layer(middleware::from_fn(deny_other_sites))
                    .with_state(Arc::clone(&self));
                let service = routes.into_make_service_with_connect_info::<Connection>();
                axum::serve(listener, service).into_future()
            };
            let own = runtime_api::routes().merge(extensions_api::routes());
            let serving = async {
                match invoke {
                    Some(invoke) => {
                        let invoke = serve(invoke, invoke_api::routes());
                        tokio::try_join!(serve(runtime, own), invoke).map(drop)
                    }
                    None => serve(runtime, own.merge(invoke_api::routes())).await,
                }
            };
            let span = info_span!("function", name = self.settings.name);
            tokio::select! {
                served = serving => served,
                () = self.keep_deadlines().instrument(span) => Ok(()),
            }
        })
    }

    pub fn set_timeout(&self, timeout: Duration) {
        self.update(|state, _| state.calls.timeout = timeout);
    }

    /// Ends the running call with an error, because the function has ended and does not start again.
    pub fn function_has_ended(&self) {
        self.update(|state, now| state.calls.stop(now));
    }

    /// Ends the calls and the waits whose time is over. Deadlines belong to the host, so they also hold when a caller has gone.
    async fn keep_deadlines(&self) {
        loop {
            let changed = self.changed.notified();
            let (has_changed, next) = {
                let mut state = self.state.lock();
                let now = Instant::now();
                let has_changed = state.calls.time_out(now) | state.extensions.time_out(now);
                let held = state.extensions.held_until();
                let next_call = held.map_or(NextCall::Free, |_| NextCall::Held);
                state.calls.end_waits(next_call, now);
                let next = state.calls.next_deadline(next_call);
                (has_changed, next.into_iter().chain(held).min())
            };
            if has_changed {
                self.changed.notify_waiters();
            }
            match next {
                Some(next) => drop(timeout_at(next.into(), changed).await),
                None => changed.await,
            }
        }
    }

    /// Changes the state, and wakes all tasks that wait for a change.
    fn update<T>(&self, change: impl FnOnce(&mut HostState, Instant) -> T) -> T {
        let result = change(&mut self.state.lock(), Instant::now());
        self.changed.notify_waiters();
        result
    }

    /// Waits until `change` is possible.
    async fn update_when<T>(
        &self,
        mut change: impl FnMut(&mut HostState, Instant) -> Option<T>,
    ) -> T {
        loop {
            let changed = self.changed.notified();
            let result = change(&mut self.state.lock(), Instant::now());
            if let Some(result) = result {
                self.changed.notify_waiters();
                return result;
            }
            changed.await;
        }
    }
}

/// These APIs have no keys and hand out records, so a page in the developer's browser must not reach them.
async fn deny_other_sites(request: Request, next: Next) -> Response<Body> {
    let checked = Hosts::default().check_open(request.method(), request.uri(), request.headers());
    if checked.is_err() {
        let message = "Pages of other sites may not call this API";
        return error_response(StatusCode::FORBIDDEN, "AccessDenied", message);
    }
    next.run(request).await
}

/// A UUID of version 4.
fn random_uuid() -> String {
    let uuid = uuid::Builder::from_random_bytes(rand::random());
    uuid.as_uuid().to_string()
}

/// The time after `wait`, since 1970.
fn time_after(wait: Duration) -> Duration {
    let time = SystemTime::now() + wait;
    time.duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default()
}

fn json_response(status: StatusCode, body: impl Into<Body>) -> Response<Body> {
    Response::builder()
        .status(status)
        .header("content-type", "application/json")
        .body(body.into())
        .expect("valid headers")
}

fn error_response(status: StatusCode, kind: &str, message: &str) -> Response<Body> {
    let error = json!({ "errorType": kind, "errorMessage": message });
    json_response(status, error.to_string())
}

fn accepted() -> Response<Body> {
    json_response(StatusCode::ACCEPTED, r#"{"status":"OK"}"#)
}
