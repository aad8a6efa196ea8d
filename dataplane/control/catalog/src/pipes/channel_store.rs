//! The pipes that `CreateChannel` has made, for a gateway. It gives no access to other pipes.

use std::collections::BTreeMap;

use anabranch_crds::{Pipe, labels};

use super::Answer;

/// The pipes with the label [`labels::CHANNEL`].
pub trait ChannelStore: Send + Sync + 'static {
    /// All pipes of channels. The list reflects every change that was complete before the call.
    fn list(&self) -> Answer<'_, Vec<Pipe>>;

    /// The stream of each pipe, from memory.
    fn streams(&self) -> Vec<String>;

    /// The entries of a Secret. `None` if it does not exist.
    fn secret(&self, name: String) -> Answer<'_, Option<BTreeMap<String, String>>>;

    /// Creates a pipe. Returns `false` if any pipe has its name.
    fn create(&self, pipe: Pipe) -> Answer<'_, bool>;

    /// Replaces a pipe. Returns `false` if it is no longer equal to `before`, which [`Self::list`] has returned.
    fn replace(&self, before: Pipe, after: Pipe) -> Answer<'_, bool>;

    /// Deletes a listed pipe, unless it is gone. A later one with its name stays.
    fn delete(&self, pipe: Pipe) -> Answer<'_, ()>;
}

/// The ID of the channel that `pipe` belongs to.
pub(super) fn channel_id(pipe: &Pipe) -> Option<&String> {
    pipe.metadata.labels.as_ref()?.get(labels::CHANNEL)
}
