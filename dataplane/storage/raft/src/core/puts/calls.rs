//! Collects the results of the appends of one caller, who is woken only by the last.

use anabranch_shard_api::{AppendError, AppendResult, Appended};
use slab::Slab;

pub(crate) type Outcome = Result<Appended, AppendError>;

/// The results of a call, each with the index that the caller gave its append.
pub(crate) type Results = Vec<(usize, AppendResult)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CallKey {
    slot: usize,
    /// Tells the call from a later one in the same slot.
    serial: u64,
}

/// Where the outcome of an append belongs. It must be answered exactly once.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Place {
    call: usize,
    offset: usize,
}

#[derive(Default)]
pub(crate) struct Calls {
    calls: Slab<Call>,
    last_serial: u64,
}

struct Call {
    serial: u64,
    parts: Vec<Part>,
    unanswered: usize,
    /// `None` while the caller adds appends.
    done: Option<Box<dyn FnOnce(Results) + Send>>,
}

struct Part {
    index: usize,
    result: AppendResult,
    is_pending: bool,
}

impl Calls {
    /// Begins a call with about `appends` appends. The caller must [seal](Self::seal) it.
    pub(crate) fn begin(&mut self, appends: usize) -> CallKey {
        self.last_serial += 1;
        let serial = self.last_serial;
        let slot = self.calls.insert(Call {
            serial,
            parts: Vec::with_capacity(appends),
            unanswered: 0,
            done: None,
        });
        CallKey { slot, serial }
    }

    /// Adds an append that has its result already.
    pub(crate) fn add_finished(&mut self, key: CallKey, index: usize, result: AppendResult) {
        self.calls[key.slot].parts.push(Part {
            index,
            result,
            is_pending: false,
        });
    }

    /// Adds an append whose outcome is still to come. `throttled` are the records that were left out of it.
    pub(crate) fn add(&mut self, key: CallKey, index: usize, throttled: Vec<usize>) -> Place {
        let call = &mut self.calls[key.slot];
        let outcome = None;
        call.unanswered += 1;
        call.parts.push(Part {
            index,
            result: AppendResult { throttled, outcome },
            is_pending: true,
        });
        Place {
            call: key.slot,
            offset: call.parts.len() - 1,
        }
    }

    /// No append follows. `done` runs inside the core, and must not use it.
    pub(crate) fn seal(&mut self, key: CallKey, done: impl FnOnce(Results) + Send + 'static) {
        self.calls[key.slot].done = Some(Box::new(done));
        self.end_if_answered(key.slot);
    }

    /// False once the caller has stopped waiting.
    pub(crate) fn is_awaited(&self, place: &Place) -> bool {
        place.offset < self.calls[place.call].parts.len()
    }

    pub(crate) fn answer(&mut self, place: &Place, outcome: Outcome) {
        let call = &mut self.calls[place.call];
        call.unanswered -= 1;
        // The caller may have stopped waiting.
        if let Some(part) = call.parts.get_mut(place.offset) {
            part.result.outcome = Some(outcome);
            part.is_pending = false;
        }
        self.end_if_answered(place.call);
    }

    /// Gives the caller its results now. The appends that are not complete continue, and have an unknown outcome.
    pub(crate) fn abandon(&mut self, key: CallKey) {
        let call = self.calls.get_mut(key.slot);
        if let Some(call) = call.filter(|call| call.serial == key.serial)
            && let Some(done) = call.done.replace(Box::new(drop))
        {
            done(results_of(std::mem::take(&mut call.parts)));
        }
    }

    fn end_if_answered(&mut self, slot: usize) {
        let call = &mut self.calls[slot];
        if call.unanswered == 0
            && let Some(done) = call.done.take()
        {
            done(results_of(self.calls.remove(slot).parts));
        }
    }
}

fn results_of(parts: Vec<Part>) -> Results {
    let result_of = |mut part: Part| {
        if part.is_pending {
            let text = "the append did not complete within the caller's time limit";
            part.result.outcome = Some(Err(AppendError::OutcomeUnknown(text.to_owned())));
        }
        (part.index, part.result)
    };
    parts.into_iter().map(result_of).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn sealed(calls: &mut Calls, key: CallKey) -> mpsc::Receiver<Vec<Option<Outcome>>> {
        let (sender, receiver) = mpsc::channel();
        calls.seal(key, move |results| {
            let outcomes = results.into_iter().map(|(_, result)| result.outcome);
            sender.send(outcomes.collect()).expect("the test waits");
        });
        receiver
    }

    #[test]
    fn a_call_ends_with_its_last_answer() {
        let mut calls = Calls::default();
        let key = calls.begin(2);
        let first = calls.add(key, 0, Vec::new());
        calls.answer(&first, Err(AppendError::Gone));
        let second = calls.add(key, 1, Vec::new());
        let results = sealed(&mut calls, key);
        assert!(results.try_recv().is_err());
        calls.answer(&second, Err(AppendError::NotActive));
        assert!(matches!(
            results.try_recv().as_deref(),
            Ok([
                Some(Err(AppendError::Gone)),
                Some(Err(AppendError::NotActive))
            ])
        ));
        assert!(calls.calls.is_empty());
    }

    #[test]
    fn an_abandoned_call_keeps_its_slot_until_its_appends_end() {
        let mut calls = Calls::default();
        let key = calls.begin(2);
        let [late, early] = [0, 1].map(|index| calls.add(key, index, Vec::new()));
        let results = sealed(&mut calls, key);
        calls.answer(&early, Err(AppendError::Gone));
        calls.abandon(key);
        assert!(matches!(
            results.try_recv().as_deref(),
            Ok([
                Some(Err(AppendError::OutcomeUnknown(_))),
                Some(Err(AppendError::Gone))
            ])
        ));
        calls.answer(&late, Err(AppendError::Gone));

        let next = calls.begin(1);
        let _pending = calls.add(next, 0, Vec::new());
        let results = sealed(&mut calls, next);
        calls.abandon(key);
        assert_eq!(next.slot, key.slot);
        assert!(results.try_recv().is_err());
    }
}
