//! Keeps the users of the Kubernetes tokens that were reviewed lately.
//!
//! The requests with one token share one review, and never wait for that of another token.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_access::Caller;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

use crate::TokenReviewer;

/// How long the permissions of a token are kept.
const REVIEW_TIME: Duration = Duration::from_mins(1);
const REVIEW_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct Reviews(Mutex<HashMap<String, Arc<Review>>>);

struct Review {
    began: Instant,
    caller: OnceCell<Caller>,
}

impl Reviews {
    /// The error says why the token is denied.
    pub(crate) async fn user_of(
        &self,
        token: &str,
        reviewer: &dyn TokenReviewer,
    ) -> Result<Caller, String> {
        let review = self.current(token);
        let asking = review.caller.get_or_try_init(|| reviewer.review(token));
        let answer = timeout(REVIEW_TIMEOUT, asking)
            .await
            .map_err(|_| "The Kubernetes API does not answer.")?;
        answer.cloned()
    }

    fn current(&self, token: &str) -> Arc<Review> {
        let mut by_token = self.0.lock();
        // A token without a user stays only while a request waits for it, so wrong tokens cannot fill the memory.
        by_token.retain(|_, review| {
            let is_needed = review.caller.initialized() || Arc::strong_count(review) > 1;
            is_needed && review.began.elapsed() < REVIEW_TIME
        });
        let review = by_token.entry(token.to_owned()).or_insert_with(|| {
            Arc::new(Review {
                began: Instant::now(),
                caller: OnceCell::new(),
            })
        });
        Arc::clone(review)
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::pin::pin;

    use futures_util::FutureExt as _;
    use futures_util::future::BoxFuture;

    use super::*;

    /// Notes the tokens that it is asked about.
    #[derive(Default)]
    struct Cluster(Mutex<Vec<String>>);

    impl TokenReviewer for Cluster {
        fn review<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Caller, String>> {
            self.0.lock().push(token.to_owned());
            let account = "000000000000".parse().expect("an account");
            match token {
                "unanswered" => Box::pin(pending()),
                "valid" => Box::pin(ready(Ok(Caller::root(account)))),
                _ => Box::pin(ready(Err("not valid".to_owned()))),
            }
        }
    }

    #[tokio::test]
    async fn an_unanswered_review_holds_up_no_other_and_only_users_are_kept() {
        let reviews = Reviews::default();
        let cluster = Cluster::default();
        let mut waiting = pin!(reviews.user_of("unanswered", &cluster));
        assert!(waiting.as_mut().now_or_never().is_none());
        for token in ["valid", "wrong", "valid"] {
            let answer = reviews.user_of(token, &cluster).now_or_never();
            assert_eq!(answer.expect("no wait").is_ok(), token == "valid");
        }
        assert_eq!(*cluster.0.lock(), ["unanswered", "valid", "wrong"]);
        assert!(!reviews.0.lock().contains_key("wrong"));
    }
}
