//! Sends events to the API server in a background task.

use std::collections::HashMap;

use k8s_openapi::api::core::v1::ObjectReference;
use kube::runtime::events::{Event, EventType, Recorder, Reporter};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use super::{EventMessage, Severity};

/// Enough for a burst of reshards of many streams. More events are dropped.
const QUEUE_SIZE: usize = 1024;
/// The number of distinct texts whose repetitions are counted. Above it, all counts start again.
const TEXTS_MAX: usize = 1024;
/// Limits of the API server.
const TEXT_BYTES_MAX: usize = 1024;
const ACTION_BYTES_MAX: usize = 128;

/// Queues events without waiting for the API server.
#[derive(Debug, Clone)]
pub struct EventRecorder {
    queue: mpsc::Sender<QueuedEvent>,
}

#[derive(Debug)]
struct QueuedEvent {
    object: ObjectReference,
    message: EventMessage,
}

impl EventRecorder {
    /// Returns the recorder and the task that sends its events until `shutdown`.
    pub fn new(
        client: kube::Client,
        pod_name: &str,
        shutdown: CancellationToken,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (queue, mut queued) = mpsc::channel(QUEUE_SIZE);
        let reporter = Reporter {
            controller: "anabranch-operator".to_owned(),
            instance: Some(pod_name.to_owned()),
        };
        let send_events = async move {
            // A `Recorder` treats all events with the same object and reason as repetitions, and keeps only the first
            // text. So each text has a recorder of its own.
            let mut recorders = HashMap::new();
            while let Some(QueuedEvent { object, message }) = queued.recv().await {
                if recorders.len() >= TEXTS_MAX {
                    recorders.clear();
                }
                let text = truncate(message.text.clone(), TEXT_BYTES_MAX);
                let new = || Recorder::new(client.clone(), reporter.clone());
                emit(recorders.entry(text).or_insert_with(new), &object, message).await;
            }
        };
        let send_events = async move {
            shutdown.run_until_cancelled(send_events).await;
        };
        (Self { queue }, send_events)
    }

    /// Queues an event on `object`. Drops it if the queue is full.
    pub fn emit(&self, object: &ObjectReference, message: EventMessage) {
        if let Err(full) = self.queue.try_send(QueuedEvent {
            object: object.clone(),
            message,
        }) {
            debug!(%full, "event dropped: queue is full");
        }
    }
}

async fn emit(recorder: &Recorder, object: &ObjectReference, message: EventMessage) {
    let event = Event {
        type_: match message.severity {
            Severity::Normal => EventType::Normal,
            Severity::Warning => EventType::Warning,
        },
        reason: message.reason,
        note: Some(truncate(message.text, TEXT_BYTES_MAX)),
        action: truncate(message.action, ACTION_BYTES_MAX),
        secondary: None,
    };
    if let Err(failure) = recorder.publish(&event, object).await {
        let name = object.name.as_deref().unwrap_or_default();
        warn!(object = name, reason = event.reason, %failure, "event not created");
    }
}

/// Shortens a text to `bytes_max` bytes, with an ellipsis at the end.
fn truncate(mut text: String, bytes_max: usize) -> String {
    if text.len() > bytes_max {
        let mut end = bytes_max - '…'.len_utf8();
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        text.truncate(end);
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::truncate;

    #[test]
    fn a_long_text_is_truncated_between_characters() {
        assert_eq!(truncate("abc".to_owned(), 5), "abc");
        assert_eq!(truncate("ab…cdef".to_owned(), 7), "ab…");
        assert_eq!(truncate("abcdefgh".to_owned(), 7), "abcd…");
    }
}
