//! Passes the calls of a gateway or the operator on to a shard pod that the caller cannot reach, and answers probes.
//!
//! The relay decodes no message and repeats no call, and HTTP/2 flow control bounds what it holds. Invariant: a call makes
//! one hop, and only to a shard pod whose address this pod has been told. The caller gives a name, never an address.

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use anabranch_domain::PodName;
use anabranch_net::Connector;
use anabranch_net::grpc::Forwarded;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Request, Response, Uri};
use http_body_util::{BodyStream, StreamBody};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::NamedService;
use tonic::service::Routes;

use crate::pods::channel::{RELAY_SERVICE, RELAYED_HEADER};
use crate::pods::responses::{describe, was_not_sent};
use crate::proto::path_service_server::{PathService, PathServiceServer};
use crate::{PodAddresses, ShardPods, proto as pb};

/// Neither Raft's service nor the relay itself is among them.
const RELAYED_SERVICES: [&str; 4] = [
    pb::shard_service_server::SERVICE_NAME,
    pb::archive_service_server::SERVICE_NAME,
    pb::backup_service_server::SERVICE_NAME,
    pb::path_service_server::SERVICE_NAME,
];
/// How long relayed calls may go on in a pod that stops. Streams never end by themselves.
const DRAIN_TIME: Duration = Duration::from_secs(1);

/// The services with which a shard pod helps [`ShardPods::relaying`] around a broken link.
#[derive(Clone)]
pub struct Relay {
    connector: Arc<dyn Connector>,
    addresses: PodAddresses,
    /// Uses only direct connections.
    pods: Arc<ShardPods>,
    stop: CancellationToken,
    on_call: Arc<dyn Fn(&PodName) + Send + Sync>,
}

/// What the URI of a relayed call names.
struct Destination {
    pod: PodName,
    call: Uri,
}

impl Destination {
    fn parse(uri: &Uri) -> Option<Self> {
        let segments: Vec<_> = uri.path().split('/').collect();
        let ["", RELAY_SERVICE, pod, service, method] = segments[..] else {
            return None;
        };
        RELAYED_SERVICES.contains(&service).then_some(Self {
            pod: pod.parse().ok()?,
            call: format!("/{service}/{method}").parse().ok()?,
        })
    }
}

impl Relay {
    /// Relays to the pods of `addresses`, until `stop` is cancelled. `on_call` gets the pod that a caller has not reached.
    pub fn new(
        connector: Arc<dyn Connector>,
        addresses: PodAddresses,
        stop: CancellationToken,
        on_call: impl Fn(&PodName) + Send + Sync + 'static,
    ) -> Self {
        Self {
            pods: ShardPods::with_connector(Arc::clone(&connector), addresses.clone()),
            connector,
            addresses,
            stop,
            on_call: Arc::new(on_call),
        }
    }

    /// Adds the relay and the answer to probes to the services of a pod.
    pub fn add_to(self, services: Routes) -> Routes {
        services
            .add_service(self)
            .add_service(PathServiceServer::new(Echo))
    }

    /// `FailedPrecondition` means that the target has seen nothing of the call.
    async fn forward(&self, mut request: Request<Body>) -> Result<Response<Body>, Status> {
        let destination = Destination::parse(request.uri())
            .filter(|destination| self.addresses.has(&destination.pod))
            .ok_or_else(|| Status::failed_precondition("unknown pod or service"))?;
        (self.on_call)(&destination.pod);
        // A caller without a certificate would reach a pod that requires one, with the certificate of this pod.
        if self.connector.is_permissive() {
            return Err(Status::failed_precondition(
                "TLS between pods is permissive",
            ));
        }
        *request.uri_mut() = destination.call;
        request.extensions_mut().insert(Forwarded);

        let mut channel = self.pods.connection(&destination.pod)?.channel.clone();
        poll_fn(|context| channel.poll_ready(context)).await?;
        let mut response = channel.call(request).await.map_err(|status| {
            if was_not_sent(&status) {
                Status::failed_precondition(describe(&status))
            } else {
                Status::unavailable(describe(&status))
            }
        })?;
        response
            .headers_mut()
            .insert(RELAYED_HEADER, HeaderValue::from_static("1"));
        Ok(response.map(|body| {
            let frames = BodyStream::new(body).take_until(drained(self.stop.clone()));
            Body::new(StreamBody::new(frames))
        }))
    }
}

async fn drained(stop: CancellationToken) {
    stop.cancelled().await;
    sleep(DRAIN_TIME).await;
}

impl NamedService for Relay {
    const NAME: &'static str = RELAY_SERVICE;
}

impl Service<Request<Body>> for Relay {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let relay = self.clone();
        Box::pin(async move {
            let result = tokio::select! {
                biased;
                result = relay.forward(request) => result,
                () = drained(relay.stop.clone()) => Err(Status::unavailable("it is stopping")),
            };
            Ok(result.unwrap_or_else(Status::into_http))
        })
    }
}

struct Echo;

#[tonic::async_trait]
impl PathService for Echo {
    async fn probe(
        &self,
        request: tonic::Request<pb::ProbeMessage>,
    ) -> Result<tonic::Response<pb::ProbeMessage>, Status> {
        Ok(tonic::Response::new(request.into_inner()))
    }
}
