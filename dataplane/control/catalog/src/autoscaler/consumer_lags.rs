//! Hands the lag of the consumers from the task that measures it to the autoscaler.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anabranch_domain::StreamName;

/// The name and the lag of each consumer, by stream.
type ByStream = HashMap<StreamName, Vec<(String, Duration)>>;

/// The newest measurement, until the autoscaler takes it.
#[derive(Debug, Default)]
pub struct ConsumerLags(Mutex<Option<ByStream>>);

impl ConsumerLags {
    /// `lags` has the stream, the name and the lag of each consumer.
    pub fn replace(&self, lags: impl IntoIterator<Item = (StreamName, String, Duration)>) {
        let mut by_stream = ByStream::new();
        for (stream, consumer, lag) in lags {
            by_stream.entry(stream).or_default().push((consumer, lag));
        }
        *self.lock() = Some(by_stream);
    }

    /// `None` if there was no measurement since the last call. A repeated one would look like a lag that has stopped
    /// growing.
    pub fn take_new(&self) -> Option<ByStream> {
        self.lock().take()
    }

    fn lock(&self) -> MutexGuard<'_, Option<ByStream>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
