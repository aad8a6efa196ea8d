//! A cache for one token, such as temporary AWS keys, that renews the token before it expires.

use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;

/// A token that claims to last longer is replaced earlier.
const LIFETIME_MAX: Duration = Duration::from_hours(12);

pub struct Renewing<T> {
    current: Mutex<Option<Current<T>>>,
    /// The one caller that fetches a new token holds this lock.
    fetching: tokio::sync::Mutex<()>,
}

struct Current<T> {
    token: T,
    renew_at: Instant,
    expires_at: Instant,
}

impl<T> Default for Renewing<T> {
    fn default() -> Self {
        Self {
            current: Mutex::new(None),
            fetching: tokio::sync::Mutex::new(()),
        }
    }
}

impl<T: Clone> Renewing<T> {
    /// The current token. After half of its lifetime, one caller awaits `fetch`, which returns a new token and its lifetime.
    /// Meanwhile, and while that fails, the old token serves until it expires.
    pub async fn get<E: fmt::Display>(
        &self,
        fetch: impl Future<Output = Result<(T, Duration), E>>,
    ) -> Result<T, E> {
        let _fetching = match (
            self.fetching.try_lock(),
            self.token_before(|current| current.expires_at),
        ) {
            (Ok(guard), _) => guard,
            (Err(_), Some(token)) => return Ok(token),
            (Err(_), None) => self.fetching.lock().await,
        };
        if let Some(token) = self.token_before(|current| current.renew_at) {
            return Ok(token);
        }

        let requested_at = Instant::now();
        let fetched = fetch.await;
        let mut current = self.current.lock();
        match fetched {
            Ok((token, lifetime)) => {
                let lifetime = lifetime.min(LIFETIME_MAX);
                *current = Some(Current {
                    token: token.clone(),
                    renew_at: requested_at + lifetime / 2,
                    expires_at: requested_at + lifetime,
                });
                Ok(token)
            }
            Err(error) => {
                let now = Instant::now();
                let Some(old) = current.as_mut().filter(|old| now < old.expires_at) else {
                    return Err(error);
                };
                warn!(%error, "cannot renew a token, using the old one");
                old.renew_at = now + (old.expires_at - now) / 4;
                Ok(old.token.clone())
            }
        }
    }

    /// Makes the next call fetch a token.
    pub fn renew_soon(&self) {
        if let Some(current) = self.current.lock().as_mut() {
            current.renew_at = Instant::now();
        }
    }

    /// The current token, if its `deadline` has not come yet.
    fn token_before(&self, deadline: impl Fn(&Current<T>) -> Instant) -> Option<T> {
        self.current
            .lock()
            .as_ref()
            .filter(|current| Instant::now() < deadline(current))
            .map(|current| current.token.clone())
    }
}

impl<T> fmt::Debug for Renewing<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewing").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_token_is_renewed_at_half_of_its_lifetime_and_outlasts_an_outage() {
        let tokens = Renewing::default();
        let issue = |token: u8| ready(Ok::<_, &str>((token, Duration::from_secs(100))));
        let down = || ready(Err("down"));
        let wait = |seconds| tokio::time::advance(Duration::from_secs(seconds));
        assert_eq!(tokens.get(issue(1)).await, Ok(1));
        wait(49).await;
        assert_eq!(tokens.get(issue(2)).await, Ok(1));
        wait(1).await;
        assert_eq!(tokens.get(issue(2)).await, Ok(2));
        wait(99).await;
        assert_eq!(tokens.get(down()).await, Ok(2));
        wait(1).await;
        assert!(tokens.get(down()).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_fetch_that_hangs_holds_up_only_callers_without_a_valid_token() {
        let tokens = Renewing::default();
        let issue = |token: u8| ready(Ok::<_, &str>((token, Duration::from_secs(100))));
        assert_eq!(tokens.get(issue(1)).await, Ok(1));
        tokio::time::advance(Duration::from_secs(50)).await;
        let mut hanging = Box::pin(tokens.get::<&str>(pending()));
        assert_eq!((&mut hanging).now_or_never(), None);
        assert_eq!(tokens.get(issue(2)).now_or_never(), Some(Ok(1)));
        tokio::time::advance(Duration::from_secs(50)).await;
        assert_eq!(tokens.get(issue(2)).now_or_never(), None);
        drop(hanging);
        assert_eq!(tokens.get(issue(2)).await, Ok(2));
    }
}
