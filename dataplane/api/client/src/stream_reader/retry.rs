//! Lets a reader wait for a server that restarts, and continue without a gap.

use std::time::Duration;

use anabranch_wire::Timestamp;
use tokio::time::{Instant, sleep};

use crate::{CallError, Kinesis, Position};

/// How long a reader waits for the server.
pub(super) const OUTAGE_MAX: Duration = Duration::from_mins(4);
const BACKOFF: Duration = Duration::from_millis(500);

/// Where to resume a read that is about to begin at `position`. A second request for `LATEST` would skip the records in between.
pub(super) fn resumable(position: &Position, kinesis: &Kinesis) -> Position {
    match (position, kinesis.server_time()) {
        (Position::Latest, Some(now)) => Position::Time(Timestamp(now.earliest)),
        (Position::Latest, None) => Position::Time(kinesis.server_now()),
        _ => position.clone(),
    }
}

/// Repeats `call` after transient errors, for at most `patience`.
pub(super) async fn retrying<T, F>(patience: Duration, call: impl Fn() -> F) -> Result<T, CallError>
where
    F: Future<Output = Result<T, CallError>>,
{
    let deadline = Instant::now() + patience;
    loop {
        match call().await {
            Err(error) if error.is_transient() && Instant::now() < deadline => sleep(BACKOFF).await,
            result => return result,
        }
    }
}
