//! Gives each request to the Kubernetes API a deadline, and each watch a limit of silence.

use std::time::Duration;

use anabranch_process::logging::{ApiState, note_kubernetes_api};
use bytes::Bytes;
use futures_util::stream::try_unfold;
use http::{Request, Response, StatusCode, Uri};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use kube::Client;
use kube::client::Body;
use tokio::time::timeout;
use tower::{BoxError, service_fn};

/// Longer than the default timeout of an admission webhook, whose error says more.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// How late the API server may end a watch. After five seconds, the watcher of `kube` would reconnect without an error.
const WATCH_GRACE: Duration = Duration::from_secs(4);

type ResponseBody = UnsyncBoxBody<Bytes, BoxError>;

#[derive(Debug, thiserror::Error)]
enum TimedOut {
    /// As after a broken connection, a write may or may not have been made.
    #[error("the Kubernetes API has not responded to {0} within {REQUEST_TIMEOUT:?}")]
    Request(String),
    #[error("the Kubernetes API has sent nothing for {0:?}")]
    Watch(Duration),
}

/// A client whose requests fail after [`REQUEST_TIMEOUT`]. Of a watch, only the head of the response must arrive in that time.
pub(crate) fn with_deadline(client: Client) -> Client {
    let namespace = client.default_namespace().to_owned();
    let service = service_fn(move |request: Request<Body>| {
        let client = client.clone();
        async move {
            let named = format!("{} {}", request.method(), request.uri().path());
            let result = match timeout(REQUEST_TIMEOUT, send(&client, request)).await {
                Ok(response) => response.map_err(BoxError::from),
                Err(_) => Err(BoxError::from(TimedOut::Request(named))),
            };
            note_kubernetes_api(match &result {
                Ok(response) if !is_outage(response.status()) => ApiState::Working,
                _ => ApiState::Failing,
            });
            result
        }
    });
    Client::new(service, namespace)
}

/// An API server that has lost its storage can also fail to authenticate a token.
fn is_outage(status: StatusCode) -> bool {
    status.is_server_error() || status == StatusCode::UNAUTHORIZED
}

/// The time after which the API server ends the watch. `None` if the request is no watch.
pub(crate) fn watch_duration(uri: &Uri) -> Option<Duration> {
    let query = uri.query()?;
    let value = |prefix| query.split('&').find_map(|pair| pair.strip_prefix(prefix));
    let seconds = value("timeoutSeconds=")?.parse().ok()?;
    (value("watch=")? == "true").then(|| Duration::from_secs(seconds))
}

async fn send(client: &Client, request: Request<Body>) -> kube::Result<Response<ResponseBody>> {
    let watch = watch_duration(request.uri());
    let (head, body) = client.send(request).await?.into_parts();
    let limited = match watch {
        Some(duration) => failing_on_silence(body, duration + WATCH_GRACE),
        None => Full::new(body.collect_bytes().await?)
            .map_err(|never| match never {})
            .boxed_unsync(),
    };
    Ok(Response::from_parts(head, limited))
}

/// TCP keepalive is not sufficient, because a proxy acknowledges it for a dead server.
fn failing_on_silence(body: Body, limit: Duration) -> ResponseBody {
    let frames = try_unfold(body, move |mut body| async move {
        let failure = match timeout(limit, body.frame()).await {
            Ok(None) => return Ok(None),
            Ok(Some(Ok(frame))) => return Ok(Some((frame, body))),
            Ok(Some(Err(broken))) => BoxError::from(broken),
            Err(_) => BoxError::from(TimedOut::Watch(limit)),
        };
        note_kubernetes_api(ApiState::Failing);
        Err(failure)
    });
    StreamBody::new(frames).boxed_unsync()
}
