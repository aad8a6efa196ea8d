//! Passes single appends and commands to the actor of a group, and waits for their answers. They continue if the caller stops waiting.

use anabranch_shard_api::{AppendError, Appended, CallAttempt, PackedAppend, ShardSummary};
use tokio::sync::oneshot;

use super::Group;
use crate::core::puts::error::{ControlError, Failure};
use crate::core::puts::event::{Control, Event, QueuedAppend};
use crate::core::puts::reply::Reply;

impl Group {
    /// Appends records that no write limit covers. With `first_ordinal`, the first record must get that ordinal.
    pub async fn append(
        &self,
        append: PackedAppend,
        first_ordinal: Option<u64>,
    ) -> Result<Appended, AppendError> {
        let journal = self.journal();
        let time = journal.pod_loop.time();
        let (sender, results) = oneshot::channel();
        journal.pod_loop.change(|core| {
            let calls = core.calls(time);
            let call = calls.begin(1);
            let place = calls.add(call, 0, Vec::new());
            calls.seal(call, move |results| _ = sender.send(results));
            let ticket = core.ticket(place);
            core.append(
                journal.slot,
                QueuedAppend {
                    append,
                    first_ordinal,
                    ticket,
                },
            );
        });
        let result = results.await.ok().and_then(|mut results| results.pop());
        let outcome = result.and_then(|(_, result)| result.outcome);
        outcome.unwrap_or_else(|| Err(Failure::OutcomeUnknown.into()))
    }

    /// Waits for the pending appends of the earlier attempts of a call, and rejects later ones.
    pub async fn fence_call(&self, attempt: CallAttempt) -> Result<(), AppendError> {
        self.ask(|reply| Event::Lookup { attempt, reply }).await
    }

    pub async fn control(&self, command: Control) -> Result<ShardSummary, ControlError> {
        self.ask(|reply| Event::Control { command, reply }).await
    }

    async fn ask<T, E>(&self, event_of: impl FnOnce(Reply<T, E>) -> Event) -> Result<T, E>
    where
        T: Send + 'static,
        E: From<Failure> + Send + 'static,
    {
        let (sender, result) = oneshot::channel();
        self.post(event_of(Reply::new(move |result| _ = sender.send(result))));
        let result = result.await;
        result.unwrap_or_else(|_| Err(Failure::OutcomeUnknown.into()))
    }

    pub(crate) fn post(&self, event: Event) {
        let journal = self.journal();
        let time = journal.pod_loop.time();
        (journal.pod_loop).change(|core| core.post(journal.slot, event, time));
    }
}
