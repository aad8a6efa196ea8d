//! Lets a reader wait for a server that restarts.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::CallError;

/// How long a reader waits for the server.
pub(super) const OUTAGE_MAX: Duration = Duration::from_mins(4);
const BACKOFF: Duration = Duration::from_millis(500);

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
