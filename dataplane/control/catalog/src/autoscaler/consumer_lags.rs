//! Hands the lag of the consumers from the task that measures it to the autoscaler.

use std::collections::HashMap;
use std::time::Duration;

use anabranch_domain::StreamName;
use parking_lot::Mutex;

/// The name and the lag of each consumer, by stream.
type ByStream = HashMap<StreamName, Vec<(String, Duration)>>;

/// How far one consumer is behind the end of its stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MeasuredLag {
    pub stream: StreamName,
    pub consumer: String,
    pub lag: Duration,
}

/// The newest measurement, until the autoscaler takes it.
#[derive(Debug, Default)]
pub struct ConsumerLags(Mutex<Option<ByStream>>);

impl ConsumerLags {
    /// Replaces the previous measurement, even if the autoscaler has not taken it.
    pub fn replace(&self, lags: impl IntoIterator<Item = MeasuredLag>) {
        let mut by_stream = ByStream::new();
        for measured in lags {
            let of_stream = by_stream.entry(measured.stream).or_default();
            of_stream.push((measured.consumer, measured.lag));
        }
        *self.0.lock() = Some(by_stream);
    }

    /// `None` if there was no measurement since the last call. A repeated one would look like a lag that has stopped
    /// growing.
    pub fn take_new(&self) -> Option<ByStream> {
        self.0.lock().take()
    }
}
