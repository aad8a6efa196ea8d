//! Calls an echo service through tonic's client and server. The service can behave as a pod that does not know the compression format.

use std::convert::Infallible;
use std::future::ready;

use http::uri::PathAndQuery;
use tonic::{Status, client, server};
use tonic_prost::ProstCodec;
use tower::service_fn;

use super::*;
use crate::grpc::SizedCodec;

const TEXT_BYTES: usize = 10_000;

#[derive(Debug)]
struct Fixed(Crossing, Traffic);

impl Route for Fixed {
    fn crossing(&self) -> Crossing {
        self.0
    }

    fn traffic(&self, _: &str) -> Traffic {
        self.1
    }
}

#[derive(Clone, Default)]
struct Pod {
    lacks_format: Arc<AtomicBool>,
    /// The sizes of the requests and responses since the last look.
    sizes: Arc<parking_lot::Mutex<Vec<usize>>>,
}

impl Pod {
    fn measure(&self, body: Body) -> Body {
        let sizes = Arc::clone(&self.sizes);
        map_data(body, move |frame| {
            sizes.lock().push(frame.len());
            frame
        })
    }
}

impl Service<Request<Body>> for Pod {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let request = request.map(|body| self.measure(body));
        let echo = service_fn(|request: tonic::Request<String>| {
            ready(Ok::<_, Status>(tonic::Response::new(request.into_inner())))
        });
        let handled: Self::Future = if self.lacks_format.load(Relaxed) {
            let mut grpc = server::Grpc::new(ProstCodec::<String, String>::default());
            Box::pin(async move { Ok(grpc.unary(echo, request).await) })
        } else {
            let serve = service_fn(move |request: Request<Body>| async move {
                let mut grpc = server::Grpc::new(SizedCodec::<String, String>::default());
                Ok::<_, Infallible>(grpc.unary(echo, request).await)
            });
            Compressing(serve).call(request)
        };
        let pod = self.clone();
        Box::pin(async move { Ok(handled.await?.map(|body| pod.measure(body))) })
    }
}

/// Whether the request and the response were compressed. `None` if the call has failed.
async fn call(channel: &ZoneChannel<Pod>, forwarded: Option<Forwarded>) -> Option<[bool; 2]> {
    let text = "a".repeat(TEXT_BYTES);
    let mut request = tonic::Request::new(text.clone());
    if let Some(mark) = forwarded {
        request.extensions_mut().insert(mark);
    }
    let path = PathAndQuery::from_static("/Test/Echo");
    let codec = SizedCodec::<String, String>::default();
    let response = client::Grpc::new(channel.clone())
        .unary(request, path, codec)
        .await;
    let sizes = std::mem::take(&mut *channel.inner.sizes.lock());
    assert_eq!(response.ok()?.into_inner(), text);
    Some([sizes[0] < TEXT_BYTES, sizes[1] < TEXT_BYTES])
}

#[tokio::test]
async fn only_records_that_cross_a_zone_are_compressed() {
    for (crossing, traffic, expected) in [
        (Crossing::FirstHop, Traffic::Put, [true, false]),
        (Crossing::AfterRelay, Traffic::Put, [true, false]),
        (Crossing::FirstHop, Traffic::Read, [false, true]),
        (Crossing::FirstHop, Traffic::Other, [false, false]),
        (Crossing::Nowhere, Traffic::Put, [false, false]),
        (Crossing::Nowhere, Traffic::Read, [false, false]),
    ] {
        let channel = ZoneChannel::new(Pod::default(), Fixed(crossing, traffic));
        assert_eq!(call(&channel, None).await, Some([false, expected[1]]));
        assert_eq!(call(&channel, None).await, Some(expected));
        assert_eq!(call(&channel, Some(Forwarded)).await, Some([false; 2]));
    }
}

#[tokio::test]
async fn a_channel_follows_what_the_pod_at_its_address_accepts() {
    let channel = ZoneChannel::new(Pod::default(), Fixed(Crossing::FirstHop, Traffic::Put));
    let plain = Some([false; 2]);
    for (lacks_format, first, second) in [
        (true, plain, plain),
        (false, plain, Some([true, false])),
        (true, None, plain),
    ] {
        channel.inner.lacks_format.store(lacks_format, Relaxed);
        assert_eq!(call(&channel, None).await, first);
        assert_eq!(call(&channel, None).await, second);
    }
}

/// No other test has this kind of traffic, so the counter is its own.
#[tokio::test]
async fn the_hop_that_crosses_counts_both_directions_after_compression() {
    for crossing in [Crossing::Nowhere, Crossing::AfterRelay, Crossing::FirstHop] {
        let channel = ZoneChannel::new(Pod::default(), Fixed(crossing, Traffic::Replication));
        call(&channel, None).await.expect("an echo");
        call(&channel, None).await.expect("an echo");
    }
    let bytes = CROSSED_BYTES.with_label_values(&["replication"]).get();
    assert_eq!(
        bytes / TEXT_BYTES as u64,
        3,
        "one of four messages is compressed"
    );
}
