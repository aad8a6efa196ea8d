//! The reply to a waiting caller, sent exactly once.

use std::sync::Arc;

use anabranch_shard_api::AppendError;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::ControlError;
use crate::error::Failure;

/// The reply to an append.
pub(crate) type AppendReply = Reply<anabranch_shard_api::Appended, AppendError>;
/// The reply to a control command.
pub(crate) type ControlReply = Reply<anabranch_shard_api::ShardSummary, ControlError>;

/// A pending reply. If it is dropped without a result, the caller gets [`Failure::OutcomeUnknown`].
#[must_use = "a caller waits for it"]
#[derive(Debug)]
pub(crate) struct Reply<T, E: From<Failure>> {
    caller: Option<Caller<Result<T, E>>>,
}

#[derive(Debug)]
enum Caller<R> {
    Alone(oneshot::Sender<R>),
    /// With the index of this reply among the [`Replies`].
    Shared(Arc<Collected<R>>, usize),
}

/// The replies to several requests of one caller, who is woken only by the last.
pub(crate) struct Replies<T, E> {
    collected: Arc<Collected<Result<T, E>>>,
    closed: oneshot::Receiver<()>,
}

#[derive(Debug)]
struct Collected<R> {
    /// The caller has these too, so that it can stop waiting.
    results: Arc<Mutex<Vec<Option<R>>>>,
    /// Dropped with the last reply.
    _open: oneshot::Sender<()>,
}

impl<T, E: From<Failure>> Replies<T, E> {
    pub(crate) fn new(count: usize) -> Self {
        let (open, closed) = oneshot::channel();
        let results = std::iter::repeat_with(|| None).take(count).collect();
        let collected = Arc::new(Collected {
            results: Arc::new(Mutex::new(results)),
            _open: open,
        });
        Self { collected, closed }
    }

    pub(crate) fn reply(&self, index: usize) -> Reply<T, E> {
        let caller = Some(Caller::Shared(Arc::clone(&self.collected), index));
        Reply { caller }
    }

    /// Waits for all replies that were taken. A result is `None` if its reply was not taken, or is missing at the `deadline`.
    pub(crate) async fn results(self, deadline: Option<Instant>) -> Vec<Option<Result<T, E>>> {
        let results = Arc::clone(&self.collected.results);
        drop(self.collected);
        match deadline {
            Some(deadline) => drop(timeout_at(deadline, self.closed).await),
            None => drop(self.closed.await),
        }
        std::mem::take(&mut results.lock())
    }
}

impl<T, E: From<Failure>> Reply<T, E> {
    pub(crate) fn channel() -> (Self, oneshot::Receiver<Result<T, E>>) {
        let (sender, receiver) = oneshot::channel();
        (
            Self {
                caller: Some(Caller::Alone(sender)),
            },
            receiver,
        )
    }

    pub(crate) fn send(mut self, result: Result<T, E>) {
        self.send_once(result);
    }

    /// Sends a success.
    pub(crate) fn accept(self, done: T) {
        self.send(Ok(done));
    }

    /// Sends a failure.
    pub(crate) fn refuse(self, reason: impl Into<E>) {
        self.send(Err(reason.into()));
    }

    fn send_once(&mut self, result: Result<T, E>) {
        // The caller may have been cancelled, or have stopped waiting.
        match self.caller.take() {
            Some(Caller::Alone(caller)) => drop(caller.send(result)),
            Some(Caller::Shared(collected, index)) => {
                if let Some(place) = collected.results.lock().get_mut(index) {
                    *place = Some(result);
                }
            }
            None => {}
        }
    }
}

impl<T, E: From<Failure>> Drop for Reply<T, E> {
    fn drop(&mut self) {
        self.send_once(Err(Failure::OutcomeUnknown.into()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn shared_replies_end_with_the_last_one_or_at_the_deadline() {
        let replies = Replies::<u8, AppendError>::new(3);
        replies.reply(2).accept(7);
        drop(replies.reply(0));
        let results = replies.results(None).await;
        assert!(matches!(
            results[..],
            [Some(Err(AppendError::OutcomeUnknown(_))), None, Some(Ok(7))]
        ));

        let replies = Replies::<u8, AppendError>::new(2);
        let late = replies.reply(0);
        replies.reply(1).accept(7);
        let deadline = Instant::now() + std::time::Duration::from_secs(1);
        let results = replies.results(Some(deadline)).await;
        assert!(matches!(results[..], [None, Some(Ok(7))]));
        late.accept(8);
    }

    #[test]
    fn a_dropped_reply_reports_an_unknown_outcome() {
        let (reply, mut result) = AppendReply::channel();
        drop(reply);
        assert!(matches!(
            result.try_recv(),
            Ok(Err(AppendError::OutcomeUnknown(_)))
        ));
    }
}
