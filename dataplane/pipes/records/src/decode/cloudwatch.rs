//! Extracts the log events from a record that a subscription filter of Amazon CloudWatch Logs has written.
//!
//! Source: <https://docs.aws.amazon.com/AmazonCloudWatch/latest/logs/SubscriptionFilters.html>

use crate::json::{Kind, Node, write_string};
use crate::record_error::RecordError;

const EVENTS: &str = "logEvents";

/// The log events of an envelope. A control message only tests the destination, and has none.
pub(super) fn events(envelope: Node<'_>) -> Result<Vec<Node<'_>>, RecordError> {
    let kind = envelope.get("messageType").and_then(Node::text);
    let events = envelope
        .get(EVENTS)
        .filter(|events| events.kind() == Kind::List);
    let is_event = |event: Node<'_>| event.get("message").is_some();
    match (kind.as_deref(), events) {
        (Some("CONTROL_MESSAGE"), _) => Ok(Vec::new()),
        (Some(_), Some(events)) if events.elements().all(is_event) => {
            Ok(events.elements().collect())
        }
        _ => Err(RecordError::NotCloudWatchLogs),
    }
}

/// The fields that all events of an envelope share.
pub(super) fn shared_fields(envelope: Node<'_>) -> Vec<u8> {
    let mut text = Vec::new();
    for (name, value) in envelope.fields().filter(|(name, _)| name != EVENTS) {
        write_string(&name, &mut text);
        text.push(b':');
        value.write_line(&mut text);
        text.push(b',');
    }
    text
}

/// One object with the shared fields and those of the event.
pub(super) fn flatten(shared_fields: &[u8], event: Node<'_>) -> Vec<u8> {
    [b"{", shared_fields, &event.line().as_bytes()[1..]].concat()
}

/// The text that was logged.
pub(super) fn message(event: Node<'_>) -> Result<Vec<u8>, RecordError> {
    let message = event
        .get("message")
        .and_then(Node::text)
        .ok_or(RecordError::NotCloudWatchLogs)?;
    Ok(message.into_owned().into_bytes())
}
