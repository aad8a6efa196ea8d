//! The console: pages that show what streams do, and the API behind them. It belongs on the admin port.
//!
//! ```text
//! /console/…                   the pages, which are built from `ui/`
//! /console/api/session         who is signed in
//! /console/api/yaml            reads the YAML that a user has typed
//! /console/api/TryPipe         says what a pipe would do
//! /console/api/OPERATION       an operation of Kinesis, or one of Anabranch's own
//! ```
//!
//! **Invariant:** the console can do nothing that the API of the gateway does not allow the same user, or the holder of
//! the admin key for a call that this key has signed.

mod admin_port;
mod api;
mod decoded;
mod outage_sessions;
mod pages;
mod reviews;
mod session;
mod trial;
mod yaml;

use std::sync::Arc;

pub use admin_port::{guard_metrics, redirect_to_tls};
use anabranch_access::Caller;
use anabranch_gateway::Gateway;
use axum::response::Redirect;
use axum::routing::{get, post};
use axum::{Router, middleware};
use futures_util::future::BoxFuture;
use outage_sessions::OutageSessions;
use reviews::Reviews;
pub use trial::{PipeTrials, Trial, TriedRecord};

/// What the console needs.
pub struct Console {
    pub gateway: Arc<Gateway>,
    /// Whether the console denies all changes.
    pub is_read_only: bool,
    /// The port of the Kinesis API, for the commands that users copy.
    pub api_port: u16,
    /// Checks Kubernetes tokens. `None` outside of a cluster.
    pub tokens: Option<Arc<dyn TokenReviewer>>,
    /// `None` in a cluster, whose gateways do not have the Secrets of pipes.
    pub trials: Option<Arc<dyn PipeTrials>>,
}

/// Finds out who has a token, and what this user may do.
pub trait TokenReviewer: Send + Sync {
    /// The error says why the token is denied.
    fn review<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Caller, String>>;
}

/// What all routes share.
struct State {
    console: Console,
    reviews: Reviews,
    outage_sessions: OutageSessions,
}

impl Console {
    /// The routes of the console, and a redirect from `/`.
    pub fn router(self) -> Router {
        pages::warn_if_missing();
        let session = get(session::show)
            .post(session::sign_in)
            .delete(session::sign_out);
        let state = Arc::new(State {
            console: self,
            reviews: Reviews::default(),
            outage_sessions: OutageSessions::default(),
        });
        Router::new()
            .route("/", get(|| async { Redirect::to("/console/") }))
            .route("/console", get(|| async { Redirect::to("/console/") }))
            .route("/console/api/session", session)
            .route("/console/api/yaml", post(yaml::read))
            .route("/console/api/{operation}", post(api::call))
            .route("/console/", get(pages::index))
            .route("/console/{*path}", get(pages::file))
            .route_layer(middleware::from_fn_with_state(
                Arc::clone(&state),
                api::guard,
            ))
            .with_state(state)
    }
}
