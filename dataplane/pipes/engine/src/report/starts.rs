//! Remembers how the starts of a channel's pipe have ended. Gateways derive the status of the channel from it.

use std::sync::{Mutex, MutexGuard, PoisonError};

use anabranch_crds::DesiredPipe;
use anabranch_wire::pipe_state::{FailedStart, PipeStarts};
use serde::Deserialize as _;
use serde_json::Value;

use crate::targets::DeliveryError;

#[derive(Debug, Default)]
pub(crate) struct Starts(Mutex<PipeStarts>);

impl Starts {
    /// Continues from the health entry that the last owner has stored.
    pub(crate) fn resume(&self, health: Option<&Value>) {
        if let Some(Ok(stored)) = health.map(|it| PipeStarts::deserialize(&it["starts"])) {
            *self.lock() = stored;
        }
    }

    /// Whether `pipe` is that of a channel, and has started before.
    pub(crate) fn has_started(&self, pipe: &DesiredPipe) -> bool {
        let revision = pipe.channel_revision.as_deref();
        revision.is_some_and(|it| self.lock().has_started_channel_of(it))
    }

    pub(crate) fn started(&self, pipe: &DesiredPipe) {
        *self.lock() = PipeStarts {
            started: pipe.channel_revision.clone(),
            failed: None,
        };
    }

    /// As on AWS, a wrong setting fails only a channel that has never run. One that has run waits for the correction.
    pub(crate) fn failed(&self, pipe: &DesiredPipe, error: &DeliveryError) {
        let fails_channel = match error {
            DeliveryError::Gone(_) => true,
            DeliveryError::Configuration(_) => !self.has_started(pipe),
            _ => false,
        };
        if let Some(revision) = pipe.channel_revision.clone().filter(|_| fails_channel) {
            let reason = error.to_string();
            self.lock().failed = Some(FailedStart { revision, reason });
        }
    }

    /// `None` unless `pipe` is that of a channel.
    pub(super) fn of(&self, pipe: &DesiredPipe) -> Option<PipeStarts> {
        (pipe.channel_revision.is_some()).then(|| self.lock().clone())
    }

    fn lock(&self) -> MutexGuard<'_, PipeStarts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
