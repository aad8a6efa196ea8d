//! Sends one request to an object store. The request fails when it stalls, or when it is too slow on average. It has no fixed
//! timeout, so that a large object also passes through a slow link.
//!
//! **Invariant:** a response has a bounded size, and both directions have a minimum rate, so each request ends.

use std::time::Duration;

use anabranch_transfer::{ReceiveError, StallTimer, UploadProgress, drain_time};
use bytes::Bytes;
use http_body::Body;
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse};
use reqwest::header::HeaderMap;
use reqwest::{Client, StatusCode};
use tokio::time::{Instant, timeout_at};

/// How long a request may make no progress. That lets 150 downloads share 1 Mbit/s.
const STALL_MAX: Duration = Duration::from_secs(20);
/// How long an HTTP client keeps an unused connection. It is shorter than a stall, so that the retry gets no connection that died at the
/// same time. The TCP keepalive of `reqwest` does not find these behind a proxy.
pub const POOL_IDLE_MAX: Duration = Duration::from_secs(15);
/// An upload or a download may take this long in addition to the time that its [`MinRate`] gives it.
const GRACE: Duration = Duration::from_mins(10);
/// The limit of a response that announces its length, as each object does. It has room for the largest batch of a pipe, in base64.
const OBJECT_BYTES_MAX: usize = 1 << 30;
/// The limit of errors, and of responses without a length. A listing of 1,000 keys of the greatest length is half as large.
const DOCUMENT_BYTES_MAX: usize = 16 << 20;

/// The minimum average rate of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MinRate {
    bytes_per_second: u64,
}

impl MinRate {
    /// 150 transfers of the bucket may share 1 Mbit/s.
    pub const BUCKET: Self = Self {
        bytes_per_second: 800,
    };
    /// Twelve transfers of pipes may share 1 Mbit/s. Their objects are much larger than those of the bucket.
    pub const PIPE: Self = Self {
        bytes_per_second: 10_000,
    };

    /// How long a transfer of `bytes` may take.
    fn time_for(self, bytes: usize) -> Duration {
        GRACE + Duration::from_secs(bytes as u64 / self.bytes_per_second)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    #[error("no response in {} s", .0.as_secs())]
    Stalled(Duration),
    #[error("the response is too slow: {bytes} bytes have arrived in {} s", STALL_MAX.as_secs())]
    TooSlow { bytes: usize },
    #[error("the transfer is slower than {} bytes a second: check the network and the store", .0.bytes_per_second)]
    BelowMinRate(MinRate),
    #[error("the response is larger than {} MiB: check the endpoint, and any proxy", .bytes_max >> 20)]
    TooLarge { bytes_max: usize },
}

impl From<TransferError> for HttpError {
    fn from(error: TransferError) -> Self {
        match error {
            TransferError::TooLarge { .. } => non_retryable(error),
            _ => Self::new(HttpErrorKind::Timeout, error),
        }
    }
}

/// A whole response.
pub struct Received {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl From<Received> for HttpResponse {
    fn from(received: Received) -> Self {
        let mut response = Self::new(received.body.into());
        *response.status_mut() = received.status;
        *response.headers_mut() = received.headers;
        response
    }
}

/// Sends `request`, and reads the whole response into memory.
pub async fn send(
    client: &Client,
    request: HttpRequest,
    min_rate: MinRate,
) -> Result<Received, HttpError> {
    let (head, body) = request.into_parts();
    let stall_limit = STALL_MAX + drain_time(body.content_length());
    let deadline = Instant::now() + min_rate.time_for(body.content_length());

    let progress = UploadProgress::default();
    let sending = client
        .request(head.method, head.uri.to_string())
        .headers(head.headers)
        .body(reqwest::Body::wrap(progress.follow(body)))
        .send();
    let mut response = timeout_at(deadline, progress.unless_stalled(stall_limit, sending))
        .await
        .map_err(|_| TransferError::BelowMinRate(min_rate))?
        .ok_or(TransferError::Stalled(stall_limit))?
        .map_err(retryable)?;

    let status = response.status();
    let headers = std::mem::take(response.headers_mut());
    let length = response.content_length().filter(|_| status.is_success());
    let body = read_body(reqwest::Body::from(response), length, min_rate).await?;
    Ok(Received {
        status,
        headers,
        body,
    })
}

/// Reads a whole body. `length` is the length that a successful response has announced.
async fn read_body(
    mut body: impl Body<Data = Bytes, Error = reqwest::Error> + Unpin,
    length: Option<u64>,
    min_rate: MinRate,
) -> Result<Bytes, HttpError> {
    let bytes_max = length.map_or(DOCUMENT_BYTES_MAX, |_| OBJECT_BYTES_MAX);
    let too_large = TransferError::TooLarge { bytes_max };
    let capacity = usize::try_from(length.unwrap_or(0))
        .ok()
        .filter(|announced| *announced <= bytes_max)
        .ok_or(too_large)?;
    let mut bytes = Vec::with_capacity(capacity);

    let began = Instant::now();
    let mut timer = StallTimer::start(STALL_MAX);
    loop {
        let piece = match timer.next_piece(&mut body).await {
            Ok(Some(piece)) => piece,
            Ok(None) => return Ok(bytes.into()),
            Err(ReceiveError::Broken(error)) => return Err(retryable(error)),
            Err(ReceiveError::Stalled { bytes }) => {
                return Err(TransferError::TooSlow { bytes }.into());
            }
        };
        if bytes.len() + piece.len() > bytes_max {
            return Err(too_large.into());
        }
        bytes.extend_from_slice(&piece);
        if began.elapsed() > min_rate.time_for(bytes.len()) {
            return Err(TransferError::BelowMinRate(min_rate).into());
        }
    }
}

/// An error after which `object_store` retries. The request may have taken effect, but so may one that ends in a server error.
fn retryable(error: reqwest::Error) -> HttpError {
    HttpError::new(HttpErrorKind::Request, error.without_url())
}

/// An error after which `object_store` does not retry.
pub fn non_retryable(error: impl std::error::Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Poll, ready};

    use anabranch_transfer::PROGRESS_BYTES;
    use http_body::Frame;
    use tokio::sync::mpsc;
    use tokio::time::sleep;

    use super::*;
    use crate::cause;

    struct Link(mpsc::Receiver<Bytes>);

    impl Link {
        /// Delivers `count` pieces, each after `pause`.
        fn new(piece_bytes: usize, pause: Duration, count: usize) -> Self {
            let (sender, pieces) = mpsc::channel(1);
            tokio::spawn(async move {
                for piece in std::iter::repeat_n(Bytes::from(vec![7; piece_bytes]), count) {
                    sleep(pause).await;
                    if sender.send(piece).await.is_err() {
                        return;
                    }
                }
            });
            Self(pieces)
        }
    }

    impl Body for Link {
        type Data = Bytes;
        type Error = reqwest::Error;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            context: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, reqwest::Error>>> {
            let piece = ready!(self.0.poll_recv(context));
            Poll::Ready(piece.map(|it| Ok(Frame::data(it))))
        }
    }

    async fn failure(link: Link, length: Option<u64>) -> TransferError {
        let error = read_body(link, length, MinRate::PIPE)
            .await
            .expect_err("it fails");
        *cause(&error).expect("a typed cause")
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_without_an_end_is_too_large() {
        let endless = || Link::new(1 << 20, Duration::ZERO, usize::MAX);
        let bytes_max = DOCUMENT_BYTES_MAX;
        let error = failure(endless(), None).await;
        assert_eq!(error, TransferError::TooLarge { bytes_max });
        let bytes_max = OBJECT_BYTES_MAX;
        let error = failure(endless(), Some(u64::MAX)).await;
        assert_eq!(error, TransferError::TooLarge { bytes_max });
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_that_trickles_is_too_slow() {
        let began = Instant::now();
        let error = failure(Link::new(1, Duration::from_secs(19), 100), Some(100)).await;
        assert_eq!(error, TransferError::TooSlow { bytes: 1 });
        assert_eq!(began.elapsed(), STALL_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_object_arrives_with_a_hundredth_of_one_megabit_a_second() {
        const LENGTH: usize = 15_000 * 1_250;
        let link = Link::new(1_250, Duration::from_secs(1), 15_000);
        let body = read_body(link, Some(LENGTH as u64), MinRate::BUCKET).await;
        assert_eq!(body.expect("it arrives").len(), LENGTH);
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_to_a_pipe_that_just_avoids_a_stall_fails_within_minutes() {
        let began = Instant::now();
        let link = Link::new(PROGRESS_BYTES, Duration::from_secs(19), 1_000);
        let error = failure(link, None).await;
        assert_eq!(error, TransferError::BelowMinRate(MinRate::PIPE));
        assert!(began.elapsed() < Duration::from_mins(12));
    }

    #[tokio::test(start_paused = true)]
    async fn a_pipe_may_download_for_longer_than_the_grace_with_a_tenth_of_one_megabit_a_second() {
        const LENGTH: usize = 2_000 * 12_500;
        let link = Link::new(12_500, Duration::from_secs(1), 2_000);
        let body = read_body(link, Some(LENGTH as u64), MinRate::PIPE).await;
        assert_eq!(body.expect("it arrives").len(), LENGTH);
    }
}
