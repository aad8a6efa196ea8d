//! Decides which gRPC messages are compressed, and counts the bytes between zones.
//!
//! Only the caller knows whether a call crosses a zone, so it decides and counts for both directions. Each end compresses only
//! after the other has sent [`ACCEPT_HEADER`] with the same format, so that the format can change in a rolling upgrade.

#[cfg(test)]
mod zones_test;

use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::BodyExt as _;
use prometheus::{IntCounterVec, Opts, Registry};
use strum::{AsRefStr, VariantArray};
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::transport::Channel;
use tower::Service;

use super::compression::History;
use crate::HeldUntilSent;

const ACCEPT_HEADER: &str = "anabranch-accept-encoding";
/// Another format of compressed messages needs another name.
const ENCODING: &str = "zstd-1";

/// All channels of the process count here, so that none can be left out.
static CROSSED_BYTES: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let options = Opts::new(
        "anabranch_cross_zone_bytes_total",
        "Bytes of the requests and responses of this process's calls to shard pods in other zones, after compression and without the headers of HTTP/2, TLS and TCP, by purpose (put, read, replication, other)",
    );
    IntCounterVec::new(options, &["purpose"]).expect("the names are valid")
});

/// Registers the counter that covers all channels of this process.
pub fn register_zone_metrics(registry: &Registry) -> prometheus::Result<()> {
    // `rate()` misses the increment with which a series appears.
    for traffic in Traffic::VARIANTS {
        CROSSED_BYTES.with_label_values(&[traffic]);
    }
    registry.register(Box::new(CROSSED_BYTES.clone()))
}

/// What a call carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, AsRefStr, VariantArray)]
#[strum(serialize_all = "lowercase")]
pub enum Traffic {
    /// Its requests are compressed.
    Put,
    /// Its responses are compressed.
    Read,
    /// Its requests are compressed.
    Replication,
    Other,
}

/// Where the path to a pod leaves the zone of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crossing {
    /// It stays in the zone, or a zone is unknown.
    Nowhere,
    FirstHop,
    /// The relay counts the bytes.
    AfterRelay,
}

/// What a [`ZoneChannel`] needs to know about the pod that it calls.
pub trait Route: Debug + Send + Sync + 'static {
    /// Called for each message, because a stream may open before the zones are known.
    fn crossing(&self) -> Crossing;

    fn traffic(&self, method: &str) -> Traffic;
}

/// The extension of a request that a relay passes on. It is counted but not changed, because its frames are not whole messages.
#[derive(Clone, Copy, Debug)]
pub struct Forwarded;

/// The client's end of a connection that may cross a zone.
#[derive(Clone, Debug)]
pub struct ZoneChannel<S = Channel> {
    inner: S,
    route: Arc<dyn Route>,
    /// From the last response. If a pod without this format takes over the address, it rejects the calls that were sent meanwhile.
    is_accepted: Arc<AtomicBool>,
}

impl<S> ZoneChannel<S> {
    pub fn new(inner: S, route: impl Route) -> Self {
        Self {
            inner,
            route: Arc::new(route),
            is_accepted: Arc::default(),
        }
    }

    /// Whether a call that starts now would be compressed.
    pub fn crosses_zone(&self) -> bool {
        self.route.crossing() != Crossing::Nowhere
    }

    fn compress_request(&self, body: Body) -> Body {
        let route = Arc::clone(&self.route);
        let is_accepted = Arc::clone(&self.is_accepted);
        let mut history = History::default();
        map_data(body, move |frame| {
            if is_accepted.load(Relaxed) && route.crossing() != Crossing::Nowhere {
                history.compress_frame(frame)
            } else {
                frame
            }
        })
    }
}

impl<S> Service<Request<Body>> for ZoneChannel<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let route = Arc::clone(&self.route);
        let method = request.uri().path().rsplit('/').next();
        let traffic = route.traffic(method.unwrap_or_default());
        if request.extensions().get::<Forwarded>().is_none() {
            match traffic {
                Traffic::Put | Traffic::Replication => {
                    request = request.map(|body| self.compress_request(body));
                }
                Traffic::Read if route.crossing() != Crossing::Nowhere => {
                    accept_compression(request.headers_mut());
                }
                Traffic::Read | Traffic::Other => {}
            }
        }
        let sent = self
            .inner
            .call(request.map(|body| counted(body, Arc::clone(&route), traffic)));
        let is_accepted = Arc::clone(&self.is_accepted);
        Box::pin(async move {
            let response = sent.await?;
            // Services without records do not send the header.
            if traffic != Traffic::Other {
                is_accepted.store(accepts_compression(response.headers()), Relaxed);
            }
            Ok(response.map(|body| counted(body, route, traffic)))
        })
    }
}

/// A gRPC service that offers to take compressed requests, and compresses its responses if the caller asks for that.
#[derive(Clone, Debug)]
pub struct Compressing<S>(pub S);

impl<S: NamedService> NamedService for Compressing<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Compressing<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let is_wanted = accepts_compression(request.headers());
        let handled = self.0.call(request);
        Box::pin(async move {
            let mut response = handled.await?;
            accept_compression(response.headers_mut());
            if is_wanted {
                let mut history = History::default();
                response =
                    response.map(|it| map_data(it, move |frame| history.compress_frame(frame)));
            }
            Ok(match response.extensions_mut().remove::<HeldUntilSent>() {
                Some(held) => response.map(|it| map_data(it, move |frame| held.with(frame))),
                None => response,
            })
        })
    }
}

fn accept_compression(headers: &mut HeaderMap) {
    headers.insert(ACCEPT_HEADER, HeaderValue::from_static(ENCODING));
}

fn accepts_compression(headers: &HeaderMap) -> bool {
    headers
        .get_all(ACCEPT_HEADER)
        .iter()
        .any(|it| it == ENCODING)
}

fn counted(body: Body, route: Arc<dyn Route>, traffic: Traffic) -> Body {
    map_data(body, move |frame| {
        if route.crossing() == Crossing::FirstHop {
            CROSSED_BYTES
                .with_label_values(&[traffic])
                .inc_by(frame.len() as u64);
        }
        frame
    })
}

fn map_data(body: Body, mut map: impl FnMut(Bytes) -> Bytes + Send + 'static) -> Body {
    Body::new(body.map_frame(move |frame| frame.map_data(&mut map)))
}
