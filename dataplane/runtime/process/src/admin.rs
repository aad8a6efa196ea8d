//! Serves the admin port: `/healthz`, `/readyz` and `/metrics`.
//!
//! It is separate from the API port, so probes and scrapes never compete with clients for connections, and exposing the
//! API does not expose it. It holds no state of the node.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use prometheus::{Encoder, Registry, TextEncoder};

use crate::scrape_thread;

/// Returns the reason if the node is not ready.
pub(crate) type Readiness = Arc<dyn Fn() -> Result<(), String> + Send + Sync>;

/// Updates gauges that are measured on demand (disk usage, open streams), before each scrape.
pub(crate) type BeforeScrape = Arc<dyn Fn() + Send + Sync>;

/// More pages for the admin port.
pub type AdminPages = Router;

/// The admin endpoints.
#[derive(Clone)]
pub struct Admin {
    pub registry: Registry,
    /// Called for each `/readyz`.
    pub readiness: Readiness,
    /// Called for each `/metrics`.
    pub before_scrape: BeforeScrape,
}

impl Admin {
    /// Serves `pages` at the same port.
    pub fn service_with(self, pages: AdminPages) -> Router {
        self.router().merge(pages)
    }

    /// A page without a body. Its status is 204 while `holds` returns true, and 503 otherwise.
    pub fn condition_page(
        path: &str,
        holds: impl Fn() -> bool + Clone + Send + Sync + 'static,
    ) -> AdminPages {
        let answer = move || {
            std::future::ready(if holds() {
                StatusCode::NO_CONTENT
            } else {
                StatusCode::SERVICE_UNAVAILABLE
            })
        };
        Router::new().route(path, get(answer))
    }

    pub fn router(self) -> Router {
        self.router_with(|| Ok(()))
    }

    /// `/healthz` fails while `liveness` returns a reason to restart the process.
    pub fn router_with(
        self,
        liveness: impl Fn() -> Result<(), String> + Clone + Send + Sync + 'static,
    ) -> Router {
        let healthz = move || std::future::ready(probe(liveness(), "ok\n"));
        Router::new()
            .route("/healthz", get(healthz))
            .route("/readyz", get(readyz))
            .route("/metrics", get(metrics))
            .with_state(self)
    }
}

async fn readyz(State(admin): State<Admin>) -> Response {
    probe((admin.readiness)(), "ready\n")
}

fn probe(result: Result<(), String>, success: &'static str) -> Response {
    match result {
        Ok(()) => success.into_response(),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}

async fn metrics(State(admin): State<Admin>) -> Response {
    // Runs on a separate thread, because encoding the series of thousands of shards takes long enough to delay puts.
    let scraped = scrape_thread::run(move || scrape(&admin)).await;
    scraped.unwrap_or_else(|| StatusCode::INTERNAL_SERVER_ERROR.into_response())
}

fn scrape(admin: &Admin) -> Response {
    (admin.before_scrape)();
    let encoder = TextEncoder::new();
    let mut text = Vec::new();
    match encoder.encode(&admin.registry.gather(), &mut text) {
        Ok(()) => (
            [(header::CONTENT_TYPE, encoder.format_type().to_owned())],
            text,
        )
            .into_response(),
        Err(error) => {
            tracing::error!(%error, "failed to encode metrics");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}
