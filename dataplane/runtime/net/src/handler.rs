//! The one type of request handler that listeners know, so that the HTTP server is compiled once, in this crate.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::{Request, Response};
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use hyper::service::Service;
use tower::ServiceExt as _;

/// Boxed, so that an idle connection needs no memory for a request.
type ResponseFuture = BoxFuture<'static, Result<Response<Body>, Infallible>>;

/// Handles the requests of all connections of a listener.
#[derive(Clone)]
pub struct RequestHandler(Arc<dyn Fn(Request<Body>) -> ResponseFuture + Send + Sync>);

impl RequestHandler {
    pub fn new(respond: impl Fn(Request<Body>) -> ResponseFuture + Send + Sync + 'static) -> Self {
        Self(Arc::new(respond))
    }
}

impl From<Router> for RequestHandler {
    fn from(router: Router) -> Self {
        Self::new(move |request| Box::pin(router.clone().oneshot(request)))
    }
}

impl Service<Request<Incoming>> for RequestHandler {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        (self.0)(request.map(Body::new))
    }
}
