//! An open `SubscribeToShard` response: decodes the event stream into events.

use std::time::Duration;

use anabranch_wire::event_stream::{FrameDecoder, Message};
use anabranch_wire::shapes::SubscribeToShardEvent;
use anabranch_wire::{Action, Codec};
use bytes::BytesMut;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde::Deserialize;
use tokio::time::timeout;

use crate::call_error::CallError;

/// The longest accepted frame. An event holds at most as much data as a `GetRecords` response.
const FRAME_BYTES_MAX: u32 = 32 << 20;

/// The size of a frame's prelude, which has the length of the frame, the length of its headers, and a checksum.
const PRELUDE_BYTES: usize = 12;

/// A server sends an event at least every five seconds. After this time without a byte, the connection counts as lost.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Extra room in the buffer for the bytes that arrive together with the end of a frame.
const SURPLUS_BYTES: usize = 64 << 10;

/// An open `SubscribeToShard` response.
#[derive(Debug)]
pub struct Subscription {
    body: Incoming,
    /// Received bytes that do not form a whole frame yet.
    received: BytesMut,
    /// The length of that frame, once it was announced.
    announced: Option<usize>,
    decoder: FrameDecoder,
    codec: Codec,
}

/// The next step of a subscription.
#[derive(Debug)]
pub(crate) enum Arrival {
    /// An event of this many bytes has begun to arrive. It takes its memory at the next step.
    Announced(usize),
    Event(SubscribeToShardEvent),
}

/// Why a subscription ended.
#[derive(Debug, thiserror::Error)]
pub enum SubscriptionEnd {
    /// The server closed it, usually after five minutes, or the connection is lost. Subscribe again after the last event's
    /// `continuation_sequence_number`.
    #[error("the subscription was closed")]
    Closed,
    /// The server sent an error, or an invalid event stream.
    #[error(transparent)]
    Failed(#[from] CallError),
}

/// The payload of an exception. Its type is in a header.
#[derive(Deserialize)]
struct Exception {
    #[serde(default, alias = "Message")]
    message: String,
}

impl Subscription {
    pub fn new(body: Incoming, codec: Codec) -> Self {
        let decoder = FrameDecoder::new(FRAME_BYTES_MAX);
        Self {
            body,
            received: BytesMut::new(),
            announced: None,
            decoder,
            codec,
        }
    }

    /// Waits for the next event.
    pub async fn next(&mut self) -> Result<SubscribeToShardEvent, SubscriptionEnd> {
        loop {
            if let Arrival::Event(event) = self.step().await? {
                return Ok(event);
            }
        }
    }

    /// Waits for the next event, or for its announcement. An event that arrives in one piece is not announced.
    pub(crate) async fn step(&mut self) -> Result<Arrival, SubscriptionEnd> {
        if let Some(bytes) = self.announced {
            let missing = bytes.saturating_sub(self.received.len());
            self.received.reserve(missing + SURPLUS_BYTES);
        }
        loop {
            let message = self
                .decoder
                .decode(&mut self.received)
                .map_err(unreadable)?;
            if let Some(message) = message {
                if self.announced.take().is_some() {
                    // Without a copy, the remaining bytes would keep the memory of the whole frame.
                    self.received = BytesMut::from(&self.received[..]);
                }
                if let Some(event) = self.decode_event(&message)? {
                    return Ok(Arrival::Event(event));
                }
            } else if self.announced.is_none()
                && let Some(bytes) = self.frame_bytes()
            {
                self.announced = Some(bytes);
                return Ok(Arrival::Announced(bytes));
            } else {
                self.receive().await?;
            }
        }
    }

    /// The length of the incomplete frame, if the decoder has checked its prelude.
    fn frame_bytes(&self) -> Option<usize> {
        let [a, b, c, d, ..] = *self.received.first_chunk::<PRELUDE_BYTES>()?;
        usize::try_from(u32::from_be_bytes([a, b, c, d])).ok()
    }

    async fn receive(&mut self) -> Result<(), SubscriptionEnd> {
        match timeout(SILENCE_MAX, self.body.frame()).await {
            Ok(Some(Ok(frame))) => {
                if let Some(bytes) = frame.data_ref() {
                    self.received.extend_from_slice(bytes);
                }
                Ok(())
            }
            // A lost connection needs the same reaction as a closed one: the caller subscribes again.
            Ok(Some(Err(_)) | None) | Err(_) => Err(SubscriptionEnd::Closed),
        }
    }

    /// Decodes the event of a message. The initial response of the stream has none.
    fn decode_event(&self, message: &Message) -> Result<Option<SubscribeToShardEvent>, CallError> {
        if let Some(name) = message.exception_type() {
            return Err(exception(name, self.codec, message.payload()));
        }
        if message.event_type() != Some("SubscribeToShardEvent") {
            return Ok(None);
        }
        anabranch_wire::decode_response(self.codec, message.payload())
            .map(Some)
            .map_err(unreadable)
    }
}

fn exception(name: &str, codec: Codec, payload: &[u8]) -> CallError {
    let message = match anabranch_wire::decode_response::<Exception>(codec, payload) {
        Ok(exception) => exception.message,
        // Another server may send plain text. A map in CBOR is never valid UTF-8.
        Err(_) => str::from_utf8(payload).unwrap_or_default().to_owned(),
    };
    CallError::Refused {
        action: Action::SubscribeToShard.name(),
        status: 200,
        name: name.to_owned(),
        message,
    }
}

fn unreadable(reason: impl std::error::Error) -> CallError {
    CallError::Unreadable {
        action: Action::SubscribeToShard.name(),
        reason: reason.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exception_shows_its_message_and_never_its_encoding() {
        let shown = |codec, payload: &[u8]| exception("E", codec, payload).to_string();
        let expected = "SubscribeToShard: E: gone";
        assert_eq!(
            shown(Codec::Cbor, b"\xa2\x66__type\x61E\x67message\x64gone"),
            expected
        );
        assert_eq!(shown(Codec::Cbor, b"gone"), expected);
        assert_eq!(shown(Codec::Json, br#"{"Message":"gone"}"#), expected);
        assert_eq!(shown(Codec::Cbor, b"\xa1\x67mess"), "SubscribeToShard: E");
    }
}
