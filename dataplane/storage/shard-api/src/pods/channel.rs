//! Carries the gRPC calls to one pod over one path: directly, or through another pod that relays them.
//!
//! A relayed call has the URI `/anabranch.shard.v1.Relay/POD/SERVICE/METHOD`.

use std::task::{Context, Poll};

use anabranch_domain::PodName;
use anabranch_net::grpc::ZoneChannel;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::{Code, ConnectError, Status};

use super::liveness::LinkWatch;

pub(crate) const RELAY_SERVICE: &str = "anabranch.shard.v1.Relay";
/// A relay adds this header to the responses of the target. A response without it is the relay's own.
pub(crate) const RELAYED_HEADER: &str = "anabranch-relayed";

/// Requests a check if a response is dropped before its end. Its small headers may arrive over a link that loses its body.
struct Unfinished(Option<LinkWatch>);

impl Unfinished {
    fn guard(mut self, body: Body) -> Body {
        Body::new(body.map_frame(move |frame| {
            if frame.is_trailers() {
                self.finish();
            }
            frame
        }))
    }

    fn finish(&mut self) {
        self.0 = None;
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some(watch) = &self.0 {
            watch.request_check();
        }
    }
}

/// The transport of all gRPC clients for one pod.
#[derive(Debug, Clone)]
pub struct PodChannel {
    /// Connects to `relay` if there is one, else to `target`.
    pub(super) first_hop: ZoneChannel,
    pub(super) relay: Option<PodName>,
    pub(super) target: PodName,
    pub(super) watch: LinkWatch,
}

impl Service<Request<Body>> for PodChannel {
    type Response = Response<Body>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Response<Body>, Status>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        self.first_hop.poll_ready(context).map_err(status_of)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if self.relay.is_some() {
            let uri = format!("/{RELAY_SERVICE}/{}{}", self.target, request.uri().path());
            *request.uri_mut() = uri.parse().expect("the name of a pod is a DNS label");
        }
        let sent = self.first_hop.call(request);
        let relay = self.relay.clone();
        let call = async move {
            let response = sent.await.map_err(status_of)?;
            match relay {
                Some(relay) if !response.headers().contains_key(RELAYED_HEADER) => {
                    Err(relay_failure(&relay, &response))
                }
                _ => Ok(response),
            }
        };
        let watch = self.watch.clone();
        Box::pin(async move {
            let response = watch.observe(call).await?;
            Ok(response.map(|body| Unfinished(Some(watch)).guard(body)))
        })
    }
}

fn status_of(error: tonic::transport::Error) -> Status {
    Status::from_error(Box::new(error))
}

/// Always `Unavailable`, because callers would take the relay's own code for the answer of the target.
fn relay_failure(relay: &PodName, response: &Response<Body>) -> Status {
    let status = Status::from_header_map(response.headers())
        .unwrap_or_else(|| Status::unknown("the response has no status"));
    let text = format!("pod {relay} cannot relay the call: {}", status.message());
    match status.code() {
        // The target has seen nothing of the call.
        Code::FailedPrecondition => Status::from_error(Box::new(ConnectError(text.into()))),
        _ => Status::unavailable(text),
    }
}
