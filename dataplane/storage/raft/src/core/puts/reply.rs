//! The reply to a command or a lookup, sent exactly once.

use std::fmt;

use anabranch_shard_api::ShardSummary;

use super::error::{ControlError, Failure};

/// The reply to a control command.
pub(crate) type ControlReply = Reply<ShardSummary, ControlError>;

type Callback<T, E> = Box<dyn FnOnce(Result<T, E>) + Send>;

/// A pending reply. If it is dropped without a result, the caller gets [`Failure::OutcomeUnknown`].
#[must_use = "a caller waits for it"]
pub(crate) struct Reply<T, E: From<Failure>>(Option<Callback<T, E>>);

impl<T, E: From<Failure>> Reply<T, E> {
    /// `send` runs inside the core, and must not use it.
    pub(crate) fn new(send: impl FnOnce(Result<T, E>) + Send + 'static) -> Self {
        Self(Some(Box::new(send)))
    }

    pub(crate) fn accept(mut self, done: T) {
        self.send_once(Ok(done));
    }

    pub(crate) fn refuse(mut self, reason: impl Into<E>) {
        self.send_once(Err(reason.into()));
    }

    fn send_once(&mut self, result: Result<T, E>) {
        if let Some(send) = self.0.take() {
            send(result);
        }
    }
}

impl<T, E: From<Failure>> Drop for Reply<T, E> {
    fn drop(&mut self) {
        self.send_once(Err(Failure::OutcomeUnknown.into()));
    }
}

impl<T, E: From<Failure>> fmt::Debug for Reply<T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reply").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_reply_reports_an_unknown_outcome() {
        let (sender, result) = std::sync::mpsc::channel();
        drop(ControlReply::new(move |result| drop(sender.send(result))));
        let result = result.try_recv();
        assert!(matches!(result, Ok(Err(ControlError::OutcomeUnknown))));
    }
}
