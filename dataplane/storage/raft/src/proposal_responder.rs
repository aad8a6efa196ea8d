//! Reports the outcome of a proposal to its proposer, exactly once.

use crate::Outcome;

/// Calls back once: with the outcome, or with `None` when it is dropped. So no proposer waits endlessly.
///
/// The proposer may propose again from the callback, so a responder is never used or dropped under its replica's lock.
#[must_use = "dropping it reports an unknown outcome"]
pub(crate) struct ProposalResponder(Option<Box<dyn FnOnce(Option<Outcome>) + Send>>);

impl ProposalResponder {
    pub(crate) fn new(respond: impl FnOnce(Option<Outcome>) + Send + 'static) -> Self {
        Self(Some(Box::new(respond)))
    }

    pub(crate) fn respond(mut self, outcome: Option<Outcome>) {
        if let Some(respond) = self.0.take() {
            respond(outcome);
        }
    }
}

impl Drop for ProposalResponder {
    fn drop(&mut self) {
        if let Some(respond) = self.0.take() {
            respond(None);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use anabranch_domain::shard_state::Applied;

    use super::*;

    #[test]
    fn a_dropped_responder_reports_an_unknown_outcome() {
        let (sender, receiver) = mpsc::channel();
        drop(ProposalResponder::new(move |outcome| {
            sender.send(outcome).expect("the receiver lives");
        }));
        assert_eq!(receiver.try_iter().collect::<Vec<_>>(), [None]);
    }

    #[test]
    fn a_completed_responder_reports_its_outcome_once() {
        let (sender, receiver) = mpsc::channel();
        let applied = Applied::Done;
        ProposalResponder::new(move |outcome| sender.send(outcome).expect("the receiver lives"))
            .respond(Some(Outcome { applied }));
        let reported: Vec<_> = receiver.try_iter().collect();
        assert_eq!(reported, [Some(Outcome { applied })]);
    }
}
