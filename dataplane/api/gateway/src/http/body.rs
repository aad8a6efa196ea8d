//! Reads request bodies, with a size limit, a timeout and a memory budget for all requests.
//!
//! Invariant: every buffered byte has been admitted by the budget, and no body exceeds the largest AWS request.

use std::time::Duration;

use anabranch_transfer::{ReceiveError, StallTimer};
use axum::body::{Body, Bytes};
use bytes::BytesMut;
use http_body::Body as _;
use tokio::time::timeout;

use crate::http::admission::{BodyBudget, BodyPermit};

/// The size limit of a body: 10 MiB of records in base64 (14 MiB), and 500 partition keys of 256 characters with up to
/// six bytes per escaped JSON character, doubled for hash keys and punctuation.
const BODY_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A client that sends nothing for this long loses its part of a budget that others need.
const STALL_MAX: Duration = Duration::from_secs(10);

/// A complete body with its part of the memory budget.
#[derive(Debug)]
pub(crate) struct AdmittedBody {
    pub bytes: Bytes,
    /// Held until the response is ready. A long poll drops it, with the bytes, before it waits.
    pub _permit: BodyPermit,
}

/// Why a body could not be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BodyError {
    #[error("the body is larger than {BODY_BYTES_MAX} bytes")]
    TooLarge,
    #[error("the memory budget for request bodies is used up")]
    Busy,
    #[error("timeout while receiving the body")]
    TooSlow,
    #[error("connection lost while receiving the body")]
    Broken,
}

/// Reads `body` to its end. It may take any time over a slow link, unless it stalls or trickles for `time_limit`.
pub(crate) async fn read(
    mut body: Body,
    budget: &BodyBudget,
    time_limit: Duration,
) -> Result<AdmittedBody, BodyError> {
    let length = content_length(&body)?;
    let read = match admit(budget, length).await {
        Ok(permit) => collect(&mut body, budget, permit, length, time_limit).await,
        Err(error) => Err(error),
    };
    // A client that is still sending would see a broken connection instead of the response.
    if matches!(read, Err(BodyError::Busy)) {
        discard(body, time_limit).await;
    }
    read
}

/// Reads `body` and keeps nothing, so that its connection can take the next request.
pub(crate) async fn discard(mut body: Body, time_limit: Duration) {
    let mut timer = StallTimer::start(time_limit);
    let mut bytes = 0;
    while bytes <= BODY_BYTES_MAX
        && let Ok(Some(piece)) = timer.next_piece(&mut body).await
    {
        bytes += piece.len();
    }
}

/// The `Content-Length` of the body, or 0 without one.
pub(crate) fn content_length(body: &Body) -> Result<usize, BodyError> {
    let hint = body.size_hint();
    let content_length = hint.exact().unwrap_or(hint.lower());
    usize::try_from(content_length)
        .ok()
        .filter(|&bytes| bytes <= BODY_BYTES_MAX)
        .ok_or(BodyError::TooLarge)
}

async fn admit(budget: &BodyBudget, bytes: usize) -> Result<BodyPermit, BodyError> {
    budget.admit(bytes).await.map_err(|_| BodyError::Busy)
}

async fn collect(
    body: &mut Body,
    budget: &BodyBudget,
    mut permit: BodyPermit,
    mut admitted: usize,
    time_limit: Duration,
) -> Result<AdmittedBody, BodyError> {
    let mut timer = StallTimer::start(time_limit);
    let mut first: Option<Bytes> = None;
    let mut gathered = BytesMut::new();
    loop {
        let data = match timeout(STALL_MAX, timer.next_piece(body)).await {
            Ok(Ok(Some(data))) => data,
            Ok(Ok(None)) => break,
            Ok(Err(ReceiveError::Broken(_))) => return Err(BodyError::Broken),
            Ok(Err(ReceiveError::Stalled { .. })) => return Err(BodyError::TooSlow),
            Err(_) if budget.is_used_up() => return Err(BodyError::TooSlow),
            Err(_) => continue,
        };
        let held = first.as_ref().map_or(gathered.len(), Bytes::len) + data.len();
        if held > BODY_BYTES_MAX {
            return Err(BodyError::TooLarge);
        }
        if held > admitted {
            permit.merge(admit(budget, held - admitted).await?);
            admitted = held;
        }
        // Small bodies arrive in one piece, which needs no copy.
        match first.take() {
            None if gathered.is_empty() => first = Some(data),
            None => gathered.extend_from_slice(&data),
            Some(piece) => {
                gathered.reserve(admitted.max(held));
                gathered.extend_from_slice(&piece);
                gathered.extend_from_slice(&data);
            }
        }
    }
    Ok(AdmittedBody {
        bytes: first.unwrap_or_else(|| gathered.freeze()),
        _permit: permit,
    })
}

#[cfg(test)]
mod tests {
    use futures_util::{StreamExt as _, stream};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);

    fn in_pieces(pieces: Vec<Bytes>) -> Body {
        Body::from_stream(stream::iter(
            pieces.into_iter().map(Ok::<_, std::convert::Infallible>),
        ))
    }

    #[tokio::test]
    async fn a_body_in_pieces_is_joined_in_order() {
        let budget = BodyBudget::new(1 << 20);
        let pieces = [&b"ab"[..], b"cd", b"ef"].map(Bytes::from_static).to_vec();
        let body = read(in_pieces(pieces), &budget, TIMEOUT)
            .await
            .expect("read");
        assert_eq!(body.bytes, "abcdef");
    }

    #[tokio::test]
    async fn a_body_above_the_size_limit_is_refused() {
        let budget = BodyBudget::new(64 << 20);
        let pieces = vec![Bytes::from(vec![0; 1 << 20]); 17];
        let refused = read(in_pieces(pieces), &budget, TIMEOUT).await;
        assert_eq!(refused.expect_err("too large"), BodyError::TooLarge);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_body_ends_early_only_if_the_budget_is_used_up() {
        for (others, time) in [(1 << 19, TIMEOUT), (1 << 20, STALL_MAX)] {
            let budget = BodyBudget::new(1 << 20);
            let start = tokio::time::Instant::now();
            let _others = budget.admit(others).await.expect("fits");
            let stalled = stream::pending::<Result<Bytes, std::convert::Infallible>>();
            let refused = read(Body::from_stream(stalled), &budget, TIMEOUT).await;
            assert_eq!(refused.expect_err("slow"), BodyError::TooSlow);
            assert_eq!(start.elapsed(), time);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_without_room_is_read_to_its_end_before_it_is_refused() {
        // Without room from the start, and from the second piece on.
        for others in [1 << 20, 1 << 19] {
            let budget = BodyBudget::new(1 << 20);
            let _others = budget.admit(others).await.expect("fits");
            let (last, is_read) = tokio::sync::oneshot::channel();
            let end = stream::once(async {
                last.send(()).expect("the test waits");
                Bytes::new()
            });
            let pieces = stream::iter(vec![Bytes::from(vec![0; 400 << 10]); 4]).chain(end);
            let body = Body::from_stream(pieces.map(Ok::<_, std::convert::Infallible>));
            let refused = read(body, &budget, TIMEOUT).await;
            assert_eq!(refused.expect_err("no room"), BodyError::Busy);
            assert_eq!(is_read.await, Ok(()));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_may_take_longer_than_the_timeout_unless_it_trickles() {
        let budget = BodyBudget::new(4 << 20);
        for (piece_bytes, expected) in [(10_000, Ok(1_000_000)), (100, Err(BodyError::TooSlow))] {
            let pieces = stream::iter(0..100).then(move |_| async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                Ok::<_, std::convert::Infallible>(Bytes::from(vec![0; piece_bytes]))
            });
            let body = read(Body::from_stream(pieces), &budget, TIMEOUT).await;
            assert_eq!(body.map(|body| body.bytes.len()), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_body_times_out() {
        let budget = BodyBudget::new(1 << 20);
        let endless =
            Body::from_stream(stream::pending::<Result<Bytes, std::convert::Infallible>>());
        let refused = read(endless, &budget, TIMEOUT).await;
        assert_eq!(refused.expect_err("slow"), BodyError::TooSlow);
    }
}
