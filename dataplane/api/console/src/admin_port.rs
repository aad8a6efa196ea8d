//! Protects the admin port, which the console shares with the probes and the metrics.

use anabranch_wire::protocol::Hosts;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Redirect, Response};

use crate::api::refused;

/// Keeps pages of other sites from `/metrics`, which needs no sign-in and has the names of streams.
pub fn guard_metrics(routes: Router, hosts: Hosts) -> Router {
    routes.layer(middleware::from_fn_with_state(hosts, guard))
}

async fn guard(State(hosts): State<Hosts>, request: Request, next: Next) -> Response {
    if request.uri().path() == "/metrics"
        && let Err(denial) = hosts.check_open(request.method(), request.uri(), request.headers())
    {
        return refused(&denial);
    }
    next.run(request).await
}

/// The `console` for connections without TLS. It sends browsers to the same port with TLS.
///
/// # Panics
///
/// If `console` has no routes.
pub fn redirect_to_tls(console: Router) -> Router {
    console.route_layer(middleware::from_fn(redirect))
}

async fn redirect(request: Request, next: Next) -> Response {
    // Behind a proxy with TLS, the browser already has an `https` URL, and a redirect would loop.
    let forwarded = request.headers().get("x-forwarded-proto");
    if forwarded.is_some_and(|scheme| scheme == "https") {
        return next.run(request).await;
    }
    let host = request.headers().get(header::HOST);
    match (
        host.and_then(|it| it.to_str().ok()),
        request.uri().path_and_query(),
    ) {
        (Some(host), Some(path)) => {
            Redirect::temporary(&format!("https://{host}{path}")).into_response()
        }
        _ => StatusCode::NOT_FOUND.into_response(),
    }
}
