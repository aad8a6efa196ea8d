//! The three kinds of frames in a `SubscribeToShard` response, with their headers in AWS's order. The caller writes the
//! payload, which is the event or the error in the codec of the request.

use bytes::BytesMut;

use super::{Header, HeaderNames, append_frame};
use crate::{Codec, ErrorKind};

/// Appends the first frame of a response. SDKs refuse a stream that starts with another frame. `payload` writes the
/// operation's empty output structure.
pub fn append_initial_response(out: &mut BytesMut, codec: Codec, payload: &[u8]) {
    append_event(out, "initial-response", codec, payload);
}

/// Appends a `SubscribeToShardEvent`.
pub fn append_subscribe_to_shard_event(out: &mut BytesMut, codec: Codec, payload: &[u8]) {
    append_event(out, "SubscribeToShardEvent", codec, payload);
}

/// Appends an error, which must be the last frame of the response.
pub fn append_exception(out: &mut BytesMut, kind: ErrorKind, codec: Codec, payload: &[u8]) {
    let headers = [
        Header::new(HeaderNames::EXCEPTION_TYPE, kind.name()),
        Header::new(HeaderNames::CONTENT_TYPE, codec.content_type()),
        Header::new(HeaderNames::MESSAGE_TYPE, "exception"),
    ];
    append_frame(out, &headers, payload);
}

fn append_event(out: &mut BytesMut, event_type: &str, codec: Codec, payload: &[u8]) {
    let headers = [
        Header::new(HeaderNames::EVENT_TYPE, event_type),
        Header::new(HeaderNames::CONTENT_TYPE, codec.content_type()),
        Header::new(HeaderNames::MESSAGE_TYPE, "event"),
    ];
    append_frame(out, &headers, payload);
}
