//! Gives each request to the Kubernetes API a deadline. The client has none of its own.

use std::time::Duration;

use http::{Request, Response};
use kube::Client;
use kube::client::Body;
use tokio::time::timeout;
use tower::{BoxError, service_fn};

/// Longer than the default timeout of an admission webhook, whose error says more.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// As after a broken connection, a write may or may not have been made.
#[derive(Debug, thiserror::Error)]
#[error("the Kubernetes API has not responded to {request} within {limit:?}")]
struct TimedOut {
    request: String,
    limit: Duration,
}

/// A client whose requests fail after `limit`. Of a watch, only the head of the response must arrive in that time.
pub(crate) fn with_deadline(client: Client, limit: Duration) -> Client {
    let namespace = client.default_namespace().to_owned();
    let service = service_fn(move |request: Request<Body>| {
        let client = client.clone();
        async move {
            let named = format!("{} {}", request.method(), request.uri().path());
            match timeout(limit, send(&client, request)).await {
                Ok(response) => response.map_err(BoxError::from),
                Err(_) => Err(BoxError::from(TimedOut {
                    request: named,
                    limit,
                })),
            }
        }
    });
    Client::new(service, namespace)
}

async fn send(client: &Client, request: Request<Body>) -> kube::Result<Response<Body>> {
    let query = request.uri().query().unwrap_or_default();
    let is_watch = query.split('&').any(|it| it == "watch=true");
    let response = client.send(request).await?;
    if is_watch {
        return Ok(response);
    }
    let (head, body) = response.into_parts();
    Ok(Response::from_parts(
        head,
        body.collect_bytes().await?.into(),
    ))
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt as _;
    use k8s_openapi::api::core::v1::Pod;
    use kube::api::WatchParams;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    const LIMIT: Duration = Duration::from_millis(500);
    const HEAD: &str = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";

    /// The client of a server that sends `text`, and then hangs.
    async fn pods(text: &'static str, limit: Duration) -> kube::Api<Pod> {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let url = format!("http://{}", listener.local_addr().expect("bound"));
        tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.expect("a connection");
            let read = socket.read(&mut [0; 1024]).await;
            assert!(read.expect("a request") > 0);
            socket.write_all(text.as_bytes()).await.expect("sent");
            std::future::pending::<()>().await;
        });
        let config = kube::Config::new(url.parse().expect("a URL"));
        let client = Client::try_from(config).expect("a client");
        kube::Api::namespaced(with_deadline(client, limit), "a")
    }

    #[tokio::test]
    async fn a_request_fails_if_the_head_or_the_body_of_its_response_is_late() {
        for text in ["", HEAD] {
            let pods = pods(text, LIMIT).await;
            let result = timeout(LIMIT * 20, pods.get("p")).await.expect("it ends");
            let error = result.expect_err("no pod").to_string();
            let expected = "not responded to GET /api/v1/namespaces/a/pods/p within";
            assert!(error.contains(expected), "{error}");
        }
    }

    #[tokio::test]
    async fn a_quiet_watch_outlasts_the_deadline() {
        // The head must arrive within it, also on a busy machine.
        let limit = Duration::from_secs(5);
        let pods = pods(HEAD, limit).await;
        let events = pods.watch(&WatchParams::default(), "0").await;
        let mut events = events.expect("a watch").boxed();
        assert!(timeout(limit + LIMIT, events.next()).await.is_err());
    }
}
