//! Remembers how the starts of a channel's pipe have ended. Gateways derive the status of the channel from it.

use anabranch_crds::DesiredPipe;
use anabranch_pipe_api::pipe_state::{FailedStart, PipeStarts};
use anabranch_pipes_records::DeliveryError;
use parking_lot::Mutex;
use serde::Deserialize as _;
use serde_json::Value;

use crate::configured::ConfiguredPipe;

#[derive(Debug, Default)]
pub(crate) struct Starts(Mutex<PipeStarts>);

impl Starts {
    /// Continues from the health entry that the last owner has stored.
    pub(crate) fn resume(&self, health: Option<&Value>) {
        if let Some(Ok(stored)) = health.map(|entry| PipeStarts::deserialize(&entry["starts"])) {
            *self.0.lock() = stored;
        }
    }

    /// Whether `pipe` is that of a channel, and has started before.
    pub(crate) fn has_started(&self, pipe: &DesiredPipe) -> bool {
        let revision = pipe.channel_revision.as_deref();
        revision.is_some_and(|revision| self.0.lock().has_started_channel_of(revision))
    }

    pub(crate) fn started(&self, pipe: &DesiredPipe) {
        *self.0.lock() = PipeStarts {
            started: pipe.channel_revision.clone(),
            failed: None,
        };
    }

    /// As on AWS, a wrong setting fails only a channel that has never run. One that has run waits for the correction.
    pub(crate) fn failed(&self, configured: &ConfiguredPipe, error: &DeliveryError) {
        let pipe = &configured.pipe;
        let fails_channel = match error {
            DeliveryError::Gone(_) => true,
            DeliveryError::Configuration(_) => !self.has_started(pipe),
            _ => false,
        };
        if let Some(revision) = pipe.channel_revision.clone().filter(|_| fails_channel) {
            let reason = configured.secret_mask().hide(&error.to_string());
            self.0.lock().failed = Some(FailedStart { revision, reason });
        }
    }

    /// `None` unless `pipe` is that of a channel.
    pub(super) fn of(&self, pipe: &DesiredPipe) -> Option<PipeStarts> {
        pipe.channel_revision
            .is_some()
            .then(|| self.0.lock().clone())
    }
}
