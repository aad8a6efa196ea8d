//! What an operation hands to the HTTP layer.

use anabranch_process::Holder;
use bytes::Bytes;

use crate::fanout::EventStream;

/// The output of an operation.
pub enum OperationOutput {
    /// An encoded response body.
    Body(Bytes),
    /// An encoded response body with records, and the holder of its memory.
    Records(Holder, Bytes),
    /// The frames of a `SubscribeToShard` response, and the holder of their memory.
    EventStream(Holder, EventStream),
}
